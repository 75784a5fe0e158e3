/**
 * Releases tasks that wait for others, as soon as these have ended. Each worker has one. They take turns: one is the first for
 * a task, and the others come to it, one after the other, only if it is blocked for long. That saves work; the transaction lets
 * one of all.
 */

import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { comparison, deleteOp, prefixEnd, putOp, rangeRequest } from "../../kv/requests.ts";
import { decodeStored } from "../queue/envelope.ts";
import { type Blocked, decodeBlocked, joined } from "./dependencies.ts";
import { isLasting } from "./errors.ts";
import { finishWrites, readOpenHistory } from "./history.ts";
import { encodeJson, limitPart } from "./record.ts";
import type { TaskPlace } from "./type-context.ts";

/** So often a worker that is not the first looks whether it has become that; ms. */
const REVIEW_MS = 1_000;
/** After so many reviews one more worker waits for what a task waits for, should those before it be dead. */
const REVIEWS = 5;
/** A worker has so long for itself, until the next one comes to a task that could be released; ms. */
const TURN_MS = 100;
/** However many workers there are, one that lives comes soon. */
const MOST_TURNS = 10;
/** Made once: most tasks are released by others. */
const GONE = new QuorateError("ABORTED", GrpcStatus.cancelled, "the task is no longer waiting for dependencies");

export class Joiner {
  readonly #place: TaskPlace;
  readonly #turnOf: (id: string) => number;
  readonly #onFailed: (id: string, reason: string) => void;
  readonly #waiting = new Map<string, AbortController>();

  /** @param turnOf how many other workers come before this one for a task */
  constructor(place: TaskPlace, turnOf: (id: string) => number, onFailed: (id: string, reason: string) => void) {
    this.#onFailed = onFailed;
    this.#place = place;
    this.#turnOf = turnOf;
  }

  /** A task waits for others. */
  blocked(id: string, kv: KeyValue): void {
    // After a compaction, the watch can report a retried task without the deletion that preceded it.
    this.gone(id);
    const waiting = new AbortController();
    this.#waiting.set(id, waiting);
    void this.#join(id, kv, waiting.signal).finally(() => {
      if (this.#waiting.get(id) === waiting) this.#waiting.delete(id);
    });
  }

  /** It was released, or has ended. */
  gone(id: string): void {
    this.#waiting.get(id)?.abort(GONE);
    this.#waiting.delete(id);
  }

  close(): void {
    for (const id of this.#waiting.keys()) this.gone(id);
  }

  async #join(id: string, kv: KeyValue, signal: AbortSignal): Promise<void> {
    const { store, endingsOf } = this.#place;
    using ctx = new OperationContext(store.clock, { signal });
    const backoff = new Backoff(store.random, 50, 5_000);
    for (let reviews = 0; reviews < REVIEWS * this.#turn(id) && !ctx.isDone; reviews++) {
      await ctx.sleep(REVIEW_MS).catch(() => undefined);
    }
    while (!ctx.isDone) {
      try {
        const blocked = decodeBlocked(kv.key, kv.value);
        const why = await joined(store, blocked, endingsOf, ctx);
        const turn = this.#turn(id);
        if (turn > 0) await ctx.sleep(turn * TURN_MS);
        await this.#end(id, kv, blocked, why, ctx);
        return;
      } catch (error) {
        if (ctx.isDone) return;
        if (hasCode(error, "LEASE_NOT_FOUND")) this.#place.kept.retire();
        if (isLasting(error)) return;
        await ctx.sleep(backoff.next()).catch(() => undefined);
      }
    }
  }

  /** Workers come and go: asked each time. */
  #turn(id: string): number {
    return Math.min(this.#turnOf(id), MOST_TURNS);
  }

  /** To do it twice does no harm: the second time it is blocked no more. */
  async #end(id: string, kv: KeyValue, blocked: Blocked, why: string | null, ctx: OperationContext): Promise<void> {
    const { store, keys, kept, layout } = this.#place;
    const at = keys.blockedMessage(id);
    const message = (await ctx.race(store.range(rangeRequest(at), ctx.callOptions()))).kvs[0];
    if (message === undefined) return;
    const isAsSeen = comparison(kv.key, { modRevision: kv.modRevision });
    const ops: RequestOp[] = [deleteOp(kv.key), deleteOp(at)];
    if (why === null) {
      ops.push(putOp(keys.after(id), encodeJson(blocked.after)), ...this.#released(blocked, message.value));
    } else {
      const record = { state: "failed", reason: why, attempts: 0 } as const;
      const chunks = layout.chunks(blocked.token);
      const { c: count = 0 } = decodeStored(at, message.value).envelope;
      if (count > 0) ops.push(deleteOp(chunks, prefixEnd(chunks)));
      const open = await readOpenHistory(this.#place, id, blocked, ctx);
      const history = { ...open, blocked: true, finishedAt: store.clock.wallClock() } as const;
      const writes = finishWrites(keys, { id, token: blocked.token }, record, history, await kept.lease(ctx));
      for (const chunk of writes.chunks) {
        await ctx.race(store.txn({ compare: [isAsSeen], success: [chunk], failure: [] }, ctx.callOptions()));
      }
      ops.push(deleteOp(keys.cancellation(id)), ...writes.commit);
    }
    ctx.throwIfDone();
    // Not bound to `ctx`: this write's own watch event ends the wait, and can arrive before the response.
    const { succeeded } = await store.txn({ compare: [isAsSeen], success: ops, failure: [] });
    if (succeeded && why !== null) this.#onFailed(id, why);
  }

  /** Into its queue, or to those that wait for the limits of its key. */
  #released({ lane, priority, token, key }: Blocked, value: ByteString): readonly RequestOp[] {
    const { keys, layout } = this.#place;
    if (key === undefined) return [putOp(layout.message(lane, priority, token), value), putOp(layout.wake(lane), "")];
    const part = limitPart(key);
    return [putOp(`${keys.keyed(part)}${token}`, value), putOp(keys.keyMark(part), "")];
  }
}
