/**
 * Lets tasks of a key into the queue, as many as its limits allow: each worker has one, the transaction lets one of all.
 *
 *     v/<key>/<token>  waits ──(free: concurrency − slots, limit − those of this window)──▶ queue, and g/l/<key>/<id>
 *                                                                                                 │
 *     a slot is gone, a window is over, a message came: look again  ◀──────────(the task ends)────┘
 *
 * A slot is the task's, not its worker's: it stays through retries and deaths until the task has ended. So there are never
 * more at work than slots. Two gates cannot let in too many: the transaction compares that no slot was made, and the window
 * not counted, since they were read. Windows are leases: time is the store's.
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
import { tokenOf } from "../queue/layout.ts";
import { isLasting } from "./errors.ts";
import type { KeyLimits } from "./options.ts";
import type { TaskPlace } from "./type-context.ts";

const AT_ONCE = 12;
const JITTER_MS = 15;
const PAUSE_POLL_MS = 1_000;

/** What was read of a key. */
interface Look {
  readonly isPaused: boolean;
  readonly revision: number;
  readonly mark: number;
  readonly waiting: readonly KeyValue[];
  readonly free: number;
  readonly window: KeyValue | undefined;
}

export class Gate {
  readonly #place: TaskPlace;
  readonly #limits: KeyLimits;
  readonly #closing = new AbortController();
  /** Keys that are looked into; true: something has happened since. */
  readonly #looking = new Map<ByteString, boolean>();
  /** Shared by all keys that wait for the type to be resumed. */
  #resumed: Promise<void> | null = null;

  constructor(place: TaskPlace, limits: KeyLimits) {
    this.#place = place;
    this.#limits = limits;
  }

  /** Something happened to the tasks of a key. */
  told(part: ByteString): void {
    if (this.#closing.signal.aborted) return;
    const isLooking = this.#looking.has(part);
    this.#looking.set(part, true);
    if (!isLooking) void this.#look(part);
  }

  close(): void {
    this.#closing.abort();
  }

  async #look(part: ByteString): Promise<void> {
    const { store } = this.#place;
    using ctx = new OperationContext(store.clock, { signal: this.#closing.signal });
    const backoff = new Backoff(store.random, 50, 5_000);
    try {
      while (!ctx.isDone && this.#looking.get(part) === true) {
        this.#looking.set(part, false);
        try {
          await ctx.sleep(store.random.uint32() % JITTER_MS);
          if (await this.#letIn(part, ctx)) this.#looking.set(part, true);
          backoff.reset();
        } catch (error) {
          if (ctx.isDone || isLasting(error)) return;
          this.#looking.set(part, true);
          await ctx.sleep(backoff.next()).catch(() => undefined);
        }
      }
    } finally {
      this.#looking.delete(part);
    }
  }

  /** Returns whether it is worth another look at once. */
  async #letIn(part: ByteString, ctx: OperationContext): Promise<boolean> {
    const { store, keys } = this.#place;
    const look = await this.#read(part, ctx);
    if (look.waiting.length === 0) {
      if (look.mark === 0) return false;
      // Whoever comes puts the mark again.
      const mark = keys.keyMark(part);
      const { key, rangeEnd } = prefixRange(keys.keyed(part));
      const compare = [comparison(mark, { modRevision: look.mark }), isAbsent(key, rangeEnd)];
      await ctx.race(store.txn({ compare, success: [deleteOp(mark)], failure: [] }, ctx.callOptions()));
      return false;
    }
    // Tasks admitted during a pause would all start at its end, exceeding the rate.
    if (look.isPaused && this.#limits.rate !== undefined) {
      this.#resumed ??= this.#untilResumed(ctx).finally(() => {
        this.#resumed = null;
      });
      await this.#resumed;
      return true;
    }
    const chosen = look.waiting.slice(0, look.free);
    if (chosen.length === 0) return false;
    const { compare, success, lease } = await this.#entrance(part, look, chosen, ctx);
    const { succeeded } = await ctx.race(store.txn({ compare, success, failure: [] }, ctx.callOptions()));
    // A lease on which nothing hangs would end by itself.
    if (!succeeded && lease !== null) store.revokeLease(lease).catch(() => undefined);
    return !succeeded || chosen.length < look.waiting.length;
  }

