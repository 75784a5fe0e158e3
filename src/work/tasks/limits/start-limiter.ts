/**
 * Enforces `perKey.rate` when a handler is about to start. Every start is counted in the window in which it happens,
 * whether it is a first attempt, a retry or a takeover after a crash.
 *
 *     admitted in this window, and not started yet ─▶ start: admission has counted it (`key-limiter.ts`)
 *     otherwise, if the window has capacity ────────▶ count it, and start
 *     otherwise ────────────────────────────────────▶ return it to its key's backlog, without using an attempt
 *
 * A task also returns to the backlog if its key has been paused, or its concurrency lowered, since its admission.
 *
 * A worker's concurrent starts for one key share a transaction, so they do not contend for the counter. Those of
 * different keys share a commit.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../client/kv/multi-read.ts";
import { getOp } from "../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import type { Delivery } from "../../queue/delivery/delivery.ts";
import { decodeLenient } from "../../queue/store/envelope.ts";
import { LOWEST_PRIORITY } from "../../storage/layout.ts";
import { isPermanentError } from "../format/errors.ts";
import type { Change } from "../format/events.ts";
import type { Task } from "../format/stage.ts";
import { fieldsOf, isOnlyAdmitted } from "../format/task/format.ts";
import { encodeLimitKey } from "../format/task/keys.ts";
import type { Job } from "../format/task/record.ts";
import { requestOf } from "../format/transitions.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { KeyLimits } from "../store/options/options.ts";
import { decodeOverride } from "../store/options/override-format.ts";
import { changeOf } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { OverrideView } from "./override-view.ts";
import { isOverrideUnchanged, withOverride } from "./overrides.ts";
import { type CountedStart, RateRefunds } from "./rate-refunds.ts";
import { countOf, isReservedIn, type Rate, type RateWindow, RateWindows } from "./rate-window.ts";
import type { UsageView } from "./usage-view.ts";

const BATCH_SIZE = 48;

interface StartRequest extends Pick<PromiseWithResolvers<boolean>, "resolve" | "reject"> {
  readonly delivery: Delivery<Job>;
  readonly task: Task;
}

export class StartLimiter {
  readonly #typeContext: TaskTypeContext;
  readonly #limits: KeyLimits;
  readonly #overrides: OverrideView;
  readonly #usage: UsageView;
  readonly #loop: CheckLoop;
  readonly #isDraining: () => boolean;
  readonly #refunds: RateRefunds;
  readonly #windows: RateWindows;
  readonly #counted = new WeakMap<Delivery<Job>, CountedStart>();
  readonly #overConcurrency = new WeakSet<Delivery<Job>>();
  /** Undecided requests, by limit key. */
  readonly #requests = new Map<ByteString, Set<StartRequest>>();

  constructor(
    typeContext: TaskTypeContext,
    limits: KeyLimits,
    overrides: OverrideView,
    usage: UsageView,
    isDraining: () => boolean,
  ) {
    this.#isDraining = isDraining;
    this.#typeContext = typeContext;
    this.#refunds = new RateRefunds(typeContext);
    this.#windows = new RateWindows(typeContext.store);
    this.#limits = limits;
    this.#overrides = overrides;
    this.#usage = usage;
    this.#loop = new CheckLoop(typeContext, "start rate-limited tasks", (key, ctx) => this.#check(key, ctx));
  }

  /** Whether the task needs `acquire` before each start. */
  applies(delivery: Delivery<Job>): boolean {
    const { key } = delivery.value;
    if (key === undefined) return false;
    const { rate, pausedUntil } = this.#overrides.limitsOf(key);
    if ((rate ?? pausedUntil) !== undefined || !this.#overrides.isComplete) return true;
    return !this.#overrides.isEmpty && this.#mayExceed(delivery, this.#overrides.fieldsOf(encodeLimitKey(key)));
  }

  /** Whether the task may have been admitted under a higher concurrency than that of its key's override. */
  #mayExceed({ hasRunBefore, stored }: Delivery<Job>, override: readonly KeyValue[]): boolean {
    if (decodeOverride(override).concurrency === undefined) return false;
    // A task that holds its slot until it finishes must go on, or the number of slots would never fall.
    if (hasRunBefore) return this.#limits.holdWhileWaiting !== true;
    return override.some(({ modRevision }) => modRevision > stored.createRevision);
  }

  /** Returns true if the handler may start now. Otherwise the caller must return the task to its key's backlog. */
  async acquire(delivery: Delivery<Job>, task: Task): Promise<boolean> {
    const { store } = this.#typeContext;
    const { key = "" } = delivery.value;
    const limitKey = encodeLimitKey(key);
    const { promise, resolve, reject } = Promise.withResolvers<boolean>();
    this.#counted.delete(delivery);
    if (this.#overrides.limitsAt(limitKey).pausedUntil !== undefined) this.#overrides.onPausedTask?.();
    const request = { delivery, task, resolve, reject };
    const requests = this.#requests.get(limitKey) ?? new Set();
    this.#requests.set(limitKey, requests.add(request));
    this.#loop.notify(limitKey);
    try {
      using ctx = new OperationContext(store.clock, { signal: delivery.signal });
      return await ctx.race(promise);
    } finally {
      requests.delete(request);
      // The set may have been emptied and replaced since this request was decided.
      if (requests.size === 0 && this.#requests.get(limitKey) === requests) this.#requests.delete(limitKey);
    }
  }

  /** Whether a task whose start was denied has no slot, or its key has more slots than its concurrency allows. */
  exceedsConcurrency(delivery: Delivery<Job>): boolean {
    return this.#overConcurrency.has(delivery);
  }

  /** Whether `refund` has a start to take back. */
  hasCounted(delivery: Delivery<Job>): boolean {
    return this.#counted.has(delivery);
  }

  /** Takes back the start that `acquire` has counted. Never rejects. */
  async refund(delivery: Delivery<Job>): Promise<void> {
    const start = this.#counted.get(delivery);
    this.#counted.delete(delivery);
    if (start !== undefined) await this.#refunds.refund(start);
  }

  /** Takes back what admission has counted for a task that leaves the queue without a start. */
  async cancelReservation(delivery: Delivery<Job>, task: Task): Promise<void> {
    const { store, keys } = this.#typeContext;
    const { key } = delivery.value;
    const { rate } = this.#overrides.limitsOf(key);
    if (key === undefined || rate === undefined) return;
    const [windowKey, slotKey] = [keys.window(encodeLimitKey(key)), keys.slot(encodeLimitKey(key), task.id)];
    using ctx = new OperationContext(store.clock, { signal: delivery.signal });
    const found = await readNamed(store, { slot: getOp(slotKey), counter: getOp(windowKey) }, ctx);
    const [[slot], [kv]] = [found.slot.kvs, found.counter.kvs];
    const used = changeOf(this.#typeContext, { ...task, slot }, { type: "useSlot", keepsSlot: true });
    if (used === null || kv === undefined || !hasReservation(delivery, slot, { key: windowKey, kv })) return;
    const { succeeded } = await ctx.race(store.txn(requestOf(used), ctx.callOptions()));
    if (succeeded) await this.#refunds.refund({ windowKey, openedAt: kv.createRevision, rate });
  }

  #recorder(requests: readonly StartRequest[], windowKey: ByteString, rate: Rate): (openedAt: number) => void {
    return (openedAt) => {
      for (const { delivery } of requests) this.#counted.set(delivery, { windowKey, openedAt, rate });
    };
  }

  close(): void {
    this.#loop.close();
  }

  async #check(limitKey: ByteString, ctx: OperationContext): Promise<boolean> {
    const requests = this.#requests.get(limitKey);
    if (requests === undefined || requests.size === 0) return false;
    const batch = [...requests].sort((a, b) => a.delivery.priority - b.delivery.priority).slice(0, BATCH_SIZE);
    try {
      const granted = (await this.#useReservations(limitKey, batch, ctx))
        ? new Set(batch)
        : await this.#countStarts(limitKey, batch, ctx);
      if (granted === null) return true;
      for (const request of batch) {
        requests.delete(request);
        request.resolve(granted.has(request));
      }
    } catch (error) {
      // A draining worker would not start these tasks, so it does not wait for the store to recover.
      if (isPermanentError(error) || this.#isDraining()) for (const { reject } of requests) reject(error);
      throw error;
    }
    return true;
  }

  /** Starts the batch without a read, if the watch has shown a reservation for each task and the store agrees. */
  async #useReservations(
    limitKey: ByteString,
    batch: readonly StartRequest[],
    ctx: OperationContext,
  ): Promise<boolean> {
    const { keys } = this.#typeContext;
    const { limits, unchanged } = this.#overrides.snapshot(limitKey);
    const { concurrency, rate, pausedUntil } = limits;
    const window = { key: keys.window(limitKey), kv: this.#usage.window(limitKey) };
    // In a full window, a more urgent task may need the reservation.
    if (rate === undefined || pausedUntil !== undefined || countOf(window) >= rate.limit) return false;
    const changes: Change[] = [{ compare: unchanged, success: [], wakeKeys: [] }];
    const event = { type: "useSlot", keepsSlot: concurrency !== undefined } as const;
    for (const { delivery, task } of batch) {
      const slot = this.#usage.slot(limitKey, keys.slot(limitKey, task.id));
      const used = changeOf(this.#typeContext, { ...task, slot }, event);
      if (used === null || !hasReservation(delivery, slot, window)) return false;
      if (this.#mayExceed(delivery, this.#overrides.fieldsOf(limitKey))) return false;
      changes.push(used);
    }
    const onCounted = this.#recorder(batch, window.key, rate);
    return await this.#windows.commit({ rate, window, change: 0 }, changes, ctx, onCounted);
  }

  /** Returns the requests that may start, or null if another worker interfered. */
  async #countStarts(
    limitKey: ByteString,
    batch: readonly StartRequest[],
    ctx: OperationContext,
  ): Promise<ReadonlySet<StartRequest> | null> {
    const { store, keys } = this.#typeContext;
    const windowKey = keys.window(limitKey);
    const backlog = keys.keyed(limitKey);
    const reads = {
      slots: batch.map(({ task }) => getOp(keys.slot(limitKey, task.id))),
      waiting: getPrefixOp(backlog, { limit: 1, maxCount: 0 }),
      counter: getOp(windowKey),
      override: getPrefixOp(keys.override(limitKey)),
      taken: getPrefixOp(keys.slots(limitKey), { countOnly: true }),
    };
    const { slots, waiting, counter, override, taken } = await readNamed(store, reads, ctx);
    const { concurrency, rate, pausedUntil } = withOverride(this.#limits, override.kvs);
    const window = { key: windowKey, kv: counter.kvs[0] };
    const [next] = waiting.kvs;
    let nextPriority = next === undefined ? LOWEST_PRIORITY : decodeLenient(next.key, next.value, 0).envelope.p;
    const granted = new Set<StartRequest>();
    const changes: Change[] = [];
    const counted: StartRequest[] = [];
    let change = 0;
    for (const [at, request] of batch.entries()) {
      const slot = slots[at]?.kvs[0];
      const isReserved = hasReservation(request.delivery, slot, window);
      const lacksSlot = slot === undefined || taken.count > (concurrency ?? 0);
      if (lacksSlot) this.#overConcurrency.add(request.delivery);
      if (pausedUntil !== undefined || (lacksSlot && this.#mayExceed(request.delivery, override.kvs))) {
        // Its next admission is counted, so its reservation is refunded, once.
        const used = isReserved
          ? changeOf(this.#typeContext, { ...request.task, slot }, { type: "useSlot", keepsSlot: true })
          : null;
        if (used === null) continue;
        changes.push(used);
        change -= 1;
        continue;
      }
      if (rate === undefined) {
        granted.add(request);
        continue;
      }
      const isFull = countOf(window) + change >= rate.limit;
      if (isFull && !isReserved) {
        // This task is about to join the backlog, ahead of the rest of the batch.
        nextPriority = Math.min(nextPriority, request.delivery.priority);
        continue;
      }
      if (isFull && nextPriority < request.delivery.priority) {
        // Give the reservation up, so that the more urgent task is admitted in this window.
        change -= 1;
      } else {
        granted.add(request);
        if (!isReserved) change += 1;
        // A worker without a rate limit may have admitted a task that has no slot.
        if (!isReserved || slot !== undefined) counted.push(request);
      }
      const used = changeOf(
        this.#typeContext,
        { ...request.task, slot },
        { type: "useSlot", keepsSlot: concurrency !== undefined },
      );
      if (used !== null) changes.push(used);
    }
    if (rate === undefined || (granted.size === 0 && change === 0)) return granted;
    changes.push({ compare: isOverrideUnchanged(keys.override(limitKey), override.kvs), success: [], wakeKeys: [] });
    const onCounted = this.#recorder(counted, windowKey, rate);
    return (await this.#windows.commit({ rate, window, change }, changes, ctx, onCounted)) ? granted : null;
  }
}

/** Whether the task was admitted in this window, and has not started since. */
function hasReservation(
  { stored, hasRunBefore }: Delivery<Job>,
  slot: KeyValue | undefined,
  window: RateWindow,
): boolean {
  if (slot !== undefined) return isOnlyAdmitted(slot, stored) && isReservedIn(window, slot);
  // A worker without a rate limit admits without a slot or a mark. If its task were returned to the backlog, it would
  // admit it again, over and over.
  const isUnmarked = !hasRunBefore && !fieldsOf(stored.stored.envelope).isRated;
  return isUnmarked && isReservedIn(window, { modRevision: stored.createRevision });
}
