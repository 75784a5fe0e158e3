/**
 * Submits tasks on a schedule, once for each due time.
 *
 *     schedule//s/<name>      the timing, the task and the next due time
 *
 *     (due) ─▶ txn: if the schedule is unchanged ─▶ advance it, and write the task "<name>@<time>" and its message
 *
 * Any number of processes can run the scheduler. All of them see a run become due, but only one transaction succeeds,
 * and it advances the schedule and submits the task atomically. Each run is therefore submitted once, or handled by the
 * `missed` and `overlap` policies. Timing is only as accurate as the processes' clocks, and nothing is submitted while no scheduler
 * runs. At most 1000 missed runs are caught up.
 *
 * A process whose clock is ahead fires schedules early and stores a next due time that is too far in the future. A
 * process that detects this by its own clock moves the time back after a minute. Runs are not submitted twice while
 * the task results are retained, because the task ID includes the due time.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import type { Store } from "../../client/connection/store.ts";
import { reasonOf } from "../../client/context/error-message.ts";
import { hasCode, isRetryable, OperationContext } from "../../client/context/operation-context.ts";
import { listAndWatch } from "../../client/kv/list-and-watch.ts";
import { comparison, prefixRange, putOp } from "../../client/kv/requests.ts";
import { isRefusal } from "../../client/session/errors.ts";
import { MAX_DEFERRAL_MS } from "../../shared/arguments/times.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import { commitShared } from "../storage/shared-commits.ts";
import { isPermanentError } from "../tasks/format/errors.ts";
import { isKeyMissing } from "../tasks/store/task-cipher.ts";
import { StoredInput } from "../tasks/store/task-codec.ts";
import type { TaskType } from "../tasks/tasks.ts";
import { BOUNDS, countRun, nextRun } from "./bounds.ts";
import { dropsRun, dueRun, MAX_GRACE_MS } from "./due-run.ts";
import { unfinishedRun } from "./overlap.ts";
import { reencryptedInput } from "./schedule-input.ts";
import { StalledRuns } from "./stalled-runs.ts";
import { Standby } from "./standby.ts";
import {
  decodeSchedule,
  encodeSchedule,
  nameOf,
  PREFIX,
  type StoredSchedule,
  submitOptionsOf,
} from "./stored-schedule.ts";
import { UntakenRuns } from "./untaken-runs.ts";

/** The fields that a scheduler changes. */
type Progress = Pick<StoredSchedule, "next" | "madeUp" | "unfinishedFrom" | "droppedAt">;

/** A schedule in the scheduler's in-memory cache. */
interface CachedSchedule {
  readonly kv: KeyValue;
  readonly stored: StoredSchedule;
  /** When this version was cached or its next due time was last checked, in ms on the monotonic clock. */
  checkedAt: number;
}

/** Maximum random delay that keeps the schedulers from all firing at the same moment. */
const JITTER_MS = 25;
const MAX_SLEEP_MS = 30_000;
/**
 * How long to wait before correcting a next due time that seems too late, because its writer's clock may be the correct
 * one.
 */
const SKEW_CHECK_MS = 60_000;
/** Schedules handled per event-loop iteration. Evaluating a cron pattern in a time zone is slow. */
const BATCH_SIZE = 100;

export class Scheduler {
  readonly #store: Store;
  readonly #taskType: (name: string) => TaskType<unknown, unknown>;
  readonly #stalledRuns: StalledRuns;
  readonly #untakenRuns: UntakenRuns;
  readonly #standby: Standby;

  constructor(store: Store, taskType: (name: string) => TaskType<unknown, unknown>) {
    this.#store = store;
    this.#taskType = taskType;
    this.#untakenRuns = new UntakenRuns(store);
    this.#standby = new Standby(store.clock);
    this.#stalledRuns = new StalledRuns(store.clock);
  }

