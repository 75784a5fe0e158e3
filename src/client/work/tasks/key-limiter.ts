/**
 * Admits tasks to the queue as far as their per-key limits allow. Each worker has one limiter.
 *
 *     v/<key>/<msg> (backlog) ──(free = min(concurrency − slots, limit − window count))──▶ queue, and slot g/l/<key>/<id>
 *                                                                                                  │
 *     check again when a slot is freed, a window expires or a task arrives ◀──(the task finishes)──┘
 *
 * A slot belongs to the task, not to its worker, and is held through retries and crashes until the task finishes. There
 * are therefore never more running tasks than slots.
 *
 * Concurrent limiters cannot admit too many tasks, because the transaction checks that no slot was created and that the
 * window count has not changed since the read. Rate windows are leases, so they use the store's clock.
 */

import type { ByteString, Compare, KeyValue, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { malformed } from "../../kv/errors.ts";
import {
  comparison,
  deleteOp,
  getOp,
  isAbsent,
  prefixEnd,
  prefixRange,
  putOp,
  rangeAt,
  rangeRequest,
} from "../../kv/requests.ts";
import { decodeStored } from "../queue/envelope.ts";
import { messageIdOf } from "../queue/layout.ts";
import { isPermanentError } from "./errors.ts";
import type { KeyLimits } from "./options.ts";
import type { TaskTypeContext } from "./type-context.ts";

const ADMIT_BATCH_SIZE = 12;
const JITTER_MS = 15;
const PAUSE_POLL_MS = 1_000;

/** The state of one limit key, read at a single revision. */
interface KeyState {
  readonly isPaused: boolean;
  readonly revision: number;
  /** Modification revision of the backlog marker, or 0 if there is none. */
  readonly markerRevision: number;
  readonly waiting: readonly KeyValue[];
  readonly free: number;
  readonly window: KeyValue | undefined;
}

export class KeyLimiter {
  readonly #typeContext: TaskTypeContext;
  readonly #limits: KeyLimits;
  readonly #closing = new AbortController();
  /** The keys that are being checked. The value is true if the key needs another check. */
  readonly #checking = new Map<ByteString, boolean>();
  /** Resolves when the paused task type is resumed. Shared by all keys that wait for that. */
  #resumed: Promise<void> | null = null;

  constructor(typeContext: TaskTypeContext, limits: KeyLimits) {
    this.#typeContext = typeContext;
    this.#limits = limits;
  }

  /** Schedules a check of a key whose backlog, slots or rate window changed. */
  notify(part: ByteString): void {
    if (this.#closing.signal.aborted) return;
    const isChecking = this.#checking.has(part);
    this.#checking.set(part, true);
    if (!isChecking) void this.#check(part);
  }

  close(): void {
    this.#closing.abort();
  }

  async #check(part: ByteString): Promise<void> {
    const { store } = this.#typeContext;
    using ctx = new OperationContext(store.clock, { signal: this.#closing.signal });
    const backoff = new Backoff(store.random, 50, 5_000);
    try {
      while (!ctx.isDone && this.#checking.get(part) === true) {
        this.#checking.set(part, false);
        try {
          await ctx.sleep(store.random.uint32() % JITTER_MS);
          if (await this.#admit(part, ctx)) this.#checking.set(part, true);
          backoff.reset();
        } catch (error) {
          if (ctx.isDone || isPermanentError(error)) return;
          this.#checking.set(part, true);
          await ctx.sleep(backoff.next()).catch(() => undefined);
        }
      }
    } finally {
      this.#checking.delete(part);
    }
  }

  /** Admits one batch of the key's waiting tasks. Returns true if the key should be checked again immediately. */
  async #admit(part: ByteString, ctx: OperationContext): Promise<boolean> {
    const { store, keys } = this.#typeContext;
    const state = await this.#read(part, ctx);
    if (state.waiting.length === 0) {
      if (state.markerRevision === 0) return false;
      // The backlog is empty, so delete its marker. The next submission writes it again.
      const marker = keys.backlogMarker(part);
      const { key, rangeEnd } = prefixRange(keys.keyed(part));
      const compare = [comparison(marker, { modRevision: state.markerRevision }), isAbsent(key, rangeEnd)];
      await ctx.race(store.txn({ compare, success: [deleteOp(marker)], failure: [] }, ctx.callOptions()));
      return false;
    }
    // Tasks admitted during a pause would all start at its end, exceeding the rate.
    if (state.isPaused && this.#limits.rate !== undefined) {
      this.#resumed ??= this.#untilResumed(ctx).finally(() => {
        this.#resumed = null;
      });
      await this.#resumed;
      return true;
    }
    const chosen = state.waiting.slice(0, state.free);
    if (chosen.length === 0) return false;
    const { compare, success, lease } = await this.#buildAdmissionTxn(part, state, chosen, ctx);
    const { succeeded } = await ctx.race(store.txn({ compare, success, failure: [] }, ctx.callOptions()));
    // Revoke the unused lease. Errors are ignored, because it expires anyway.
    if (!succeeded && lease !== null) store.revokeLease(lease).catch(() => undefined);
    return !succeeded || chosen.length < state.waiting.length;
  }

  async #untilResumed(ctx: OperationContext): Promise<void> {
    const { store, layout } = this.#typeContext;
    do await ctx.sleep(PAUSE_POLL_MS);
    while ((await ctx.race(store.range(rangeRequest(layout.paused), ctx.callOptions()))).count > 0);
  }

  async #read(part: ByteString, ctx: OperationContext): Promise<KeyState> {
    const { store, keys } = this.#typeContext;
    const success = [
      getOp(keys.backlogMarker(part)),
      getPrefixOp(keys.keyed(part), { limit: ADMIT_BATCH_SIZE }),
      getPrefixOp(keys.slots(part), { countOnly: true }),
      getOp(keys.window(part)),
      getOp(this.#typeContext.layout.paused),
    ];
    const { responses, header } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
    const [marker, window] = [rangeAt(responses, 0).kvs[0], rangeAt(responses, 3).kvs[0]];
    const { concurrency = Number.POSITIVE_INFINITY, rate } = this.#limits;
    const inWindow = rate === undefined ? Number.POSITIVE_INFINITY : rate.limit - Number(window?.value ?? 0);
    return {
      isPaused: rangeAt(responses, 4).count > 0,
      revision: header.revision,
      markerRevision: marker?.modRevision ?? 0,
      waiting: rangeAt(responses, 1).kvs,
      free: Math.max(0, Math.min(concurrency - rangeAt(responses, 2).count, inWindow)),
      window,
    };
  }

  async #buildAdmissionTxn(
    part: ByteString,
    { revision, window }: KeyState,
    chosen: readonly KeyValue[],
    ctx: OperationContext,
  ): Promise<{ readonly compare: Compare[]; readonly success: RequestOp[]; readonly lease: LeaseId | null }> {
    const { store, keys, layout } = this.#typeContext;
    const { concurrency, rate } = this.#limits;
    const compare = chosen.map(({ key, modRevision }) => comparison(key, { modRevision }));
    const success: RequestOp[] = [];
    const partitions = new Set<number>();
    for (const { key, value } of chosen) {
      const { envelope } = decodeStored(key, value);
      partitions.add(envelope.l);
      success.push(deleteOp(key), putOp(layout.message(envelope.l, envelope.p, messageIdOf(key)), value));
      if (concurrency !== undefined) {
        // The task ID is read from a header, because the payload may be stored in chunks.
        const id = envelope.h?.[TASK_HEADER];
        if (id === undefined) throw malformed(`the message at ${key}`);
        success.push(putOp(keys.slot(part, id), ""));
      }
    }
    for (const partition of partitions) success.push(putOp(layout.wake(partition), ""));
    if (concurrency !== undefined) {
      const slots = keys.slots(part);
      compare.push(comparison(slots, { modRevision: revision + 1 }, "<", prefixEnd(slots)));
    }
    if (rate === undefined) return { compare, success, lease: null };
    const windowKey = keys.window(part);
    compare.push(comparison(windowKey, { modRevision: window?.modRevision ?? 0 }));
    const seconds = Math.ceil(rate.windowMs / 1_000);
    const granted = window === undefined ? (await ctx.race(store.grantLease(seconds, 0n, ctx.callOptions()))).id : null;
    success.push(putOp(windowKey, `${Number(window?.value ?? 0) + chosen.length}`, window?.lease ?? granted ?? 0n));
    return { compare, success, lease: granted };
  }
}

/** The message header that holds the task ID of a task with a limit key. */
export const TASK_HEADER = "task";

function getPrefixOp(
  prefix: ByteString,
  options: { readonly countOnly?: boolean; readonly limit?: number },
): RequestOp {
  const { key, rangeEnd } = prefixRange(prefix);
  return getOp(key, { rangeEnd, ...options });
}
