/** The options, events, log records and state of the model participant. */
import type { Epoch, Outcome, ProcessId, Timers } from "../machine.ts";
import type { TwoPhaseMessage, Vote } from "../two-phase/contract.ts";

export interface TwoPhaseParticipantOptions {
  /** Whom to ask. */
  readonly coordinator: ProcessId;
  /** A resource that has not answered for this long is taken to refuse. Below the coordinator's `voteTimeoutMs`. */
  readonly resourceTimeoutMs: number;
  /** In doubt, it asks this often. */
  readonly resendMs: number;
}

export type TwoPhaseParticipantEvent =
  | { readonly type: "message"; readonly from: ProcessId; readonly message: TwoPhaseMessage }
  /**
   * The resource's answer to "ask". Yes promises that it can commit whatever happens, a crash included. It may say yes
   * only while it holds all the work of that epoch: never after a no, nor after a crash that lost some of it.
   */
  | { readonly type: "answered"; readonly epoch: Epoch; readonly vote: Vote }
  | { readonly type: "tick" };

/** What a participant's log may say. */
export type TwoPhaseParticipantRecord =
  | { readonly type: "prepared"; readonly epoch: Epoch }
  | { readonly type: "ended"; readonly epoch: Epoch; readonly outcome: Outcome };

/** How the latest epoch that is over here ended here. */
export interface EndedEpoch {
  readonly epoch: Epoch;
  readonly result: Outcome | "readOnly";
}

export interface TwoPhaseParticipantDurable {
  /** In doubt; 0: not. */
  readonly prepared: Epoch;
  readonly ended: EndedEpoch;
}

/**
 * - `idle`: nothing is under way
 * - `voting`: the resource was asked; nothing is promised, so it may still abort on its own
 * - `prepared`: has promised, and is in doubt: only the coordinator knows how it ends
 */
export type TwoPhaseParticipantPhase =
  | { readonly name: "idle" }
  | { readonly name: "voting"; readonly epoch: Epoch; readonly alone: boolean }
  | { readonly name: "prepared"; readonly epoch: Epoch };

export interface TwoPhaseParticipantState extends Timers {
  readonly phase: TwoPhaseParticipantPhase;
  /** Epochs up to this one are over here: what is said about them changes nothing any more. */
  readonly ended: EndedEpoch;
}
