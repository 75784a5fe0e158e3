/**
 * What programs saw that use queues, tasks and schedules: what they sent, what they were given, what they did with it and
 * were told. Beside it they leave marks in the store, in the transactions of the library: checkers hold both against the
 * cluster's one history.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { EventTime, ReferenceHistory, Violation } from "../history.ts";
import type { Holding, WriteOutcome } from "../recipes/history.ts";

/** A message is done: `done/<queue>/<delivery>` is put with the acknowledgement. */
export const DONE_PREFIX = "done/";
/** A message is given up: put with the rejection. */
export const REJECTED_PREFIX = "rejected/";
/** Written by who holds a message or task: `holder/…`, in the name of its delivery or attempt. */
export const GUARDED_PREFIX = "holder/";
/** What a task is for: `effect/<type>/<id>`, put with its result; the number of the attempt. */
export const EFFECT_PREFIX = "effect/";

/** A message that a program sent. */
export interface Send {
  readonly queue: string;
  /** Unique in a run; the message says it. */
  readonly number: number;
  readonly program: string;
  /** Null: in no line. */
  readonly key: string | null;
  /** Null: it has none, and is sent as often as it is sent. */
  readonly id: string | null;
  readonly isDelayed: boolean;
  readonly invoked: EventTime;
  returned: EventTime | null;
  outcome: WriteOutcome;
  /** As it was told: the message's name; null: it was told nothing. */
  token: ByteString | null;
  /** It was told that there is one with its id. */
  isDuplicate: boolean;
}

/** A message in the hands of a consumer. */
export interface DeliveryRecord {
  readonly queue: string;
  /** Unique in a run: marks name it. */
  readonly index: number;
  /** Of the message that says it. */
  readonly number: number;
  readonly token: ByteString;
  readonly key: string | null;
  readonly program: string;
  readonly attempt: number;
  readonly fence: number;
  readonly at: EventTime;
  /** When its consumer said what becomes of it, and when it was told; null: it did not. */
  settling: EventTime | null;
  settled: EventTime | null;
  action: "ack" | "reject" | "retry" | null;
  outcome: WriteOutcome;
}

/** A task that a program submitted. */
export interface Submission {
  readonly type: string;
  readonly id: string;
  readonly program: string;
  readonly invoked: EventTime;
  returned: EventTime | null;
  outcome: WriteOutcome;
  isDuplicate: boolean;
}

/** An attempt at a task. */
export interface TaskRun {
  readonly type: string;
  readonly id: string;
  /** Unique in a run: marks, checkpoints and results name it. */
  readonly index: number;
  readonly program: string;
  readonly attempt: number;
  readonly fence: number;
  readonly began: EventTime;
  /** The checkpoint that it was given; 0: none. */
  readonly from: number;
  readonly checkpoints: TaskCheckpoint[];
}

export interface TaskCheckpoint {
  readonly step: number;
  returned: EventTime | null;
  outcome: WriteOutcome;
}

/** What a program was told of a task's end. */
export interface ReportedOutcome {
  readonly type: string;
  readonly id: string;
  readonly program: string;
  readonly state: "done" | "failed" | "cancelled";
  /** The attempt whose result it is; null: there is no result. */
  readonly run: number | null;
  readonly at: EventTime;
}

/** A program asked for a task's end, and was told. */
export interface Cancellation {
  readonly type: string;
  readonly id: string;
  readonly program: string;
  /** False: it had ended before. */
  readonly wasOpen: boolean;
  readonly invoked: EventTime;
  readonly returned: EventTime;
}

/** A schedule that a program put. */
export interface SchedulePut {
  readonly name: string;
  readonly everyMs: number;
  readonly outcome: WriteOutcome;
  /** When it is due first, as it was told; ms of Unix time. Null: it was told nothing. */
  readonly first: number | null;
}

export interface WorkHistory {
  /** Messages in the hands of consumers, and their lines. */
  readonly holdings: readonly Holding[];
  readonly sends: readonly Send[];
  readonly deliveries: readonly DeliveryRecord[];
  readonly submissions: readonly Submission[];
  readonly runs: readonly TaskRun[];
  readonly ends: readonly ReportedOutcome[];
  readonly cancellations: readonly Cancellation[];
  readonly schedules: readonly SchedulePut[];
  /** How often a message of a queue is begun, at most. */
  readonly attempts: number;
}

export interface WorkChecker {
  readonly name: string;
  /** Where the property is defined. */
  readonly source: string;
  check(history: WorkHistory, truth: ReferenceHistory): Violation | null;
}
