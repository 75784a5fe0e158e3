/**
 * Releases blocked tasks when their dependencies have finished. Each worker has one resolver.
 *
 * To avoid duplicate work, the workers are ranked for each task. The first starts monitoring it immediately, and the
 * others join one at a time if it stays blocked. Correctness does not depend on the ranking, because only one worker's
 * transaction can succeed.
 */

import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { comparison, deleteOp, prefixEnd, putOp, rangeRequest } from "../../kv/requests.ts";
import { decodeStored } from "../queue/envelope.ts";
import { awaitDependencies, type Blocked, decodeBlocked } from "./dependencies.ts";
import { isPermanentError } from "./errors.ts";
import { finishWrites, readOpenHistory } from "./history.ts";
import { releaseOps } from "./location.ts";
import { encodeJson } from "./record.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Interval at which a standby worker rechecks its rank for a task. */
const RANK_CHECK_MS = 1_000;
/**
 * After this many rank checks, one more worker starts monitoring the task, in case the workers ranked before it have
 * died.
 */
const CHECKS_PER_RANK = 5;
/** Delay per rank before a worker releases a task, which lets the workers ranked before it go first. */
const DELAY_PER_RANK_MS = 100;
/** Caps the rank, so that the delays stay bounded however many workers there are. */
const MAX_RANK = 10;
/** Shared abort reason. It is allocated once because it is used often: most tasks are released by another worker. */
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

  /** @param rankOf returns how many other workers rank before this one for a task */
  constructor(
    typeContext: TaskTypeContext,
    rankOf: (id: string) => number,
    onFailed: (id: string, reason: string) => void,
  ) {
    this.#onFailed = onFailed;
    this.#typeContext = typeContext;
    this.#rankOf = rankOf;
  }

  /** Starts monitoring a task that is waiting for its dependencies. */
  onBlocked(id: string, kv: KeyValue): void {
    // Stop any earlier monitor of this task. After a compaction, the watch can report a retried task without the
    // deletion that preceded it.
    this.onUnblocked(id);
    const waiting = new AbortController();
    this.#waiting.set(id, waiting);
    void this.#monitor(id, kv, waiting.signal).finally(() => {
      if (this.#waiting.get(id) === waiting) this.#waiting.delete(id);
    });
  }

  /** Stops monitoring a task that was released or has finished. */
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

  /** Returns this worker's rank for a task. It is not cached, because workers join and leave. */
  #rank(id: string): number {
    return Math.min(this.#rankOf(id), MAX_RANK);
  }

  /**
   * Releases the task, or fails it if `failure` is not null. Idempotent: it has no effect once the task is no longer
   * blocked.
   */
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
      ops.push(
        putOp(keys.after(id), encodeJson(blocked.after)),
        ...releaseOps(this.#typeContext, blocked, message.value),
      );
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
    // This write is not bound to `ctx`, because its own watch event aborts `ctx` and can arrive before the response.
    const { succeeded } = await store.txn({ compare: [unchanged], success: ops, failure: [] });
    if (succeeded && failure !== null) this.#onFailed(id, failure);
  }
}
