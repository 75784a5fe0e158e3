/**
 * Tasks that are submitted at their times, each time once.
 *
 *     schedule//s/<name>      when, which task, and the next time
 *
 *     (next time has come) ─▶ txn: schedule as I saw it ─▶ schedule with the time after, task "<name>@<time>", its message
 *
 * Any number of programs run schedules. All see the time come, and the transaction lets one: it moves the schedule on and
 * submits the task at once. Promises: each time is fired once, or is missed as `missed` says. Does not promise: to be more
 * exact than the clocks of the programs, or to fire while none of them runs.
 *
 * A wrong clock: of a program that is ahead, schedules fire early, and their next time is as far ahead; a program whose
 * clock says that this cannot be moves it back, a minute later. That fires nothing twice, as long as the results of the
 * tasks are kept, since a time is a task's id. Made up for are at most a thousand times.
 */

import { checkOptions, invalidArgument } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import type { CallOptions } from "../../connection/store.ts";
import { hasCode, isRetryable, OperationContext } from "../../context/operation-context.ts";
import { decodeJson } from "../../kv/codec.ts";
import { malformed } from "../../kv/errors.ts";
import { follow } from "../../kv/list-and-watch.ts";
import { identifier, keyPart, textOfPart } from "../../kv/names.ts";
import { OrderedIds } from "../../kv/ordered-ids.ts";
import { comparison, deleteRequest, prefixRange, putOp, rangeRequest } from "../../kv/requests.ts";
import { clusterContext } from "../../session/cluster-context.ts";
import { isRefusal } from "../../session/errors.ts";
import type { SessionSource } from "../../session/session.ts";
import { outsideTrace } from "../../telemetry/tracing.ts";
import { isLasting } from "../tasks/errors.ts";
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

/** `madeUp`: so many times that were missed have been fired in a row. */
type Kept = ScheduleOptions & { readonly next: number | null; readonly madeUp?: number };

/** A schedule that this program knows. */
interface Known {
  readonly kv: KeyValue;
  readonly kept: Kept;
  /** Since when it is as it is, or when its next time was looked at last; ms of the clock that never jumps. */
  since: number;
}

const PREFIX = "schedule//s/";
/** The id of a task says the schedule and the time, or the token of who triggered it. */
const LONGEST_NAME = 480;
/** Later than this is missed. */
const GRACE_MS = 60_000;
/** So that not all programs fire at the same moment. */
const JITTER_MS = 25;
const LONGEST_SLEEP_MS = 30_000;
const MOST_MADE_UP = 1_000;
/** A next time that cannot be is left for so long: who put it there may be right, and move it on soon. */
const DOUBT_MS = 60_000;
/** Schedules handled per event-loop iteration. Evaluating a cron pattern in a time zone is slow. */
const BATCH = 100;

/** Cron and interval schedules. Each run submits one task, however many processes run the scheduler. */
export class Schedules {
  readonly #sessions: SessionSource;
  readonly #type: (name: string) => TaskType<unknown, unknown>;
  readonly #orderedIds: OrderedIds;

