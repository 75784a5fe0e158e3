/**
 * Admits tasks to the queue as far as their per-key limits allow, highest priority first. Each worker has one limiter.
 *
 *     v/<key>/<msg> (backlog) ──(admit: a slot is free and the rate window has capacity)──▶ queue, and slot g/l/<key>/<id>
 *               ▲                                                                             │
 *               └──(preempt: it is unclaimed, and a task with a higher priority is waiting)───┘
 *
 * A slot belongs to the task, not to its worker. With a concurrency limit, it is held through retries and crashes until
 * the task finishes, so there are never more running tasks than slots.
 *
 * With a rate limit, admission reserves a start in the current window. `start-limiter.ts` enforces the limit when the
 * handler starts. A task that has not started when its window ends takes its capacity from the next window, so admitted
 * tasks do not pile up while the workers are busy or paused.
 *
 * The backlog is in submission order, so tasks that keep snoozing would always return to its front. While one is there,
 * half of the admissions go to the tasks that have been in the backlog longest.
 *
 * With `fair`, each admitted task gets a ticket, and a key is admitted only when it runs low on them (`queue/claims/tickets.ts`).
 *
 * Concurrent limiters cannot admit too many tasks, because the transaction checks that no slot was written and that the
 * window count has not changed since the read. `admission-scheduler.ts` usually lets only one of them read.
 * The admissions of different keys share a commit. After a lost response, each of those keys is read again.
 */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { malformed } from "../../../client/kv/errors.ts";
import { getPrefixOp, type Reads, type Results, readKeys, readNamed } from "../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../client/kv/names.ts";
import { ORDERED_ID_LENGTH } from "../../../client/kv/ordered-ids.ts";
import { comparison, deleteOp, getOp, prefixEnd, rangeRequest } from "../../../client/kv/requests.ts";
import {
  type ByteString,
  type KeyValue,
  type RangeRequest,
  type RequestOp,
  SortOrder,
  SortTarget,
  type TxnRequest,
} from "../../../shared/wire/kv.ts";
import type { Tickets } from "../../queue/claims/tickets.ts";
import { decodeLenient } from "../../queue/store/envelope.ts";
import type { MessageLocation } from "../../queue/store/new-message.ts";
import { readValues } from "../../storage/bulk.ts";
import { messageIdOf } from "../../storage/layout.ts";
import { SharedReads } from "../../storage/shared-reads.ts";
import { taskAt } from "../format/stage.ts";
import { decodeSlot, fieldsOf, locationOf, taskIdOf } from "../format/task/format.ts";
import type { Signal } from "../format/task/keys.ts";
import { fittingPrefix } from "../format/task/record.ts";
import type { Section, Service } from "../store/service.ts";
import { changeOf } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { AdmissionScheduler, type Backlog, type CheckResult, type WorkerStatus } from "./admission-scheduler.ts";
import type { LimitsSnapshot, OverrideView } from "./override-view.ts";
import { countOf, isReservedIn, type RateWindow, RateWindows } from "./rate-window.ts";
import { MAX_SLOTS_READ, maxSlots, type UsageView } from "./usage-view.ts";

const ADMIT_BATCH_SIZE = 12;
/** With more tickets than this, tasks are waiting for workers. */
const FEW_TICKETS = 8;
/** Each candidate takes two reads, and etcd allows 128 operations in a transaction. */
const MAX_PREEMPTION_CANDIDATES = 60;

/** The first keys of a backlog among which the client looks for those that have waited longest. */
const MAX_COMPARED = 1_024;

const NOTHING_TO_DO: CheckResult = { hasAdmitted: false, isAgain: false };

/** A slot that locates its task's message. A rate-limited start clears the location. */
interface LocatedSlot extends MessageLocation {
  readonly kv: KeyValue;
}

/** The state of one limit key, read at a single revision. */
interface KeyState extends LimitsSnapshot {
  readonly limitKey: ByteString;
  readonly revision: number;
  /** Modification revision of the backlog marker, or 0 if there is none. */
  readonly markerRevision: number;
  readonly waiting: readonly KeyValue[];
  /** Whether the backlog may continue after `waiting`. */
  readonly hasMore: boolean;
  readonly free: number;
  readonly window: RateWindow;
}

