/**
 * What the entities workload has done, for `checkers/entities/`. Every run of a method or alarm is recorded, also one that is
 * discarded. A state names the run that made it, and a run names the state that it got, so the committed records show which
 * runs have taken effect, and in which order.
 */
import type { EventTime } from "../history.ts";

export const ENTITY_NAME = "account";
export const OPENING_BALANCE = 100;
/** The `head` of a state that no run has changed. */
export const NO_RUN = -1;

export interface AccountState {
  balance: number;
  /** The index of the last run that has changed it. */
  head: number;
}

export interface Run {
  readonly index: number;
  /** The store's prefix and the key. */
  readonly account: string;
  /** The name of its call, message or alarm, or of one side of a transfer. */
  readonly operation: string;
  readonly kind: "call" | "message" | "alarm";
  /** The `head` of the state that it got. */
  readonly parent: number;
  readonly now: number;
  /** The alarms that it has set, or cleared with null. */
  readonly alarms: { readonly name: string; readonly at: number | null }[];
  readonly messages: { readonly name: string; readonly to: string }[];
  hasTask: boolean;
}

export type AttemptOutcome =
  /** The run has changed the state. */
  | { readonly type: "changed"; readonly run: number }
  /** The run has thrown, or only returned a value. */
  | { readonly type: "unchanged"; readonly run: number }
  | { readonly type: "read"; readonly head: number }
  /** The error guarantees that the attempt has had no effect. */
  | { readonly type: "refused"; readonly code: string }
  | { readonly type: "unknown" };

/** A call or read. The repetitions of a call with a `callId` have the same `operation`. */
export interface Attempt {
  readonly operation: string;
  readonly account: string;
  readonly client: string;
  readonly invoked: EventTime;
  /** The caller's wall clock at the invocation. */
  readonly wallClock: number;
  returned: EventTime | null;
  /** Unknown until it returns. */
  outcome: AttemptOutcome;
}

export interface Transfer {
  readonly name: string;
  /** For each run of the callback that has finished, the runs of its calls. */
  readonly tries: (readonly number[])[];
  returned: EventTime | null;
  outcome: "committed" | "aborted" | "unknown";
}

/** A payment with a `callId`, which any client may repeat. */
export interface Payment {
  readonly operation: string;
  readonly prefix: string;
  readonly key: string;
  readonly to: string;
  readonly amounts: readonly number[];
}

export class EntityHistory {
  readonly runs: Run[] = [];
  readonly attempts: Attempt[] = [];
  readonly transfers: Transfer[] = [];
  readonly payments: Payment[] = [];
  /** The IDs of the tasks that have been handled, by the run that submitted them. */
  readonly tasks: Map<number, Set<string>> = new Map();
  /** The messages that `whenMessageFails` has reported. */
  readonly failedMessages: Set<string> = new Set();
  readonly timestamp: () => EventTime;

  constructor(timestamp: () => EventTime) {
    this.timestamp = timestamp;
  }
}