  async #untilResumed(ctx: OperationContext): Promise<void> {
    const { store, layout } = this.#place;
    do await ctx.sleep(PAUSE_POLL_MS);
    while ((await ctx.race(store.range(rangeRequest(layout.paused), ctx.callOptions()))).count > 0);
  }

  async #read(part: ByteString, ctx: OperationContext): Promise<Look> {
    const { store, keys } = this.#place;
    const success = [
      getOp(keys.keyMark(part)),
      under(keys.keyed(part), { limit: AT_ONCE }),
      under(keys.slots(part), { countOnly: true }),
      getOp(keys.window(part)),
      getOp(this.#place.layout.paused),
    ];
    const { responses, header } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
    const [mark, window] = [rangeAt(responses, 0).kvs[0], rangeAt(responses, 3).kvs[0]];
    const { concurrency = Number.POSITIVE_INFINITY, rate } = this.#limits;
    const inWindow = rate === undefined ? Number.POSITIVE_INFINITY : rate.limit - Number(window?.value ?? 0);
    return {
      isPaused: rangeAt(responses, 4).count > 0,
      revision: header.revision,
      mark: mark?.modRevision ?? 0,
      waiting: rangeAt(responses, 1).kvs,
      free: Math.max(0, Math.min(concurrency - rangeAt(responses, 2).count, inWindow)),
      window,
    };
  }

  async #entrance(
    part: ByteString,
    { revision, window }: Look,
    chosen: readonly KeyValue[],
    ctx: OperationContext,
  ): Promise<{ readonly compare: Compare[]; readonly success: RequestOp[]; readonly lease: LeaseId | null }> {
    const { store, keys, layout } = this.#place;
    const { concurrency, rate } = this.#limits;
    const compare = chosen.map(({ key, modRevision }) => comparison(key, { modRevision }));
    const success: RequestOp[] = [];
    const lanes = new Set<number>();
    for (const { key, value } of chosen) {
      const { envelope } = decodeStored(key, value);
      lanes.add(envelope.l);
      success.push(deleteOp(key), putOp(layout.message(envelope.l, envelope.p, tokenOf(key)), value));
      if (concurrency !== undefined) {
        // Not in the payload, which may be in chunks.
        const id = envelope.h?.[TASK_HEADER];
        if (id === undefined) throw malformed(`the message at ${key}`);
        success.push(putOp(keys.slot(part, id), ""));
      }
    }
    for (const lane of lanes) success.push(putOp(layout.wake(lane), ""));
    if (concurrency !== undefined) {
      const slots = keys.slots(part);
      compare.push(comparison(slots, { modRevision: revision + 1 }, "<", prefixEnd(slots)));
    }
    if (rate === undefined) return { compare, success, lease: null };
    const at = keys.window(part);
    compare.push(comparison(at, { modRevision: window?.modRevision ?? 0 }));
    const seconds = Math.ceil(rate.windowMs / 1_000);
    const granted = window === undefined ? (await ctx.race(store.grantLease(seconds, 0n, ctx.callOptions()))).id : null;
    success.push(putOp(at, `${Number(window?.value ?? 0) + chosen.length}`, window?.lease ?? granted ?? 0n));
    return { compare, success, lease: granted };
  }
}

/** The header that names the task of a message which waits for limits. */
export const TASK_HEADER = "task";

function under(prefix: ByteString, options: { readonly countOnly?: boolean; readonly limit?: number }): RequestOp {
  const { key, rangeEnd } = prefixRange(prefix);
  return getOp(key, { rangeEnd, ...options });
}
