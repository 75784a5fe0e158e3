/**
 * Submits tasks on a schedule, once for each due time.
 *
 *     schedule//s/<name>      the timing, the task and the next due time
 *
 *     (due) ─▶ txn: if the schedule is unchanged ─▶ advance it, and write the task "<name>@<time>" and its message
 *
 * Any number of processes can run the scheduler. All of them see a run become due, but only one transaction succeeds,
 * and it advances the schedule and submits the task atomically. Each run is therefore submitted once, or handled by the
 * `missed` policy. Timing is only as accurate as the processes' clocks, and nothing is submitted while no scheduler
 * runs. At most 1000 missed runs are caught up.
 *
 * A process whose clock is ahead fires schedules early and stores a next due time that is too far in the future. A
 * process that detects this by its own clock moves the time back after a minute. Runs are not submitted twice while
 * the task results are retained, because the task ID includes the due time.
 */

import { checkOptions, invalidArgument } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import type { CallOptions } from "../../connection/store.ts";
import { hasCode, isRetryable, OperationContext } from "../../context/operation-context.ts";
import { decodeJson } from "../../kv/codec.ts";
import { malformed } from "../../kv/errors.ts";
import { listAndWatch } from "../../kv/list-and-watch.ts";
import { identifier, keyPart, textOfPart } from "../../kv/names.ts";
import { OrderedIds } from "../../kv/ordered-ids.ts";
import { comparison, deleteRequest, prefixRange, putOp, rangeRequest } from "../../kv/requests.ts";
import { clusterContext } from "../../session/cluster-context.ts";
import { isRefusal } from "../../session/errors.ts";
import type { SessionSource } from "../../session/session.ts";
import { outsideTrace } from "../../telemetry/tracing.ts";
import { isPermanentError } from "../tasks/errors.ts";
import type { TaskHandle } from "../tasks/handle.ts";
import { checkSize, encodeJson } from "../tasks/record.ts";
import type { TaskType } from "../tasks/tasks.ts";
import { nextTime, type When } from "./calendar.ts";
import { checkSchedule } from "./check-schedule.ts";

/** Policy for runs missed while no scheduler ran: skip them, submit one task, or submit one each (up to 1000). */
export type Missed = "skip" | "once" | "all";

/** The definition of a schedule, for `Schedules.put`. */
export type ScheduleOptions = When & {
  /** Name of the task type to submit. */
  readonly task: string;
  readonly input?: unknown;
  /** How to handle missed runs; default `"once"`. */
  readonly missed?: Missed;
};

/** A stored schedule. `next` is its next run in Unix milliseconds, or null if there is none. */
export type Schedule = ScheduleOptions & { readonly name: string; readonly next: number | null };

/** A schedule's stored JSON. `madeUp` is the number of consecutive missed runs that have been caught up. */
type StoredSchedule = ScheduleOptions & { readonly next: number | null; readonly madeUp?: number };

/** A schedule in the scheduler's in-memory cache. */
interface CachedSchedule {
  readonly kv: KeyValue;
  readonly stored: StoredSchedule;
  /** When this version was cached or its next due time was last checked, in ms on the monotonic clock. */
  checkedAt: number;
}

const PREFIX = "schedule//s/";
/**
 * Leaves space in a task ID for the due time or the unique ID of a manual trigger, which follows the schedule's name.
 */
const MAX_NAME_LENGTH = 480;
/** A run that is overdue by more than this counts as missed. */
const GRACE_MS = 60_000;
/** Maximum random delay that keeps the schedulers from all firing at the same moment. */
const JITTER_MS = 25;
const MAX_SLEEP_MS = 30_000;
const MAX_CATCH_UP_RUNS = 1_000;
/**
 * How long to wait before correcting a next due time that seems too late, because its writer's clock may be the correct
 * one.
 */
const SKEW_CHECK_MS = 60_000;
/** Schedules handled per event-loop iteration. Evaluating a cron pattern in a time zone is slow. */
const BATCH_SIZE = 100;

/** Cron and interval schedules. Each run submits one task, however many processes run the scheduler. */
export class Schedules {
  readonly #sessions: SessionSource;
  readonly #taskType: (name: string) => TaskType<unknown, unknown>;
  readonly #orderedIds: OrderedIds;

