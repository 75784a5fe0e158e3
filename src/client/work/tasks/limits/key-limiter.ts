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
 * Concurrent limiters cannot admit too many tasks, because the transaction checks that no slot was written and that the
 * window count has not changed since the read.
 */

import {
  type ByteString,
  type KeyValue,
  type RequestOp,
  SortOrder,
  SortTarget,
  type TxnRequest,
} from "../../../../shared/wire/kv.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { malformed } from "../../../kv/errors.ts";
import {
  comparison,
  deleteOp,
  getOp,
  isAbsent,
  prefixEnd,
  putOp,
  rangeAt,
  rangeRequest,
} from "../../../kv/requests.ts";
import { decodeStored } from "../../queue/envelope.ts";
import { messageIdOf } from "../../queue/layout.ts";
import type { MessageLocation } from "../../queue/sender.ts";
import { fittingPrefix } from "../state/record.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { KeyLimits } from "../store/options.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { commitCounted, countOf, isReservedIn, type RateWindow, withRateMark } from "./rate-window.ts";

/** The message header that holds the task ID of a task with a limit key. */
export const TASK_HEADER = "task";

const ADMIT_BATCH_SIZE = 12;
const JITTER_MS = 15;
/** The most slots that a check reads. Without a concurrency limit, it is also the most that a key can have. */
const MAX_SLOTS_READ = 256;
/** Each candidate takes two reads, and etcd allows 128 operations in a transaction. */
const MAX_PREEMPTION_CANDIDATES = 60;

/** A slot that locates its task's message. A rate-limited start clears the location. */
interface LocatedSlot extends MessageLocation {
  readonly kv: KeyValue;
}

/** The state of one limit key, read at a single revision. */
interface KeyState {
  readonly limitKey: ByteString;
  readonly revision: number;
  /** Modification revision of the backlog marker, or 0 if there is none. */
  readonly markerRevision: number;
  readonly waiting: readonly KeyValue[];
  readonly free: number;
  readonly window: RateWindow;
}

export class KeyLimiter {
  readonly #typeContext: TaskTypeContext;
  readonly #limits: KeyLimits;
  readonly #loop: CheckLoop;
  /** The keys that have a backlog marker. The value is true while this worker is admitting batch after batch. */
  readonly #backlogs = new Map<ByteString, boolean>();
  /** The lowest priority of any slot so far. A task with this priority or a lower one has nothing to preempt. */
  #lowestPriority = 0;

  constructor(typeContext: TaskTypeContext, limits: KeyLimits) {
    this.#typeContext = typeContext;
    this.#limits = limits;
    this.#loop = new CheckLoop(typeContext, "admit tasks that have a key", (key, ctx) => this.#check(key, ctx));
  }

