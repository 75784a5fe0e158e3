/**
 * Types that cover both the two-phase coordinator and the participant, used by the exhaustive and randomized checks.
 */
import type { Epoch, Machine, ProcessId, Timers } from "../machine.ts";

export interface ModelMessage {
  readonly type: string;
  readonly epoch: Epoch;
}

export interface ModelRecord {
  readonly type: string;
  readonly epoch: Epoch;
}

export interface ModelState extends Timers {
  readonly phase: { readonly name: string; readonly epoch?: Epoch };
}

export type ModelEvent =
  | { readonly type: "begin"; readonly participants: readonly ProcessId[] }
  | { readonly type: "message"; readonly from: ProcessId; readonly message: ModelMessage }
  | { readonly type: "answered"; readonly epoch: Epoch; readonly vote: ModelVote }
  | { readonly type: "tick" };

export type ModelVote = "yes" | "no" | "readOnly";

export type ModelMachine = Machine<ModelState, ModelEvent, ModelMessage, ModelRecord, unknown>;

export type RoleName = "coordinator" | "participant";

/** An observed transition on a timeout or crash, in the format of the table in transitions.ts. */
export interface Observed {
  readonly role: RoleName;
  readonly phase: string;
  readonly on: "limit" | "resend" | "crash";
  /** For a crash, a summary of the durable log. Otherwise empty. */
  readonly log: string;
  readonly to: string;
}

export const coordinatorId = "c";

/** Returns the participant IDs "p1", "p2" and so on. */
export function participantIds(count: number): readonly ProcessId[] {
  return Array.from({ length: count }, (_, at) => `p${at + 1}`);
}

export function roleOf(id: ProcessId): RoleName {
  return id === coordinatorId ? "coordinator" : "participant";
}

/** The timer durations of a run, in milliseconds. */
export interface ModelTimes {
  readonly resourceTimeoutMs: number;
  readonly voteTimeoutMs: number;
  readonly resendMs: number;
}

export interface Model {
  /** The votes that resources may cast. */
  readonly votes: readonly ModelVote[];
  readonly machineOf: (id: ProcessId, times: ModelTimes) => ModelMachine;
  /** Returns the name of the state's phase, as used in the transition table. */
  readonly phaseOf: (state: ModelState) => string;
  /** Summarizes a durable log, as in the transition table. */
  readonly logOf: (role: RoleName, durable: unknown) => string;
  /** Returns the processes whose responses this process is waiting for. */
  readonly waitsFor: (id: ProcessId, state: ModelState) => readonly ProcessId[];
  /** Returns true if a participant has voted yes and does not know the outcome. */
  readonly inDoubt: (state: ModelState) => boolean;
  /** Returns true if the durable log justifies sending the message. False means that it was sent too early. */
  readonly canSend: (role: RoleName, durable: unknown, message: ModelMessage) => boolean;
}
