/**
 * The history of the workload for queues, tasks and schedules: what clients sent and received, how they settled it, and
 * the outcomes reported to them. Clients also write marker keys within the library's transactions. Checkers compare the
 * recorded events and the marker keys with the reference history.
 */

import type { ByteString } from "../../../shared/wire/kv.ts";
import type { GroupCounts } from "../../../work/tasks/format/task/group-format.ts";
import type { EventTime, ReferenceHistory, Violation } from "../history.ts";
import type { Holding, WriteOutcome } from "../recipes/history.ts";

/** The marker `done/<queue>/<delivery>` is written atomically with an acknowledgement. */
export const DONE_PREFIX = "done/";
/** The marker `rejected/<queue>/<delivery>` is written atomically with a rejection. */
export const REJECTED_PREFIX = "rejected/";
/** The prefix of guarded writes by the holder of a message or task. The value is the index of the delivery or run. */
export const GUARDED_PREFIX = "holder/";
/** A task's effect `effect/<type>/<id>` is written atomically with its result. The value is the index of the run. */
export const EFFECT_PREFIX = "effect/";
/** The marker `committed/<id>` is written by the transaction that submits the task. */
export const COMMITTED_PREFIX = "committed/";
/** The name of the schedule with `overlap: "skip"`. */
export const NO_OVERLAP = "single";
/** The task type with `perKey.fair`, and the prefix of the keys whose wait is checked. */
export const FAIR_TYPE = "fair";
/** The task type whose workers have outages. */
export const OUTAGE_TYPE = "call";
export const OUTAGE_RATE = { limit: 3, windowMs: 1_000 } as const;
/** The task type whose tasks have unique keys. */
export const UNIQUE_TYPE = "sync";
/** The task types of the workload for groups. */
export const GROUP_PARENT_TYPE = "import";
export const MEMBER_TYPE = "row";
export const MEASURED_KEY_PREFIX = "measured";
/** The window of debounced submissions. */
export const DEBOUNCE_MS = 200;

/** One call to send a message. */
export interface Send {
  readonly queue: string;
  /** Unique within a simulation run, and included in the message body. */
  readonly number: number;
  readonly program: string;
  /** The message group, or null if the message is ungrouped. */
  readonly key: string | null;
  /** The deduplication ID, or null if the message is not deduplicated. */
  readonly id: string | null;
  readonly isDelayed: boolean;
  readonly invoked: EventTime;
  returned: EventTime | null;
  outcome: WriteOutcome;
  /** The message ID that the send returned, or null if it returned none. */
  token: ByteString | null;
  /** True if the send reported that a message with this deduplication ID already existed. */
  isDuplicate: boolean;
}

/** One delivery of a message to a consumer. */
export interface DeliveryRecord {
  readonly queue: string;
  /** Unique within a simulation run. Marker keys refer to it. */
  readonly index: number;
  /** The `Send.number` in the message body. */
  readonly number: number;
  readonly token: ByteString;
  readonly key: string | null;
  readonly program: string;
  readonly attempt: number;
  readonly fence: number;
  readonly at: EventTime;
  /** When the consumer called ack, reject or retry, or null if it has not. */
  settling: EventTime | null;
  /** When the call to ack, reject or retry returned, or null if it has not. */
  settled: EventTime | null;
  action: "ack" | "reject" | "retry" | null;
  outcome: WriteOutcome;
}

/** The per-key concurrency limit of the workload's tasks. */
export const KEY_CONCURRENCY = 2;

/** A task that a client submitted. */
export interface Submission {
  readonly type: string;
  readonly id: string;
  readonly program: string;
  readonly invoked: EventTime;
  returned: EventTime | null;
  outcome: WriteOutcome;
  isDuplicate: boolean;
}

/** A submission with a debounce key. Its input includes its index in `WorkHistory.debounced`. */
export interface DebouncedSubmission extends Omit<Submission, "id" | "isDuplicate"> {
  /** Null unless the submission was acknowledged. */
  id: string | null;
}

/** A call of a group's `counts()` that has succeeded. */
export interface GroupCount {
  readonly parent: string;
  readonly invoked: EventTime;
  readonly returned: EventTime;
  readonly counts: GroupCounts;
}

/** A submission with a unique key, and an ID that no other submission has. */
export interface UniqueSubmission extends Pick<Submission, "id" | "invoked" | "returned" | "outcome"> {
  readonly until: "started" | "finished";
  readonly onConflict: "keep" | "replace";
  /** The task that the call returned, if it reported a duplicate. */
  holder: string | null;
}

export type TransactionalSubmission = Pick<Submission, "type" | "id" | "outcome">;

/** One call to purge blocked and waiting tasks. */
export interface Purge {
  readonly type: string;
  readonly prefix: string;
  /** Whether it also selects done and failed tasks. */
  readonly includesFinished: boolean;
  readonly invoked: EventTime;
  /** Null unless the call succeeded. */
  result: { readonly count: number; readonly returned: EventTime } | null;
}

/** An attempt at a task. */
export interface TaskRun {
  readonly type: string;
  readonly id: string;
  /** Unique within a simulation run. Marker keys, checkpoints and results refer to it. */
  readonly index: number;
  readonly program: string;
  readonly attempt: number;
  readonly fence: number;
  readonly began: EventTime;
  /** The index of the debounced submission whose input it received, or null. */
  readonly debounced: number | null;
  /** The checkpoint step from which the attempt started, or 0 if there was none. */
  readonly from: number;
  readonly checkpoints: TaskCheckpoint[];
  /** Whether it has called `unavailable()`. */
  isRefused?: boolean;
}

export interface TaskCheckpoint {
  readonly step: number;
  returned: EventTime | null;
  outcome: WriteOutcome;
}

/** A task outcome that was reported to a client. */
export interface ReportedOutcome {
  readonly type: string;
  readonly id: string;
  readonly program: string;
  readonly state: "done" | "failed" | "cancelled";
  /** The index of the run that produced the result, or null if there is no result. */
  readonly run: number | null;
  readonly at: EventTime;
}

/** A call to cancel a task. */
export interface Cancellation {
  readonly type: string;
  readonly id: string;
  readonly program: string;
  readonly invoked: EventTime;
  /** Null until the call has returned. `isAccepted` is what it gave. */
  response: { readonly isAccepted: boolean; readonly at: EventTime } | null;
}

/** One call to create or update a schedule. */
export interface SchedulePut {
  readonly name: string;
  readonly everyMs: number;
  readonly outcome: WriteOutcome;
  /** The first due time that the call returned, in ms of Unix time, or null if the call failed. */
  readonly first: number | null;
}

export interface WorkHistory {
  /** The consumers' holds on messages and message groups. */
  readonly holdings: readonly Holding[];
  readonly sends: readonly Send[];
  readonly deliveries: readonly DeliveryRecord[];
  readonly submissions: readonly Submission[];
  readonly debounced: readonly DebouncedSubmission[];
  readonly transactional: readonly TransactionalSubmission[];
  readonly purges: readonly Purge[];
  readonly runs: readonly TaskRun[];
  readonly ends: readonly ReportedOutcome[];
  readonly cancellations: readonly Cancellation[];
  readonly schedules: readonly SchedulePut[];
  /** The maximum number of attempts per queue message. */
  readonly attempts: number;
}

export interface WorkChecker {
  readonly name: string;
  /** The document or source file that defines the property. */
  readonly source: string;
  check(history: WorkHistory, reference: ReferenceHistory): Violation | null;
}