  /** Called when a key's backlog marker is written or deleted. */
  onMarker(limitKey: ByteString, exists: boolean): void {
    if (!exists) return void this.#backlogs.delete(limitKey);
    if (!this.#backlogs.has(limitKey)) this.#backlogs.set(limitKey, false);
    this.#loop.notify(limitKey);
  }

  /** Called when a key's slot or rate window is deleted. */
  onFreed(limitKey: ByteString): void {
    if (this.#backlogs.has(limitKey)) this.#loop.notify(limitKey);
  }

  /** Called when a slot is written. */
  onSlot(kv: KeyValue): void {
    const [slot] = decodeSlot(kv);
    if (slot === undefined || !(slot.priority > this.#lowestPriority)) return;
    this.#lowestPriority = slot.priority;
    // A check may have seen this slot before its event arrived, and so have skipped the preemption.
    for (const limitKey of this.#backlogs.keys()) this.#loop.notify(limitKey);
  }

  /** Forgets the markers, before they are read again. */
  reset(): void {
    this.#backlogs.clear();
  }

  close(): void {
    this.#loop.close();
  }

  async #check(limitKey: ByteString, ctx: OperationContext): Promise<boolean> {
    const { store } = this.#typeContext;
    // The jitter lets one worker go first. The others often find that it has emptied the backlog.
    if (this.#backlogs.get(limitKey) === true) this.#backlogs.set(limitKey, false);
    else await ctx.sleep(store.random.uint32() % JITTER_MS);
    if (!this.#backlogs.has(limitKey)) return false;
    const state = await this.#read(limitKey, ctx);
    const [next] = state.waiting;
    if (next === undefined) {
      if (state.markerRevision > 0) await ctx.race(store.txn(this.#deleteMarkerTxn(state), ctx.callOptions()));
      return false;
    }
    if (state.free <= 0) return await this.#preempt(state, decodeStored(next.key, next.value).envelope.p, ctx);
    const chosen = fittingPrefix(state.waiting.slice(0, state.free));
    const isLast = chosen.length === state.waiting.length && chosen.length < ADMIT_BATCH_SIZE;
    const deleteMarker: RequestOp[] = isLast ? [{ type: "txn", request: this.#deleteMarkerTxn(state) }] : [];
    if (!(await this.#admit(state, chosen, deleteMarker, ctx))) return true;
    if (chosen.length === ADMIT_BATCH_SIZE && this.#backlogs.has(limitKey)) this.#backlogs.set(limitKey, true);
    return !isLast;
  }

  async #read(limitKey: ByteString, ctx: OperationContext): Promise<KeyState> {
    const { store, keys } = this.#typeContext;
    const [backlog, slotPrefix, windowKey] = [keys.keyed(limitKey), keys.slots(limitKey), keys.window(limitKey)];
    const { rate, concurrency = rate === undefined ? Number.POSITIVE_INFINITY : MAX_SLOTS_READ } = this.#limits;
    const success = [
      getOp(keys.backlogMarker(limitKey)),
      getOp(backlog, { rangeEnd: prefixEnd(backlog), limit: ADMIT_BATCH_SIZE, maxCount: 0 }),
      getOp(slotPrefix, {
        rangeEnd: prefixEnd(slotPrefix),
        limit: MAX_SLOTS_READ,
        countOnly: rate === undefined,
        maxCount: concurrency,
      }),
      getOp(windowKey),
    ];
    const { responses, header } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
    const window = { key: windowKey, kv: rangeAt(responses, 3).kvs[0] };
    const slots = rangeAt(responses, 2).kvs.flatMap(decodeSlot);
    const carriedOver = slots.filter(({ kv }) => !isReservedIn(window, kv)).length;
    const freeInWindow = rate === undefined ? Number.POSITIVE_INFINITY : rate.limit - countOf(window) - carriedOver;
    return {
      limitKey,
      revision: header.revision,
      markerRevision: rangeAt(responses, 0).kvs[0]?.modRevision ?? 0,
      waiting: rangeAt(responses, 1).kvs,
      free: Math.min(concurrency - rangeAt(responses, 2).count, freeInWindow),
      window,
    };
  }

  /** Deletes the backlog marker unless a task has arrived since the read, because each arrival writes the marker. */
  #deleteMarkerTxn({ limitKey, markerRevision }: KeyState): TxnRequest {
    const marker = this.#typeContext.keys.backlogMarker(limitKey);
    return { compare: [comparison(marker, { modRevision: markerRevision })], success: [deleteOp(marker)], failure: [] };
  }

  async #admit(
    { limitKey, revision, window }: KeyState,
    chosen: readonly KeyValue[],
    extraOps: readonly RequestOp[],
    ctx: OperationContext,
  ): Promise<boolean> {
    const { store, keys, layout } = this.#typeContext;
    const { concurrency, rate } = this.#limits;
    const needsSlots = concurrency !== undefined || rate !== undefined;
    const compare = chosen.map(({ key, modRevision }) => comparison(key, { modRevision }));
    const success = [...extraOps];
    // A hidden partition shares the key of its visible one, and a transaction may put a key only once.
    const wakeKeys = new Set<ByteString>();
    for (const { key, value } of chosen) {
      const { l: lane, p: priority, h: headers } = decodeStored(key, value).envelope;
      const message = rate === undefined ? value : withRateMark(key, value, true);
      const token = messageIdOf(key);
      wakeKeys.add(layout.wake(lane));
      success.push(deleteOp(key), putOp(layout.message(lane, priority, token), message));
      if (!needsSlots) continue;
      // The task ID is read from a header, because the payload may be stored in chunks.
      const id = headers?.[TASK_HEADER];
      if (id === undefined) throw malformed(`the message at ${key}`);
      success.push(putOp(keys.slot(limitKey, id), `${lane}/${priority}/${token}`));
    }
    for (const wakeKey of wakeKeys) success.push(putOp(wakeKey, ""));
    if (needsSlots) {
      const slots = keys.slots(limitKey);
      compare.push(comparison(slots, { modRevision: revision + 1 }, "<", prefixEnd(slots)));
    }
    return await commitCounted(store, { rate, window, change: chosen.length }, { compare, success }, ctx);
  }

  /**
   * Returns one admitted but unclaimed task to the backlog if its priority is lower than `priority`. Otherwise it would
   * hold back the more urgent task for as long as it waits in the queue itself. Returns false if there is no such task.
   */
  async #preempt({ limitKey, window }: KeyState, priority: number, ctx: OperationContext): Promise<boolean> {
    const { store, keys, layout } = this.#typeContext;
    if (priority >= this.#lowestPriority) return false;
    const prefix = keys.slots(limitKey);
    // The tasks that were admitted last are the most likely to be unclaimed.
    const newest = { sortOrder: SortOrder.descend, sortTarget: SortTarget.create, limit: MAX_SLOTS_READ };
    const request = rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), ...newest });
    const candidates = (await ctx.race(store.range(request, ctx.callOptions()))).kvs
      .flatMap(decodeSlot)
      .filter((slot) => slot.priority > priority)
      .sort((a, b) => b.priority - a.priority || (a.token < b.token ? 1 : -1))
      .slice(0, MAX_PREEMPTION_CANDIDATES)
      .map((slot) => ({
        ...slot,
        messageKey: layout.message(slot.lane, slot.priority, slot.token),
        claimKey: layout.claim(slot.lane, slot.token),
      }));
    if (candidates.length === 0) return false;
    const reads = candidates.flatMap(({ messageKey, claimKey }) =>
      [messageKey, claimKey].map((key) => getOp(key, { countOnly: true })),
    );
    const { responses } = await ctx.race(store.txn({ compare: [], success: reads, failure: [] }, ctx.callOptions()));
    const slot = candidates.find((_, at) => rangeAt(responses, 2 * at).count > rangeAt(responses, 2 * at + 1).count);
    if (slot === undefined) return false;
    const [message] = (await ctx.race(store.range(rangeRequest(slot.messageKey), ctx.callOptions()))).kvs;
    if (message === undefined) return true;
    const unchanged = [message, slot.kv].map(({ key, modRevision }) => comparison(key, { modRevision }));
    const success = [
      deleteOp(message.key),
      deleteOp(slot.kv.key),
      putOp(keys.keyedMessage(limitKey, slot.priority, slot.token), message.value),
      putOp(keys.backlogMarker(limitKey), ""),
    ];
    const refund = { rate: this.#limits.rate, window, change: isReservedIn(window, slot.kv) ? -1 : 0 };
    await commitCounted(store, refund, { compare: [...unchanged, isAbsent(slot.claimKey)], success }, ctx);
    return true;
  }
}

function decodeSlot(kv: KeyValue): readonly LocatedSlot[] {
  const [lane, priority, token] = kv.value.split("/");
  return token === undefined ? [] : [{ kv, lane: Number(lane), priority: Number(priority), token }];
}