  /** @internal Use `q.schedules`. */
  constructor(sessions: SessionSource, taskType: (name: string) => TaskType<unknown, unknown>) {
    this.#sessions = sessions;
    this.#taskType = taskType;
    this.#orderedIds = new OrderedIds(sessions.store);
  }

  /**
   * Creates or replaces a schedule. If the timing is unchanged, the next due time is kept, so calling this at every
   * startup does not discard missed runs.
   * @returns the next due time in Unix milliseconds (in the past if a run was missed), or null if there is none
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  async put(name: string, options: ScheduleOptions, call?: CallOptions): Promise<number | null> {
    identifier(name, "schedules.put", "name");
    call = checkOptions("schedules.put", call, is.CALL);
    options = checkSchedule(options);
    const { missed = "once" } = options;
    const key = keyOf(name);
    if (name.length > MAX_NAME_LENGTH) {
      throw invalidArgument(
        `schedule name has ${name.length} characters, limit is ${MAX_NAME_LENGTH} because task IDs include it; use a shorter name`,
      );
    }
    // Validate the task name now, so that the error reaches the caller instead of the scheduler.
    this.#taskType(options.task);
    const { store } = this.#sessions;
    const first = nextTime(options, store.clock.wallClock());
    using ctx = clusterContext(store, call);
    for (;;) {
      const existing = (await ctx.race(store.range(rangeRequest(key), ctx.callOptions()))).kvs[0];
      const progress = existing === undefined ? null : progressOf(existing, options);
      // Cap the stored due time by the local clock, because a client whose clock was ahead may have written it.
      const next = progress === null ? first : Math.min(progress.next, first ?? Number.POSITIVE_INFINITY);
      const madeUp = progress?.madeUp ?? 0;
      // The size limit is below the store's, because firing the schedule writes more data in the same transaction.
      const value = encodeJson({ ...options, missed, next, madeUp } satisfies StoredSchedule);
      checkSize(value.length, "a schedule");
      const put = putOp(key, value);
      const compare = [comparison(key, { modRevision: existing?.modRevision ?? 0 })];
      const { succeeded } = await ctx.raceWrite("schedules.put", () =>
        store.txn({ compare, success: [put], failure: [] }, ctx.callOptions()),
      );
      // On a conflict, the schedule was fired or replaced concurrently, so the loop reads it again.
      if (succeeded) return next;
    }
  }

  /** Deletes a schedule. Returns false if it was not found. */
  async delete(name: string, call?: CallOptions): Promise<boolean> {
    identifier(name, "schedules.delete", "name");
    call = checkOptions("schedules.delete", call, is.CALL);
    return (await this.#sessions.store.deleteRange(deleteRequest(keyOf(name)), call)).deleted > 0;
  }

  /** Returns the schedules in name order, skipping malformed records. */
  async list(call?: CallOptions): Promise<readonly Schedule[]> {
    call = checkOptions("schedules.list", call, is.READ);
    const { key, rangeEnd } = prefixRange(PREFIX);
    const { kvs } = await this.#sessions.store.range(rangeRequest(key, { rangeEnd }), call);
    return kvs.flatMap((kv) => {
      const stored = tryDecodeSchedule(kv);
      if (stored === null) return [];
      const { madeUp: _, ...schedule } = stored;
      return [{ ...schedule, name: nameOf(kv.key) }];
    });
  }

  /**
   * Submits the schedule's task now, without affecting its regular runs. Returns null if the schedule does not exist.
   * @throws QuorateError `OUTCOME_UNKNOWN`
   */
  async trigger(name: string, call: CallOptions = {}): Promise<TaskHandle<unknown> | null> {
    identifier(name, "schedules.trigger", "name");
    call = checkOptions("schedules.trigger", call, is.CALL);
    const { store } = this.#sessions;
    const kv = (await store.range(rangeRequest(keyOf(name)), call)).kvs[0];
    if (kv === undefined) return null;
    const { task, input = null } = decodeSchedule(kv);
    return await this.#taskType(task).submit(input, { ...call, id: `${name}@now-${this.#orderedIds.next()}` });
  }

  /**
   * Submits due tasks until the signal is aborted.
   * @throws QuorateError the error that stopped the scheduler
   */
  async run(options: Pick<CallOptions, "signal"> = {}): Promise<void> {
    const { signal } = checkOptions("schedules.run", options, is.SIGNAL);
    const { store } = this.#sessions;
    const stop = new AbortController();
    using ctx = new OperationContext(store.clock, { signal: stop.signal });
    const end = (): void => stop.abort();
    if (signal?.aborted === true) return;
    signal?.addEventListener("abort", end, { once: true });
    const cache = new Map<ByteString, CachedSchedule>();
    let wake = (): void => undefined;
    const watching = (async () => {
      for await (const { kvs, events } of listAndWatch(store, prefixRange(PREFIX), { signal: ctx.signal })) {
        await inBatches(events, ctx, async ({ kv }) => this.#updateCache(cache, kv.key, kvs.get(kv.key)));
        wake();
      }
    })();
    const backoff = new Backoff(store.random);
    const firing = (async () => {
      while (!ctx.isDone) {
        const { promise, resolve } = Promise.withResolvers<void>();
        wake = resolve;
        try {
          await this.#tick(cache, ctx);
          backoff.reset();
        } catch (error) {
          if (ctx.isDone) return;
          // Retrying is safe: if the run was submitted, the schedule has advanced and the comparison fails.
          if (!isRetryable(error) && !hasCode(error, "OUTCOME_UNKNOWN", "NO_SPACE")) throw error;
          await ctx.sleep(backoff.next()).catch(() => undefined);
        }
        const ms = msToNext(cache, store.clock.wallClock()) + (store.random.uint32() % JITTER_MS);
        const timer = store.clock.after(ms, resolve);
        await ctx.race(promise).catch(() => undefined);
        timer.cancel();
      }
    })();
    try {
      await Promise.all([watching.finally(end), firing]);
    } finally {
      end();
      signal?.removeEventListener("abort", end);
    }
  }

  #updateCache(cache: Map<ByteString, CachedSchedule>, key: ByteString, kv: KeyValue | undefined): void {
    const cached = cache.get(key);
    if (cached !== undefined && cached.kv.modRevision === kv?.modRevision) return;
    cache.delete(key);
    if (kv === undefined) return;
    const { clock } = this.#sessions.store;
    try {
      const stored = decodeSchedule(kv);
      // Throws if this process does not know the time zone, which may be newer than its runtime.
      nextTime(stored, clock.wallClock());
      this.#taskType(stored.task);
      cache.set(key, { kv, stored, checkedAt: clock.now() });
    } catch (error) {
      // Skip a schedule that is malformed or that only other processes can evaluate. The remaining schedules still
      // fire.
      if (!hasCode(error, "MALFORMED", "INVALID_ARGUMENT")) throw error;
    }
  }

  async #tick(cache: Map<ByteString, CachedSchedule>, ctx: OperationContext): Promise<void> {
    const { clock } = this.#sessions.store;
    const [wall, now] = [clock.wallClock(), clock.now()];
    const all = [...cache.values()];
    const due = all.filter(({ stored }) => stored.next !== null && stored.next <= wall);
    await inBatches(due, ctx, async (schedule) => {
      // The schedule may have changed during an earlier batch.
      if (cache.get(schedule.kv.key) === schedule) await this.#fire(schedule, cache);
    });
    const unchecked = all.filter(({ checkedAt }) => now - checkedAt >= SKEW_CHECK_MS);
    await inBatches(unchecked, ctx, async (schedule) => {
      schedule.checkedAt = now;
      if (isTooFarAhead(schedule.stored, wall)) await this.#resetNextRun(schedule.kv, schedule.stored, wall);
    });
  }