  async run(signal: AbortSignal | undefined): Promise<void> {
    const store = this.#store;
    const stop = new AbortController();
    using ctx = new OperationContext(store.clock, { signal: stop.signal });
    const end = (): void => stop.abort();
    if (signal?.aborted === true) return;
    signal?.addEventListener("abort", end, { once: true });
    const cache = new Map<ByteString, CachedSchedule>();
    let wake = (): void => undefined;
    const watching = outsideTrace(async () => {
      for await (const { kvs, events } of listAndWatch(store, prefixRange(PREFIX), { signal: ctx.signal })) {
        await inBatches(events, ctx, async ({ kv }) => this.#updateCache(cache, kv.key, kvs.get(kv.key)));
        wake();
      }
    });
    const backoff = new Backoff(store.random);
    const firing = outsideTrace(async () => {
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
        const [ms, jitterMs] = [msToNext(cache, store.clock.wallClock()), store.random.uint32() % JITTER_MS];
        const timer = store.clock.after(Math.min(ms, MAX_SLEEP_MS) + jitterMs, resolve);
        if (ms > MAX_SLEEP_MS) timer.deferrable?.({ withinMs: ms });
        await ctx.race(promise).catch(() => undefined);
        timer.cancel();
      }
    });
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
    if (kv === undefined) return this.#untakenRuns.forget(key);
    const { clock } = this.#store;
    try {
      const stored = decodeSchedule(kv);
      if (cached !== undefined) this.#standby.onChange(cached.stored, stored);
      // Throws if this process does not know the time zone, which may be newer than its runtime.
      nextRun(stored, clock.wallClock());
      this.#taskType(stored.task);
      cache.set(key, { kv, stored, checkedAt: clock.now() });
    } catch (error) {
      // Skip a schedule that is malformed or that only other processes can evaluate. The remaining schedules still
      // fire.
      if (!hasCode(error, "MALFORMED", "INVALID_ARGUMENT")) throw error;
      const problem = `this scheduler ignores the schedule at ${JSON.stringify(key)} until it is put again`;
      logOf(this.#store.clock).warnOnce(`${problem}: ${reasonOf(error)}`, "QUORATE_SCHEDULE_SUSPENDED");
    }
  }

  async #tick(cache: Map<ByteString, CachedSchedule>, ctx: OperationContext): Promise<void> {
    const { clock } = this.#store;
    const [wall, now] = [clock.wallClock(), clock.now()];
    const all = [...cache.values()];
    const due = all.filter(({ stored }) => stored.next !== null && stored.next <= wall);
    await this.#fireDue(due, cache, ctx);
    const unchecked = all.filter(({ checkedAt }) => now - checkedAt >= SKEW_CHECK_MS);
    await inBatches(unchecked, ctx, async (schedule) => {
      schedule.checkedAt = now;
      if (isTooFarAhead(schedule.stored, wall)) await this.#resetNextRun(schedule.kv, schedule.stored, wall);
      else await this.#reencrypt(schedule);
    });
  }

