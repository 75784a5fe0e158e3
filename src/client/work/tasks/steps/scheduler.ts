/**
 * Hands the results of steps to the handler, ends its waits, and suspends it when it can do nothing else.
 *
 * Results are handed over one per event-loop iteration, in the order in which the steps first finished. Every run of the
 * handler therefore sees the same winner of a race, and numbers the repeated names of concurrent branches alike.
 */
import type { Clock, Scheduled } from "../../../../environment.ts";
import { NEVER, type Suspension } from "../record.ts";
import { PATHS, type Step } from "./format.ts";
import type { StepLog } from "./step-log.ts";
import type { StepPromise } from "./step-promise.ts";
import { type Ending, endingsOf, suspensionFor } from "./waits.ts";

/** Timers follow the monotonic clock, so this bounds the effect of a change to the wall clock. */
const MAX_TIMER_MS = 60_000;

export interface Wait {
  readonly step: Step;
  readonly promise: StepPromise<unknown>;
  readonly end: (ending: Ending) => void;
}

export interface SchedulerParts {
  readonly clock: Clock;
  readonly log: StepLog;
  /** The due time at which another worker's clock has resumed the task, or 0. This worker's may be behind. */
  readonly resumedAt: number;
  /** Returns a write that must precede a suspension, if there is one. */
  readonly prepareSuspension: () => Promise<unknown> | null;
  readonly onSuspend: (suspension: Suspension, waits: readonly Step[]) => void;
  readonly onError: (error: unknown) => void;
}

interface Result {
  readonly position: number;
  readonly hand: () => void;
}

export class Scheduler {
  readonly #parts: SchedulerParts;
  readonly #waits = new Set<Wait>();
  /** Sorted by descending position, unless `#isUnsorted`. */
  readonly #results: Result[] = [];
  #isUnsorted = false;
  /** The positions of the results that are still being stored or decoded. */
  readonly #expected = new Set<number>();
  readonly #activities = new Set<Promise<unknown>>();
  #isScheduled = false;
  #isStopped = false;
  #timer: Scheduled | null = null;
  #reading: Promise<void> | null = null;
  #hasNotice = false;
  /** When the last finished read of the inbox began. */
  #readAt = 0;

  constructor(parts: SchedulerParts) {
    this.#parts = parts;
  }

  readonly schedule = (): void => {
    if (this.#isScheduled || this.#isStopped) return;
    this.#isScheduled = true;
    this.#parts.clock.soon(() => {
      this.#isScheduled = false;
      try {
        if (!this.#isStopped) this.#advance();
      } catch (error) {
        this.#parts.onError(error);
      }
    });
  };

  /** Keeps the task from being suspended until `activity` settles. */
  track(activity: Promise<unknown>): void {
    const onSettled = (): void => {
      this.#activities.delete(activity);
      this.schedule();
    };
    this.#activities.add(activity);
    activity.then(onSettled, onSettled);
  }

  /** Like `track`, for work whose failure ends the attempt. */
  perform(work: Promise<unknown>): void {
    this.track(work.catch(this.#parts.onError));
  }

  /** Queues a result. `preparing` resolves with the function that hands it to the handler. */
  deliver(position: number, preparing: Promise<() => void>): void {
    this.#expected.add(position);
    this.perform(
      preparing.then((hand) => {
        this.#expected.delete(position);
        this.#isUnsorted ||= this.#results.length > 0;
        this.#results.push({ position, hand });
      }),
    );
  }

  addWait(wait: Wait): void {
    this.#waits.add(wait);
    this.schedule();
  }

  /** Reports that the inbox has changed. */
  notify(): void {
    this.#hasNotice = true;
    this.schedule();
  }

  /** Reads the inbox. Concurrent calls share a read. */
  readInbox(): Promise<void> {
    if (this.#reading !== null) return this.#reading;
    const startedAt = this.#now;
    this.#hasNotice = false;
    this.#reading = this.#parts.log.read(PATHS.inbox).then(() => {
      this.#reading = null;
      this.#readAt = startedAt;
    });
    return this.#reading;
  }

  /** Hands over no more results. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Resolves when all tracked work has ended. */
  async idle(): Promise<void> {
    while (this.#activities.size > 0) await Promise.allSettled(this.#activities);
  }

  get #now(): number {
    return Math.max(this.#parts.clock.wallClock(), this.#parts.resumedAt);
  }

  #advance(): void {
    if (this.#isUnsorted) this.#results.sort((a, b) => b.position - a.position);
    this.#isUnsorted = false;
    const next = this.#results.at(-1);
    if (next !== undefined && ![...this.#expected].some((position) => position < next.position)) {
      this.#results.pop();
      next.hand();
      return this.schedule();
    }
    if (this.#expected.size > 0 || this.#reading !== null) return;
    const awaited = [...this.#waits].filter(({ promise }) => promise.isAwaited);
    this.#timer?.cancel();
    if (awaited.length > 0) this.#attend(awaited);
  }

  #attend(awaited: readonly Wait[]): void {
    const { clock, log, prepareSuspension, onSuspend } = this.#parts;
    const now = this.#now;
    const needsInbox = ({ step: { kind, dueAt = NEVER } }: Wait): boolean =>
      kind !== "sleep" && (this.#hasNotice || log.seenRevision === null || (dueAt <= now && dueAt > this.#readAt));
    if (awaited.some(needsInbox)) return this.perform(this.readInbox());
    const endings = endingsOf(awaited, log, now, this.#readAt);
    for (const [wait, ending] of endings) {
      this.#waits.delete(wait);
      wait.end(ending);
    }
    if (endings.length > 0) return;
    const waits = awaited.map(({ step }) => step);
    const suspension = suspensionFor(waits);
    if (this.#activities.size > 0) {
      if (suspension.dueMs !== NEVER)
        this.#timer = clock.after(Math.min(MAX_TIMER_MS, suspension.dueMs - now), this.schedule);
      return;
    }
    const preparing = prepareSuspension();
    if (preparing === null) onSuspend(suspension, waits);
    else this.perform(preparing);
  }
}