  async #fire(schedule: CachedSchedule, cache: Map<ByteString, CachedSchedule>): Promise<void> {
    const { kv, stored } = schedule;
    const { store } = this.#sessions;
    const now = store.clock.wallClock();
    const at = stored.next ?? now;
    const isMissed = now - at > GRACE_MS;
    const madeUp = isMissed && stored.missed === "all" ? (stored.madeUp ?? 0) + 1 : 0;
    // With `missed: "all"`, missed runs are caught up one at a time, up to the limit. Otherwise skip to the first run
    // after now.
    const next = nextTime(stored, isMissed && (madeUp === 0 || madeUp >= MAX_CATCH_UP_RUNS) ? now : at);
    const putSchedule = putOp(kv.key, encodeJson({ ...stored, next, madeUp } satisfies StoredSchedule));
    const isUnchanged = comparison(kv.key, { modRevision: kv.modRevision });
    // Remove the schedule from the cache, so that it does not fire again until the watch reports its new state.
    cache.delete(kv.key);
    try {
      const isSkipped = isMissed && stored.missed === "skip";
      if (!isSkipped) {
        const id = `${nameOf(kv.key)}@${at}`;
        const extraOps = { compare: [isUnchanged], success: [putSchedule] };
        const taskType = this.#taskType(stored.task);
        const { duplicate } = await outsideTrace(() => taskType.submitWith(stored.input ?? null, { id }, extraOps));
        if (!duplicate) return;
      }
      // Advance the schedule without submitting a task: the run is skipped, or was submitted before the schedule was
      // replaced. If another scheduler has already advanced it, this writes nothing.
      await store.txn({ compare: [isUnchanged], success: [putSchedule], failure: [] });
    } catch (error) {
      // If the store refused this particular write, it would refuse a retry too. Ignore the schedule until it is
      // replaced, so that it does not block the others.
      if (isRefusal(error) && !isPermanentError(error)) return;
      if (!cache.has(kv.key)) cache.set(kv.key, schedule);
      throw error;
    }
  }

  /** Resets the next due time to the first run after now, to correct a write by a client whose clock was ahead. */
  async #resetNextRun(kv: KeyValue, stored: StoredSchedule, wall: number): Promise<void> {
    const putSchedule = putOp(
      kv.key,
      encodeJson({ ...stored, next: nextTime(stored, wall), madeUp: 0 } satisfies StoredSchedule),
    );
    const isUnchanged = comparison(kv.key, { modRevision: kv.modRevision });
    await this.#sessions.store.txn({ compare: [isUnchanged], success: [putSchedule], failure: [] });
  }
}