export class KeyLimiter implements Service {
  readonly section: Section = "limits";
  readonly #typeContext: TaskTypeContext;
  readonly #overrides: OverrideView;
  readonly #scheduler: AdmissionScheduler;
  readonly #usage: UsageView;
  readonly #reads: SharedReads<Reads, { readonly results: unknown; readonly revision: number }>;
  readonly #windows: RateWindows;
  /** The lowest priority of any slot so far. A task with this priority or a lower one has nothing to preempt. */
  #lowestPriority = 0;
  #tickets: Tickets | undefined;

  constructor(typeContext: TaskTypeContext, overrides: OverrideView, usage: UsageView, worker: WorkerStatus) {
    this.#typeContext = typeContext;
    this.#overrides = overrides;
    this.#usage = usage;
    const { store } = typeContext;
    // A read weighs as much as the messages that it can return, which bounds the size of a response.
    const bounds = { maxWeight: ADMIT_BATCH_SIZE, maxInFlight: Number.POSITIVE_INFINITY };
    this.#reads = new SharedReads(store.clock, bounds, async (reads, ctx) => {
      const { all, revision } = await readNamed(store, { all: reads }, ctx);
      return all.map((results: unknown) => ({ results, revision }));
    });
    this.#windows = new RateWindows(store);
    this.#scheduler = new AdmissionScheduler(typeContext, worker, {
      hasTickets: (limitKey) => this.#tickets?.has(limitKey) === true,
      expected: (limitKey, backlog) => this.#expected(limitKey, backlog),
      check: (limitKey, backlog, ctx) => this.#check(limitKey, backlog, ctx),
    });
  }

  /** Issues tickets, and keeps `tickets` up to date. */
  useTickets(tickets: Tickets): void {
    this.#tickets = tickets;
    tickets.onLow = (limitKey): void => this.#scheduler.notify(limitKey);
  }

  onEvent(signal: Signal, kv: KeyValue, exists: boolean): void {
    if (signal.type === "ticket") this.onTicket(signal.limitKey, kv, exists);
    else if (signal.type === "override") this.#scheduler.notify(signal.part);
    if (signal.type !== "key") return;
    if (signal.kind === "n") this.#onMarker(signal.part, exists);
    else if (signal.kind === "l") this.#onSlot(signal.part, kv, exists);
    else this.#onWindow(signal.part, kv, exists);
  }

  /** Called when a ticket is written or deleted. */
  onTicket(limitKey: ByteString, kv: KeyValue, exists: boolean): void {
    const location = exists ? decodeSlot(kv) : null;
    if (location === null) this.#tickets?.delete(kv.key);
    else this.#tickets?.add(kv.key, limitKey, location, kv.modRevision);
    if (location !== null) this.#countAdmission(limitKey);
  }

  /** Called when a key's backlog marker is written or deleted. */
  #onMarker(limitKey: ByteString, exists: boolean): void {
    const { backlogs } = this.#scheduler;
    if (!exists) return void backlogs.delete(limitKey);
    // Every admitter checks a new key at once if fast handlers could otherwise run many tasks of other keys first.
    const isUrgent = (this.#tickets?.size ?? 0) > FEW_TICKETS;
    const backlog = backlogs.get(limitKey) ?? {
      priority: undefined,
      arrivals: 0,
      admissions: 0,
      isUrgent,
      isOverdue: false,
    };
    backlog.priority = undefined;
    backlog.arrivals += 1;
    backlogs.set(limitKey, backlog);
    this.#scheduler.notify(limitKey);
  }

  /** Called when a key's rate window is written or deleted. */
  #onWindow(limitKey: ByteString, kv: KeyValue, exists: boolean): void {
    this.#usage.setWindow(limitKey, exists ? kv : undefined);
    this.#scheduler.notify(limitKey);
  }

  /** Called when a slot is written or deleted. */
  #onSlot(limitKey: ByteString, kv: KeyValue, exists: boolean): void {
    const priority = exists ? decodeSlot(kv)?.priority : undefined;
    if (exists) this.#usage.setSlot(limitKey, kv, priority);
    else this.#usage.deleteSlot(limitKey, kv.key);
    const backlog = this.#scheduler.backlogs.get(limitKey);
    // Without a concurrency limit, a slot is deleted when its task starts.
    if (backlog !== undefined)
      backlog.hasEnded = !exists && this.#overrides.limitsAt(limitKey).concurrency !== undefined;
    if (priority !== undefined) {
      if (priority > this.#lowestPriority) this.#lowestPriority = priority;
      this.#countAdmission(limitKey);
    }
    // A check may have seen a new slot before its event arrived, and so have skipped the preemption.
    this.#scheduler.notify(limitKey);
  }

  get isTakingOver(): boolean {
    return this.#scheduler.isTakingOver;
  }

  /** Checks every key without waiting for other workers, for a while. */
  takeOver(): void {
    this.#scheduler.takeOver();
  }

  isPaused(limitKey: ByteString): boolean {
    return this.#overrides.limitsAt(limitKey).pausedUntil !== undefined;
  }

  /** Reads the first message of a key's backlog, and returns it if the key has capacity. */
  async nextAdmissible(limitKey: ByteString, ctx: OperationContext): Promise<KeyValue | undefined> {
    const { free, waiting } = await this.#read(limitKey, 1, ctx);
    return free > 0 ? waiting[0] : undefined;
  }

  /** Forgets the control keys, before they are read again. */
  reset(): void {
    this.suspend();
    this.#tickets?.clear();
  }

  /** Admits nothing until markers are reported again. */
  suspend(): void {
    this.#scheduler.backlogs.clear();
    this.#usage.clear();
  }

  close(): void {
    this.#scheduler.close();
  }

  #countAdmission(limitKey: ByteString): void {
    const backlog = this.#scheduler.backlogs.get(limitKey);
    if (backlog === undefined) return;
    backlog.admissions += 1;
    backlog.isOverdue = false;
  }

  #expected(limitKey: ByteString, { priority, hasEnded = false }: Backlog): number | null {
    const free = this.#usage.free(limitKey, this.#overrides.limitsAt(limitKey));
    if (free === 0) return hasEnded || this.#mayPreempt(limitKey, priority ?? 0) ? 0 : null;
    const wanted = priority === undefined ? undefined : this.#tickets?.wanted(limitKey, priority);
    return wanted === 0 ? null : Math.min(free, wanted ?? free, ADMIT_BATCH_SIZE);
  }

  #mayPreempt(limitKey: ByteString, priority: number): boolean {
    return priority < this.#lowestPriority && this.#usage.mayPreempt(limitKey, priority);
  }

  async #check(limitKey: ByteString, backlog: Backlog, ctx: OperationContext): Promise<CheckResult> {
    const { store } = this.#typeContext;
    const { arrivals } = backlog;
    backlog.hasEnded = false;
    // One message is for a slot that is freed meanwhile, and one shows whether the backlog continues.
    const limit = Math.min((this.#expected(limitKey, backlog) || 0) + 2, ADMIT_BATCH_SIZE);
    const state = await this.#read(limitKey, limit, ctx);
    const { waiting, hasMore } = state;
    const [next] = waiting;
    if (next === undefined) {
      if (state.markerRevision > 0) await ctx.race(store.txn(this.#deleteMarkerTxn(state), ctx.callOptions()));
      return NOTHING_TO_DO;
    }
    const { priority, hasYielded } = fieldsOf(decodeLenient(next.key, next.value, 0).envelope);
    if (backlog.arrivals === arrivals) backlog.priority = priority;
    if (state.limits.pausedUntil !== undefined) return NOTHING_TO_DO;
    if (state.free <= 0) {
      backlog.isUrgent = await this.#preempt(state, priority, ctx);
      return { hasAdmitted: false, isAgain: backlog.isUrgent };
    }
    const free = Math.min(state.free, limit, this.#ticketsWanted(state, priority));
    if (free === 0) return NOTHING_TO_DO;
    const isFairTurn = hasYielded && (hasMore || waiting.length > free) && store.random.uint32() % 2 === 0;
    const chosen = fittingPrefix(
      isFairTurn ? await this.#longestWaiting({ ...state, free }, next, ctx) : waiting.slice(0, free),
    );
    const isLast = chosen.length === waiting.length && !hasMore;
    const deleteMarker: RequestOp[] = isLast ? [{ type: "txn", request: this.#deleteMarkerTxn(state) }] : [];
    if (!(await this.#admit(state, chosen, deleteMarker, ctx))) return { hasAdmitted: false, isAgain: true };
    const following = waiting[chosen.length];
    // Tickets are counted by priority, so the next task may get one even if these have used theirs up.
    if (this.#tickets !== undefined && (following === undefined || priorityOf(following) !== priority))
      backlog.priority = undefined;
    // If the key is full now, the events of its new slots cause any check that is needed.
    const isAgain = !isLast && (chosen.length < state.free || chosen.some((message) => idOf(message) === ""));
    backlog.isUrgent = isAgain && chosen.length === limit;
    return { hasAdmitted: true, isAgain };
  }

  /** Tickets are counted by priority, so only the first tasks of the backlog that have `priority` can get one. */
  #ticketsWanted({ limitKey, waiting }: KeyState, priority: number): number {
    if (this.#tickets === undefined) return Number.POSITIVE_INFINITY;
    const end = waiting.findIndex((message) => priorityOf(message) !== priority);
    return Math.min(this.#tickets.wanted(limitKey, priority), end < 0 ? ADMIT_BATCH_SIZE : end);
  }

  async #read(limitKey: ByteString, limit: number, ctx: OperationContext): Promise<KeyState> {
    const { keys } = this.#typeContext;
    const [backlog, slotPrefix, windowKey] = [keys.keyed(limitKey), keys.slots(limitKey), keys.window(limitKey)];
    const snapshot = this.#overrides.snapshot(limitKey);
    const { rate } = snapshot.limits;
    const concurrency = maxSlots(snapshot.limits);
    const reads = {
      marker: getOp(keys.backlogMarker(limitKey)),
      waiting: getPrefixOp(backlog, { limit, maxCount: 0 }),
      slots: getPrefixOp(slotPrefix, { limit: MAX_SLOTS_READ, countOnly: rate === undefined, maxCount: concurrency }),
      counter: getOp(windowKey),
    };
    const { results, revision } = await this.#reads.read(reads, ctx, limit);
    const { marker, waiting, slots, counter } = results as Results<typeof reads>;
    const window = { key: windowKey, kv: counter.kvs[0] };
    const carriedOver = slots.kvs.flatMap(locate).filter(({ kv }) => !isReservedIn(window, kv)).length;
    const freeInWindow = rate === undefined ? Number.POSITIVE_INFINITY : rate.limit - countOf(window) - carriedOver;
    const free = Math.min(concurrency - slots.count, freeInWindow);
    return {
      ...snapshot,
      limitKey,
      revision,
      markerRevision: marker.kvs[0]?.modRevision ?? 0,
      waiting: waiting.kvs,
      hasMore: waiting.kvs.length === limit,
      free,
      window,
    };
  }

  /** Returns the messages with the priority of `first` that entered the backlog earliest. */
  async #longestWaiting({ free }: KeyState, first: KeyValue, ctx: OperationContext): Promise<readonly KeyValue[]> {
    const { store } = this.#typeContext;
    const count = Math.min(free, ADMIT_BATCH_SIZE);
    // Message IDs start with a hexadecimal digit.
    const rangeEnd = `${first.key.slice(0, -ORDERED_ID_LENGTH)}g`;
    const read = (options: Partial<RangeRequest>): ReturnType<Store["range"]> =>
      ctx.race(store.range(rangeRequest(first.key, { rangeEnd, maxCount: 0, ...options }), ctx.callOptions()));
    const { kvs, more } = await read({ keysOnly: true, limit: MAX_COMPARED });
    const [last] = more ? await readValues(store, kvs.slice(-1), ctx) : [];
    if (last !== undefined && fieldsOf(decodeLenient(last.key, last.value, 0).envelope).hasYielded) {
      // All of those may be returning tasks, so the store sorts the whole backlog.
      return (await read({ sortOrder: SortOrder.ascend, sortTarget: SortTarget.create, limit: count })).kvs;
    }
    return await readValues(store, kvs.toSorted((a, b) => a.createRevision - b.createRevision).slice(0, count), ctx);
  }

  /** Deletes the backlog marker unless a task has arrived since the read, because each arrival writes the marker. */
  #deleteMarkerTxn({ limitKey, markerRevision }: KeyState): TxnRequest {
    const marker = this.#typeContext.keys.backlogMarker(limitKey);
    return { compare: [comparison(marker, { modRevision: markerRevision })], success: [deleteOp(marker)], failure: [] };
  }

  async #admit(
    { limitKey, revision, window, limits, unchanged }: KeyState,
    chosen: readonly KeyValue[],
    extraOps: readonly RequestOp[],
    ctx: OperationContext,
  ): Promise<boolean> {
    const { keys } = this.#typeContext;
    const { concurrency, rate } = limits;
    const event = {
      type: "admit",
      getsTicket: this.#tickets !== undefined,
      takesSlot: (concurrency ?? rate) !== undefined,
      isRated: rate !== undefined,
    } as const;
    const admissions = chosen.flatMap((message) => {
      const { envelope } = decodeLenient(message.key, message.value, 0);
      const { partition, priority } = fieldsOf(envelope);
      const id = idOf(message);
      if (id === "" && event.takesSlot && envelope.c !== undefined) throw malformed(`the message at ${message.key}`);
      const location = locationOf({ partition, priority, messageId: messageIdOf(message.key) }, textOfPart(limitKey));
      // A message that names no task needs no slot, because the worker that claims it cannot read it either.
      const admission = id === "" ? { ...event, takesSlot: false } : event;
      return changeOf(this.#typeContext, taskAt(id, "limits", location, { message }), admission) ?? [];
    });
    const slots = keys.slots(limitKey);
    const noNewSlot = event.takesSlot ? [comparison(slots, { modRevision: revision + 1 }, "<", prefixEnd(slots))] : [];
    const conditions = { compare: [...noNewSlot, ...unchanged], success: extraOps, wakeKeys: [] };
    return await this.#windows.commit({ rate, window, change: chosen.length }, [...admissions, conditions], ctx);
  }

  /**
   * Returns one admitted but unclaimed task to the backlog if its priority is lower than `priority`. Otherwise it would
   * hold back the more urgent task for as long as it waits in the queue itself. Returns false if there is no such task.
   */
  async #preempt({ limitKey, window, limits }: KeyState, priority: number, ctx: OperationContext): Promise<boolean> {
    const { store, keys, layout } = this.#typeContext;
    if (!this.#mayPreempt(limitKey, priority)) return false;
    const prefix = keys.slots(limitKey);
    // The tasks that were admitted last are the most likely to be unclaimed.
    const newest = { sortOrder: SortOrder.descend, sortTarget: SortTarget.create, limit: MAX_SLOTS_READ };
    const request = rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), ...newest });
    const candidates = (await ctx.race(store.range(request, ctx.callOptions()))).kvs
      .flatMap(locate)
      .filter((slot) => slot.priority > priority)
      .sort((a, b) => b.priority - a.priority || (a.messageId < b.messageId ? 1 : -1))
      .slice(0, MAX_PREEMPTION_CANDIDATES)
      .map((slot) => ({
        ...slot,
        messageKey: layout.message(slot.partition, slot.priority, slot.messageId),
        claimKey: layout.claim(slot.partition, slot.messageId),
      }));
    if (candidates.length === 0) return false;
    const reads = candidates.flatMap(({ messageKey, claimKey }) => [messageKey, claimKey]);
    const found = await readKeys(
      store,
      reads.map((key) => getOp(key, { keysOnly: true })),
      ctx,
    );
    const slot = candidates.find(({ messageKey, claimKey }) => found.has(messageKey) && !found.has(claimKey));
    if (slot === undefined) return false;
    const [message] = (await ctx.race(store.range(rangeRequest(slot.messageKey), ctx.callOptions()))).kvs;
    if (message === undefined) return true;
    const { partition, messageId } = slot;
    const location = locationOf({ partition, priority: slot.priority, messageId }, textOfPart(limitKey));
    const task = taskAt(textOfPart(slot.kv.key.slice(prefix.length)), "queue", location, { message, slot: slot.kv });
    const change = changeOf(this.#typeContext, task, { type: "preempt" });
    const refund = { rate: limits.rate, window, change: isReservedIn(window, slot.kv) ? -1 : 0 };
    if (change !== null) await this.#windows.commit(refund, [change], ctx);
    return true;
  }
}

/** Returns "" if the message names no task. */
function idOf({ key, value }: KeyValue): string {
  const stored = decodeLenient(key, value, 0);
  return (stored.decodeError === null ? taskIdOf(stored) : undefined) ?? "";
}

function priorityOf({ key, value }: KeyValue): number {
  return decodeLenient(key, value, 0).envelope.p;
}

function locate(kv: KeyValue): readonly LocatedSlot[] {
  const location = decodeSlot(kv);
  return location === null ? [] : [{ ...location, kv }];
}
