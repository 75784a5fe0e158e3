/** What a check reports. The overview and `quorate incidents` show the same texts. */
import { formatDuration } from "../../../shared/arguments/duration.ts";

export interface Remark {
  /** With `kind`, it identifies the remark among those of its check, from one request to the next. */
  readonly subject: string;
  /** Set for work, where one subject can have several. Scripts see these names. */
  readonly kind?:
    | "postponed"
    | "failedCleanup"
    | "noWorker"
    | "overdue"
    | "inbox"
    | "failed"
    | "paused"
    | "running"
    | "overdueAlarm"
    | "failingAlarm"
    | "overdueMessage"
    | "failingMessage"
    | "failedMessage";
  /** Completes a sentence that starts with the subject. */
  readonly problem: string;
  /** The number of tasks, messages, schedules, rows or failures. `problem` says if it is a lower bound. */
  readonly count?: number;
  readonly cause?: string | null;
  /** The next step, in whole sentences. */
  readonly remedy?: string;
  /** The parameters of the check's page that show the subject. */
  readonly params?: Readonly<Record<string, string>>;
  /** If `params` shows an example: the parameters of the lists of all the tasks concerned, by their titles. */
  readonly lists?: Readonly<Record<string, Readonly<Record<string, string>>>>;
}

export interface Finding extends Remark {
  /** Set if the state also occurs in normal operation, and its age is not stored: how long it must be observed. */
  readonly graceMs?: number;
  /** Identifies the problem within its subject. A change resets the "first seen" time of the incident, but does not end it. */
  readonly variant?: string;
  /** A busy system always has such findings, so the page does not mention one during `graceMs`. */
  readonly isRoutine?: boolean;
}

export interface Result {
  readonly findings: readonly Finding[];
  /** What explains a wait, and is no incident. */
  readonly notes?: readonly Remark[];
  /** Why there may be other findings. Null if the check has read everything that the user may read. */
  readonly unknown: string | null;
  /** Set if `unknown` is an error, and not a limit on reads. */
  readonly hasFailed?: boolean;
  /** Set if the user may not read what it checks. */
  readonly isDenied?: boolean;
}

/** Longer than an election, the handover of a partition, a worker's restart, or an instance's first health check. */
export const GRACE_MS = 10_000;
const MAX_CAUSE_LENGTH = 1_024;

export function causeOf(text: string | null): string | null {
  if (text === null || text.length <= MAX_CAUSE_LENGTH) return text;
  return `${text.slice(0, MAX_CAUSE_LENGTH).replace(/\p{Surrogate}$/u, "")}…`;
}

/** Such as "1 task" or "at least 1,000 tasks". */
export function amount(count: number, noun: string, isLowerBound = false): string {
  return `${isLowerBound ? "at least " : ""}${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

export function wholeSeconds(ms: number): string {
  return formatDuration(Math.max(1, Math.floor(ms / 1_000)) * 1_000);
}