/**
 * Calls `handle` for each item, in batches. Yields to the event loop between batches, and stops early when `ctx` ends.
 */
async function inBatches<T>(
  items: readonly T[],
  ctx: OperationContext,
  handle: (item: T) => Promise<void>,
): Promise<void> {
  for (let from = 0; from < items.length && !ctx.isDone; from += BATCH_SIZE) {
    await Promise.all(items.slice(from, from + BATCH_SIZE).map(handle));
    if (from + BATCH_SIZE < items.length) await ctx.sleep(1).catch(() => undefined);
  }
}

/** Whether the stored next due time is more than `GRACE_MS` later than the first run after `wall`. */
function isTooFarAhead(stored: StoredSchedule, wall: number): boolean {
  if (stored.next === null) return false;
  const expected = nextTime(stored, wall);
  return expected !== null && stored.next - expected > GRACE_MS;
}

function keyOf(name: string): ByteString {
  return `${PREFIX}${keyPart(name, "a schedule's name")}`;
}

function nameOf(key: ByteString): string {
  return textOfPart(key.slice(PREFIX.length));
}

/**
 * Returns a stored schedule's next due time and catch-up count, or null if it is malformed, has no further run or its
 * timing differs from `when`.
 */
function progressOf(kv: KeyValue, when: When): { readonly next: number; readonly madeUp: number } | null {
  const stored = tryDecodeSchedule(kv);
  if (stored === null) return null;
  const { next, madeUp = 0, ...before } = stored;
  return next !== null && describeTiming(before) === describeTiming(when) ? { next, madeUp } : null;
}

function describeTiming(when: When): string {
  return when.cron === undefined ? `every ${when.everyMs}` : `${when.cron} in ${when.timeZone ?? "UTC"}`;
}

/** Returns null if the record is malformed. */
function tryDecodeSchedule(kv: KeyValue): StoredSchedule | null {
  try {
    return decodeSchedule(kv);
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return null;
  }
}

/** @throws QuorateError `MALFORMED` */
function decodeSchedule(kv: KeyValue): StoredSchedule {
  const stored = decodeJson(kv.key, kv.value) as StoredSchedule | null;
  if (typeof stored?.task !== "string") throw malformed(`the schedule at ${kv.key}`);
  return stored;
}

function msToNext(cache: ReadonlyMap<ByteString, CachedSchedule>, now: number): number {
  let ms = MAX_SLEEP_MS;
  for (const { stored } of cache.values()) ms = Math.min(ms, (stored.next ?? Number.POSITIVE_INFINITY) - now);
  return Math.max(1, ms);
}