  async #fireDue(due: CachedSchedule[], cache: Map<ByteString, CachedSchedule>, ctx: OperationContext): Promise<void> {
    const standby = this.#standby;
    // The same order in all schedulers makes them compete for the same schedule.
    const [first] = due.sort((a, b) => Number(a.stored.next) - Number(b.stored.next) || (a.kv.key < b.kv.key ? -1 : 1));
    if (first === undefined) return;
    const isContended = standby.isContended(due.length);
    let yields = isContended && standby.isWaiting(first.stored);
    const fire = async (schedule: CachedSchedule): Promise<void> => {
      // The schedule may have changed during an earlier batch.
      if (cache.get(schedule.kv.key) !== schedule || (yields && standby.mayWait(schedule.stored))) return;
      const outcome = await this.#fire(schedule, cache, ctx);
      if (schedule !== first || outcome === "suspended") return;
      yields = outcome === "lost";
      if (yields) standby.onOtherFired();
      else standby.onWon();
    };
    if (isContended && standby.mayWait(first.stored)) await fire(first);
    await inBatches(due, ctx, fire);
  }

  /** Keeps a schedule that rarely runs from needing an old key. */
  async #reencrypt({ kv, stored }: CachedSchedule): Promise<void> {
    const input = await reencryptedInput(this.#taskType(stored.task), stored.input);
    if (input === stored.input) return;
    const compare = [comparison(kv.key, { modRevision: kv.modRevision })];
    try {
      await this.#store.txn({
        compare,
        success: [putOp(kv.key, encodeSchedule({ ...stored, input }))],
        failure: [],
      });
    } catch (error) {
      // The schedule works as it is, and `key-usage` lists it.
      if (!isRefusal(error)) throw error;
    }
  }

  /** Returns "lost" if another process has changed the schedule first. */
  async #fire(
    schedule: CachedSchedule,
    cache: Map<ByteString, CachedSchedule>,
    ctx: OperationContext,
  ): Promise<"advanced" | "lost" | "suspended"> {
    const { kv, stored } = schedule;
    const name = nameOf(kv.key);
    const isUnchanged = comparison(kv.key, { modRevision: kv.modRevision });
    // Remove the schedule from the cache, so that it does not fire again until the watch reports its new state.
    cache.delete(kv.key);
    try {
      const { at, changes } = await this.#plan(name, stored);
      const taskType = this.#taskType(stored.task);
      const advanced = { ...stored, ...changes, input: await reencryptedInput(taskType, stored.input) };
      if (at !== null) {
        const options = { ...submitOptionsOf(stored), id: `${name}@${at}` };
        const putSchedule = putOp(kv.key, encodeSchedule(countRun(advanced)));
        const extraOps = { compare: [isUnchanged], success: [putSchedule] };
        const input = new StoredInput(advanced.input ?? null);
        const { duplicate } = await outsideTrace(() =>
          this.#untakenRuns.submit(name, advanced, extraOps, (ops) =>
            taskType.submitWith(input, options, { kind: "schedule", extraOps: ops, at }),
          ),
        );
        if (!duplicate) return "advanced";
      }
      if ((cache.get(kv.key)?.kv.modRevision ?? 0) > kv.modRevision) return "lost";
      // Advance the schedule without submitting a task: the run is skipped, or was submitted before the schedule was
      // replaced. If another scheduler has already advanced it, this writes nothing.
      const request = { compare: [isUnchanged], success: [putOp(kv.key, encodeSchedule(advanced))], failure: [] };
      return (await ctx.race(commitShared(this.#store, { request }, ctx))) ? "advanced" : "lost";
    } catch (error) {
      // If the store refused this particular write, it would refuse a retry too. Ignore the schedule until it is
      // replaced, so that it does not block the others.
      if ((isRefusal(error) && !isPermanentError(error)) || isKeyMissing(error)) {
        const message = `schedule ${JSON.stringify(name)} is suspended until it is put again: ${reasonOf(error)}`;
        logOf(this.#store.clock).warnOnce(message, "QUORATE_SCHEDULE_SUSPENDED");
        return "suspended";
      }
      if (!cache.has(kv.key)) cache.set(kv.key, schedule);
      throw error;
    }
  }

  /** Returns the due time of the run to submit, if any, and the fields that advance the schedule. */
  async #plan(name: string, stored: StoredSchedule): Promise<{ at: number | null; changes: Progress }> {
    const store = this.#store;
    const now = store.clock.wallClock();
    const run = dueRun(stored, now);
    const droppedAt = dropsRun(stored, run, now) ? { ...stored.droppedAt, late: now } : stored.droppedAt;
    const { at, ...changes } = { ...run, droppedAt };
    if (at === null || stored.overlap !== "skip") return { at, changes };
    const unfinished = await unfinishedRun(store, name, stored);
    if (unfinished === null) return { at, changes: { ...changes, unfinishedFrom: { task: stored.task, at } } };
    void this.#stalledRuns.skipped(name, stored, unfinished, this.#taskType(unfinished.position.task));
    // All due runs overlap the unfinished one, including those that `missed: "all"` would catch up.
    const skipped = { next: nextRun(stored, now), madeUp: 0, droppedAt: { ...droppedAt, overlap: now } };
    return { at: null, changes: { ...skipped, unfinishedFrom: unfinished.position } };
  }

  /** Resets the next due time to the first run after now, to correct a write by a client whose clock was ahead. */
  async #resetNextRun(kv: KeyValue, stored: StoredSchedule, wall: number): Promise<void> {
    const putSchedule = putOp(kv.key, encodeSchedule({ ...stored, next: nextRun(stored, wall), madeUp: 0 }));
    const isUnchanged = comparison(kv.key, { modRevision: kv.modRevision });
    await this.#store.txn({ compare: [isUnchanged], success: [putSchedule], failure: [] });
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

/** Whether the stored next due time is more than `MAX_GRACE_MS` later than the first run after `wall`. */
function isTooFarAhead(stored: StoredSchedule, wall: number): boolean {
  // A clock that is ahead can also end a schedule early.
  const next = stored.next ?? stored[BOUNDS]?.endAt;
  if (next === undefined) return false;
  const expected = nextRun(stored, wall);
  return expected !== null && next - expected > MAX_GRACE_MS;
}

function msToNext(cache: ReadonlyMap<ByteString, CachedSchedule>, now: number): number {
  let ms = MAX_DEFERRAL_MS;
  for (const { stored } of cache.values()) ms = Math.min(ms, (stored.next ?? Number.POSITIVE_INFINITY) - now);
  return Math.max(1, ms);
}
