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
import { awaitDependencies, type Blocked, decodeBlocked } from "./dependencies.ts";
import { isPermanentError } from "./errors.ts";
import { finishWrites, readOpenHistory } from "./history.ts";
import { encodeJson, encodeLimitKey } from "./record.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** So often a worker that is not the first looks whether it has become that; ms. */
const RANK_CHECK_MS = 1_000;
/** After so many reviews one more worker waits for what a task waits for, should those before it be dead. */
const CHECKS_PER_RANK = 5;
/** A worker has so long for itself, until the next one comes to a task that could be released; ms. */
const DELAY_PER_RANK_MS = 100;
/** However many workers there are, one that lives comes soon. */
const MAX_RANK = 10;
/** Made once: most tasks are released by others. */
const NO_LONGER_BLOCKED = new QuorateError(
  "ABORTED",
  GrpcStatus.cancelled,
  "the task is no longer waiting for dependencies",
);

export class DependencyResolver {
  readonly #typeContext: TaskTypeContext;
  readonly #rankOf: (id: string) => number;
  readonly #onFailed: (id: string, reason: string) => void;
  readonly #waiting = new Map<string, AbortController>();

  /** @param turnOf how many other workers come before this one for a task */
  constructor(
    typeContext: TaskTypeContext,
    rankOf: (id: string) => number,
    onFailed: (id: string, reason: string) => void,
  ) {
    this.#onFailed = onFailed;
    this.#typeContext = typeContext;
    this.#rankOf = rankOf;
  }

  /** A task waits for others. */
  onBlocked(id: string, kv: KeyValue): void {
    // After a compaction, the watch can report a retried task without the deletion that preceded it.
    this.onUnblocked(id);
    const waiting = new AbortController();
    this.#waiting.set(id, waiting);
    void this.#monitor(id, kv, waiting.signal).finally(() => {
      if (this.#waiting.get(id) === waiting) this.#waiting.delete(id);
    });
  }

  /** It was released, or has ended. */
  onUnblocked(id: string): void {
    this.#waiting.get(id)?.abort(NO_LONGER_BLOCKED);
    this.#waiting.delete(id);
  }

  close(): void {
    for (const id of this.#waiting.keys()) this.onUnblocked(id);
  }

  async #monitor(id: string, kv: KeyValue, signal: AbortSignal): Promise<void> {
    const { store, completionWatcherFor } = this.#typeContext;
    using ctx = new OperationContext(store.clock, { signal });
    const backoff = new Backoff(store.random, 50, 5_000);
    for (let checks = 0; checks < CHECKS_PER_RANK * this.#rank(id) && !ctx.isDone; checks++) {
      await ctx.sleep(RANK_CHECK_MS).catch(() => undefined);
    }
    while (!ctx.isDone) {
      try {
        const blocked = decodeBlocked(kv.key, kv.value);
        const failure = await awaitDependencies(store, blocked, completionWatcherFor, ctx);
        const rank = this.#rank(id);
        if (rank > 0) await ctx.sleep(rank * DELAY_PER_RANK_MS);
        await this.#unblock(id, kv, blocked, failure, ctx);
        return;
      } catch (error) {
        if (ctx.isDone) return;
        if (hasCode(error, "LEASE_NOT_FOUND")) this.#typeContext.resultLeases.retire();
        if (isPermanentError(error)) return;
        await ctx.sleep(backoff.next()).catch(() => undefined);
      }
    }
  }

  /** Workers come and go: asked each time. */
  #rank(id: string): number {
    return Math.min(this.#rankOf(id), MAX_RANK);
  }

  /** To do it twice does no harm: the second time it is blocked no more. */
  async #unblock(
    id: string,
    kv: KeyValue,
    blocked: Blocked,
    failure: string | null,
    ctx: OperationContext,
  ): Promise<void> {
    const { store, keys, resultLeases, layout } = this.#typeContext;
    const messageKey = keys.blockedMessage(id);
    const message = (await ctx.race(store.range(rangeRequest(messageKey), ctx.callOptions()))).kvs[0];
    if (message === undefined) return;
    const unchanged = comparison(kv.key, { modRevision: kv.modRevision });
    const ops: RequestOp[] = [deleteOp(kv.key), deleteOp(messageKey)];
    if (failure === null) {
      ops.push(putOp(keys.after(id), encodeJson(blocked.after)), ...this.#releaseOps(blocked, message.value));
    } else {
      const record = { state: "failed", reason: failure, attempts: 0 } as const;
      const chunks = layout.chunks(blocked.token);
      const { c: count = 0 } = decodeStored(messageKey, message.value).envelope;
      if (count > 0) ops.push(deleteOp(chunks, prefixEnd(chunks)));
      const open = await readOpenHistory(this.#typeContext, id, blocked, ctx);
      const history = { ...open, blocked: true, finishedAt: store.clock.wallClock() } as const;
      const writes = finishWrites(keys, { id, token: blocked.token }, record, history, await resultLeases.lease(ctx));
      for (const chunk of writes.chunks) {
        await ctx.race(store.txn({ compare: [unchanged], success: [chunk], failure: [] }, ctx.callOptions()));
      }
      ops.push(deleteOp(keys.cancellation(id)), ...writes.commit);
    }
    ctx.throwIfDone();
    // Not bound to `ctx`: this write's own watch event ends the wait, and can arrive before the response.
    const { succeeded } = await store.txn({ compare: [unchanged], success: ops, failure: [] });
    if (succeeded && failure !== null) this.#onFailed(id, failure);
  }

  /** Into its queue, or to those that wait for the limits of its key. */
  #releaseOps({ lane, priority, token, key }: Blocked, value: ByteString): readonly RequestOp[] {
    const { keys, layout } = this.#typeContext;
    if (key === undefined) return [putOp(layout.message(lane, priority, token), value), putOp(layout.wake(lane), "")];
    const part = encodeLimitKey(key);
    return [putOp(`${keys.keyed(part)}${token}`, value), putOp(keys.backlogMarker(part), "")];
  }
}