  /** @internal `q.schedules` is one. */
  constructor(sessions: SessionSource, type: (name: string) => TaskType<unknown, unknown>) {
    this.#sessions = sessions;
    this.#type = type;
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
    if (name.length > LONGEST_NAME) {
      throw invalidArgument(
        `schedule name has ${name.length} characters, limit is ${LONGEST_NAME} because task IDs include it; use a shorter name`,
      );
    }
    // A name that cannot be one must not be found out by who fires it.
    this.#type(options.task);
    const { store } = this.#sessions;
    const first = nextTime(options, store.clock.wallClock());
    using ctx = clusterContext(store, call);
    for (;;) {
      const before = (await ctx.race(store.range(rangeRequest(key), ctx.callOptions()))).kvs[0];
      const standing = before === undefined ? null : standingOf(before, options);
      // Not later than by this clock: another's may have been ahead.
      const next = standing === null ? first : Math.min(standing.next, first ?? Number.POSITIVE_INFINITY);
      const madeUp = standing?.madeUp ?? 0;
      // Smaller than what a store takes, since who fires it writes more beside it.
      const value = encodeJson({ ...options, missed, next, madeUp } satisfies Kept);
      checkSize(value.length, "a schedule");
      const put = putOp(key, value);
      const compare = [comparison(key, { modRevision: before?.modRevision ?? 0 })];
      const { succeeded } = await ctx.raceWrite("schedules.put", () =>
        store.txn({ compare, success: [put], failure: [] }, ctx.callOptions()),
      );
      // Else it was fired meanwhile, or put by another.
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
      const kept = readable(kv);
      if (kept === null) return [];
      const { madeUp: _, ...schedule } = kept;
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
    const { task, input = null } = keptIn(kv);
    return await this.#type(task).submit(input, { ...call, id: `${name}@now-${this.#orderedIds.next()}` });
  }

  /** Submits due tasks until the signal is aborted. @throws QuorateError the error that stopped the scheduler */
  async run(options: Pick<CallOptions, "signal"> = {}): Promise<void> {
    const { signal } = checkOptions("schedules.run", options, is.SIGNAL);
    const { store } = this.#sessions;
    const ending = new AbortController();
    using ctx = new OperationContext(store.clock, { signal: ending.signal });
    const end = (): void => ending.abort();
    if (signal?.aborted === true) return;
    signal?.addEventListener("abort", end, { once: true });
    const known = new Map<ByteString, Known>();
    let wake = (): void => undefined;
    const watching = (async () => {
      for await (const { kvs, events } of follow(store, prefixRange(PREFIX), { signal: ctx.signal })) {
        await inBatches(events, ctx, async ({ kv }) => this.#know(known, kv.key, kvs.get(kv.key)));
        wake();
      }
    })();
    const backoff = new Backoff(store.random);
    const firing = (async () => {
      while (!ctx.isDone) {
        const { promise, resolve } = Promise.withResolvers<void>();
        wake = resolve;
        try {
          await this.#pass(known, ctx);
          backoff.reset();
        } catch (error) {
          if (ctx.isDone) return;
          // To fire it again does no harm: the schedule has moved on if it was fired.
          if (!isRetryable(error) && !hasCode(error, "OUTCOME_UNKNOWN", "NO_SPACE")) throw error;
          await ctx.sleep(backoff.next()).catch(() => undefined);
        }
        const ms = msToNext(known, store.clock.wallClock()) + (store.random.uint32() % JITTER_MS);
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

  #know(known: Map<ByteString, Known>, key: ByteString, kv: KeyValue | undefined): void {
    const before = known.get(key);
    if (before !== undefined && before.kv.modRevision === kv?.modRevision) return;
    known.delete(key);
    if (kv === undefined) return;
    const { clock } = this.#sessions.store;
    try {
      const kept = keptIn(kv);
      // A time zone may be newer than this program.
      nextTime(kept, clock.wallClock());
      this.#type(kept.task);
      known.set(key, { kv, kept, since: clock.now() });
    } catch (error) {
      // Others know it, or somebody spoiled it: all other schedules are fired all the same.
      if (!hasCode(error, "MALFORMED", "INVALID_ARGUMENT")) throw error;
    }
  }

  async #pass(known: Map<ByteString, Known>, ctx: OperationContext): Promise<void> {
    const { clock } = this.#sessions.store;
    const [wall, now] = [clock.wallClock(), clock.now()];
    const all = [...known.values()];
    const due = all.filter(({ kept }) => kept.next !== null && kept.next <= wall);
    await inBatches(due, ctx, async (one) => {
      // The schedule may have changed during an earlier batch.
      if (known.get(one.kv.key) === one) await this.#fire(one, known);
    });
    const unchecked = all.filter(({ since }) => now - since >= DOUBT_MS);
    await inBatches(unchecked, ctx, async (one) => {
      one.since = now;
      if (isTooFar(one.kept, wall)) await this.#moveBack(one.kv, one.kept, wall);
    });
  }

  async #fire(one: Known, known: Map<ByteString, Known>): Promise<void> {
    const { kv, kept } = one;
    const { store } = this.#sessions;
    const now = store.clock.wallClock();
    const at = kept.next ?? now;
    const isMissed = now - at > GRACE_MS;
    const madeUp = isMissed && kept.missed === "all" ? (kept.madeUp ?? 0) + 1 : 0;
    // All: one after the other. Else times in between are passed over.
    const next = nextTime(kept, isMissed && (madeUp === 0 || madeUp >= MOST_MADE_UP) ? now : at);
    const moved = putOp(kv.key, encodeJson({ ...kept, next, madeUp } satisfies Kept));
    const asSeen = comparison(kv.key, { modRevision: kv.modRevision });
    // What comes of it is told by the watch; until then it is not fired again.
    known.delete(kv.key);
    try {
      const isSkipped = isMissed && kept.missed === "skip";
      if (!isSkipped) {
        const id = `${nameOf(kv.key)}@${at}`;
        const beside = { compare: [asSeen], success: [moved] };
        const type = this.#type(kept.task);
        const { duplicate } = await outsideTrace(() => type.submitWith(kept.input ?? null, { id }, beside));
        if (!duplicate) return;
      }
      // Passed over, or fired before the schedule was replaced. Where another was quicker, nothing is written.
      await store.txn({ compare: [asSeen], success: [moved], failure: [] });
    } catch (error) {
      // The same would be refused again: it is left alone until somebody puts it anew, and holds up no others.
      if (isRefusal(error) && !isLasting(error)) return;
      if (!known.has(kv.key)) known.set(kv.key, one);
      throw error;
    }
  }

  /** Somebody's clock was ahead: its next time is the one after now again. */
  async #moveBack(kv: KeyValue, kept: Kept, wall: number): Promise<void> {
    const moved = putOp(kv.key, encodeJson({ ...kept, next: nextTime(kept, wall), madeUp: 0 } satisfies Kept));
    const asSeen = comparison(kv.key, { modRevision: kv.modRevision });
    await this.#sessions.store.txn({ compare: [asSeen], success: [moved], failure: [] });
  }
}

/** Yields to the event loop between batches, and stops early when `ctx` ends. */
async function inBatches<T>(
  items: readonly T[],
  ctx: OperationContext,
  handle: (item: T) => Promise<void>,
): Promise<void> {
  for (let from = 0; from < items.length && !ctx.isDone; from += BATCH) {
    await Promise.all(items.slice(from, from + BATCH).map(handle));
    if (from + BATCH < items.length) await ctx.sleep(1).catch(() => undefined);
  }
}

/** Whether the stored next run skips an earlier one. */
function isTooFar(kept: Kept, wall: number): boolean {
  if (kept.next === null) return false;
  const expected = nextTime(kept, wall);
  return expected !== null && kept.next - expected > GRACE_MS;
}

function keyOf(name: string): ByteString {
  return `${PREFIX}${keyPart(name, "a schedule's name")}`;
}

function nameOf(key: ByteString): string {
  return textOfPart(key.slice(PREFIX.length));
}

/** How far a schedule is; null: it has other times, or no more. */
function standingOf(kv: KeyValue, when: When): { readonly next: number; readonly madeUp: number } | null {
  const kept = readable(kv);
  if (kept === null) return null;
  const { next, madeUp = 0, ...before } = kept;
  return next !== null && timesOf(before) === timesOf(when) ? { next, madeUp } : null;
}

function timesOf(when: When): string {
  return when.cron === undefined ? `every ${when.everyMs}` : `${when.cron} in ${when.timeZone ?? "UTC"}`;
}

/** Null: somebody spoiled it. */
function readable(kv: KeyValue): Kept | null {
  try {
    return keptIn(kv);
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return null;
  }
}

/** @throws QuorateError `MALFORMED` */
function keptIn(kv: KeyValue): Kept {
  const kept = decodeJson(kv.key, kv.value) as Kept | null;
  if (typeof kept?.task !== "string") throw malformed(`the schedule at ${kv.key}`);
  return kept;
}

function msToNext(known: ReadonlyMap<ByteString, Known>, now: number): number {
  let ms = LONGEST_SLEEP_MS;
  for (const { kept } of known.values()) ms = Math.min(ms, (kept.next ?? Number.POSITIVE_INFINITY) - now);
  return Math.max(1, ms);
}
