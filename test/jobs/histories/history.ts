/** What a run of a plan has seen. The operator and all handlers share one process, so its entries have one order. */
import type { EndedTask } from "../../../src/index.ts";
import type { Key, Submission } from "./plan.ts";

export interface Submitted {
  readonly type: "submitted";
  readonly submission: Submission;
  /** The number of its SQL transaction. Such an entry is made at the commit. */
  readonly transaction?: number;
  /** Absent if an erasure has taken its relay. `knownAt` is the length of the journal when it became known. */
  outcome?: { readonly id: string; readonly duplicate: boolean; readonly knownAt: number };
}

export interface Retried {
  readonly type: "retry";
  readonly key: Key;
  readonly id: string;
  isAccepted?: boolean;
}

export interface Erased {
  readonly type: "erase";
  readonly customer: string;
  /** The length of the journal when the last call returned. */
  endedAt?: number;
  calls: number;
}

/** A step of a task, or a cleanup of that task or of its descendant. */
export interface Step {
  readonly type: "reserve" | "send" | "fail" | "undo";
  readonly key: Key;
  /** Of the task that has the key. */
  readonly id: string;
  /** The `n` of the submissions in that task's input. */
  readonly items: readonly number[];
  readonly isDescendant?: boolean;
}

export type Entry =
  | Submitted
  | Retried
  | Erased
  | Step
  | { readonly type: "cancel"; readonly key: Key; readonly id: string }
  /** A task that a cleanup of the task `id` has submitted is done. */
  | { readonly type: "refund"; readonly id: string }
  /** The parked tasks become due. */
  | { readonly type: "release" };

export interface FinalTask {
  readonly id: string;
  readonly state: string;
  readonly items: readonly number[];
  readonly replacedBy: string | undefined;
}

export interface History {
  readonly journal: readonly Entry[];
  /** The tasks that are not erased, once all have ended. */
  readonly tasks: ReadonlyMap<string, FinalTask>;
  /** The inputs of the followers that have run, by their own IDs. */
  readonly followers: ReadonlyMap<string, EndedTask>;
}
