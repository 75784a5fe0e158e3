/** The events in a task's life, and what `transition` returns for one. */

import type { ByteString, Compare, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import type { StagedInput } from "./steps/staged-input.ts";
import type { ArchiveWrites } from "./steps/step-archive.ts";
import type { StepWrites, ThrownValue } from "./steps/step-format.ts";
import type { Effects } from "./task/effects.ts";
import type { TaskLabels } from "./task/labels.ts";
import type { FinishedRecord, History, Job, Join, Suspension, TaskLocation, TaskReference } from "./task/record.ts";
import type { StoredError } from "./task/task-error.ts";

/** A task fails unless it starts within `ms`, after which the lease expires. */
export interface Deadline {
  readonly ms: number;
  readonly lease: LeaseId;
}

export interface Submission {
  readonly type: "submit";
  readonly location: TaskLocation;
  readonly parent: TaskReference | undefined;
  readonly labels?: TaskLabels | undefined;
  readonly after: readonly TaskReference[];
  readonly join: Join;
  /** Whether a failed task is reopened with a cancellation request. */
  readonly isCancelled?: boolean | undefined;
  readonly run?: string | undefined;
  readonly deadline?: Deadline | undefined;
}

/** A holder gives up its task without failing. */
export interface Yielding {
  /** Whether the task keeps its key's slot, and so returns straight to the queue. */
  readonly keepsSlot?: boolean;
}

/** The task starts again, without its steps. */
export interface Continuing extends Yielding {
  readonly type: "continue";
  readonly job: Job;
  /** Set if most of the job has been written already. */
  readonly staged?: StagedInput | undefined;
  /** Changes to what outlasts the steps. */
  readonly carried: StepWrites;
  readonly effects: readonly RequestOp[];
}

export interface Suspending extends Yielding {
  readonly type: "suspend";
  readonly suspension: Suspension;
  /** The holder has read everything that reached the task's mailbox up to this revision. */
  readonly seenRevision: number;
  /** Whether its worker has seen a notice. Deleting a range is slow in a batch, and a resumer acts on any other notice. */
  readonly hasNotices: boolean;
  /** Whether it is a cleanup step that waits, so that the cancellation request does not resume the task. */
  readonly isCleaningUp?: boolean;
  /** See `Suspension`. */
  readonly isDue?: boolean;
}

export interface MovedBackoffs {
  /** When the steps are due now, by the caller's clock. */
  readonly dueAt: number;
  /** Whether the task has a `deadlineMs`. */
  readonly hasDeadline: boolean;
}

export interface Rescheduling {
  readonly type: "reschedule";
  readonly delayMs: number | undefined;
  readonly priority: number | undefined;
  /** Set if the caller also writes new due times of steps. */
  readonly backoffs?: MovedBackoffs | undefined;
  readonly deadline?: Deadline | undefined;
}

export interface Finishing {
  readonly type: "finish";
  readonly record: FinishedRecord;
  readonly history: History;
  /** Retains the outcome. */
  readonly lease: LeaseId;
  /** Null if the task has no steps or messages to keep. */
  readonly archive: ArchiveWrites | null;
  /** The task that gets the outcome. */
  readonly parent: TaskReference | undefined;
  /** The last error of `history` as that task gets it, if this run has thrown it. */
  readonly failure?: { readonly cause: StoredError; readonly thrownCause: ThrownValue | undefined } | undefined;
  /** The result, if the record does not hold it. */
  readonly result?: ByteString | undefined;
  readonly effects?: Pick<Effects, "operations" | "bytes"> | undefined;
  /** The type that `whenEnded` names for this ending. */
  readonly follower?: string | undefined;
}

/** The task fails, and its message, which cannot be read, is kept as a dead letter together with its chunks. */
export interface Unreadable extends Omit<Finishing, "type"> {
  readonly type: "unreadable";
}

export interface Removal {
  readonly type: "remove";
  /** It is told that its child no longer exists. */
  readonly parent?: TaskReference | undefined;
  /** Leaves the count of a group's member to the workers, because a full store refuses that write. */
  readonly isUncounted?: boolean;
}

export type TaskEvent =
  | Submission
  /** Precedes a submission, which cannot be repeated if a lease has expired. */
  | { readonly type: "setDeadline"; readonly deadline: Deadline }
  /** Its dependencies have finished. */
  | { readonly type: "unblock" }
  /** The delay of a task with a limit key has ended. The queue itself promotes the other tasks. */
  | { readonly type: "promote" }
  | { readonly type: "admit"; readonly takesSlot: boolean; readonly isRated: boolean; readonly getsTicket?: boolean }
  /** A more urgent task needs its slot, or it has none and its key is paused. */
  | { readonly type: "preempt"; readonly isPaused?: boolean }
  /** Its reservation in the rate window is used or given up. */
  | { readonly type: "useSlot"; readonly keepsSlot: boolean }
  /** Its key's rate window is full, or its start is refunded. `savesRecord` adds the write of `recordErrors`. */
  | { readonly type: "defer"; readonly savesRecord?: boolean }
  /** Stores the record as its holder has changed it: with added errors, or without a postponement. */
  | { readonly type: "recordErrors" }
  | { readonly type: "recordStart"; readonly at: number; readonly lease: LeaseId }
  | { readonly type: "checkpoint"; readonly value: ByteString; readonly number: number }
  | { readonly type: "progress"; readonly value: ByteString }
  /** Precedes its first step. */
  | { readonly type: "beginSteps" }
  /** Its holder gives it up, and it stays in the queue. If its handler has run, its wait begins again. */
  | { readonly type: "release"; readonly isCounted: boolean; readonly hasRun?: boolean; readonly savesRecord?: boolean }
  /** With `needsAdmission`, it gives up its slot and returns through its key's backlog. */
  | { readonly type: "retry"; readonly delayMs: number; readonly needsAdmission?: boolean }
  /** With `waitsForKey`, a change of its key's limits may end the delay. */
  | ({ readonly type: "snooze"; readonly delayMs: number; readonly waitsForKey?: true } & Yielding)
  | Continuing
  | Suspending
  /** Something has arrived that it waits for. */
  | { readonly type: "resume"; readonly arrivedAt?: number }
  | Rescheduling
  | { readonly type: "requestCancellation" }
  /** It is cancelled, and needs a worker for its cleanup steps. */
  | { readonly type: "wakeForCleanup" }
  | Finishing
  | Unreadable
  | Removal;

/** The conditions and writes of a transition. */
export interface Change {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  /** Keys to put with an empty value, which notify the workers. Several changes in one transaction share them. */
  readonly wakeKeys: readonly ByteString[];
  /** Must be written first, each in its own request and under the same conditions. */
  readonly chunks?: readonly RequestOp[];
  /** Like `chunks`, but in the parent's keys. The first must be unchanged at the commit, because a retry deletes them. */
  readonly parentChunks?: readonly (readonly [key: ByteString, value: ByteString])[];
  /** For a submission: where its message goes, if the queue must not enqueue it. */
  readonly messageKey?: ByteString;
  /** Set if the holder's claim ends: what becomes of the attempt's count, which the queue writes. */
  readonly attempt?: "counted" | "uncounted" | "deleted" | undefined;
}

/** A `Change` without the conditions that `Task.unchanged` has. */
export type Writes = Pick<Change, "success"> & Partial<Change>;
