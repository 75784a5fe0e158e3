/**
 * Lets a client's rate limiters share requests when many are in flight, as with a limiter for each user. Each limiter
 * keeps its own conditions, in a nested transaction. Reads share only with reads, which the store may repeat.
 *
 * A count that opens a window must not be sent here. Its lease is revoked if it fails, so it needs its own outcome.
 */

import type { Scheduled } from "../../../environment.ts";
import { currentTrace } from "../../../shared/tracing/context.ts";
import type { InTrace } from "../../../shared/tracing/in-trace.ts";
import type { ByteString, ResponseOp, TxnRequest, TxnResult } from "../../../shared/wire/kv.ts";
import type { Reply, Store } from "../../connection/store.ts";
import { BatchCaller, CALLER, type Caller, WithdrawnError, type WriteOptions } from "../../context/caller.ts";
import { outcomeUnknown } from "../../context/errors.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { putOp } from "../../kv/requests.ts";
import { isRefusal } from "../../session/errors.ts";
import { SharedState } from "../../session/shared-state.ts";

/** Until this many requests are in flight, none waits. */
const MAX_UNBATCHED_REQUESTS = 2;
/** A slow request delays the others for no longer than this. */
const MAX_WAIT_MS = 5;
/** Leaves space for the nested transactions within etcd's 128 operations. */
const MAX_PARTS = 64;

export interface LimiterRequest {
  /** Identifies the limiter, because a transaction may write a key only once. */
  readonly key: ByteString;
  /** A count, or one read without conditions. */
  readonly txn: TxnRequest;
  readonly ctx: OperationContext;
  /** The calls that a write counts. A read has none. */
  readonly caller: Caller | undefined;
}

interface Part extends LimiterRequest {
  readonly done: PromiseWithResolvers<Reply<TxnResult>>;
  readonly inTrace: InTrace;
  sent: "no" | "alone" | "shared";
}

const shared = new SharedState<SharedRequests>();

/** Calls without a timeout have their own batches, because the store's default timeout applies to their requests. */
export function sendShared(store: Store, request: LimiterRequest): Promise<Reply<TxnResult>> {
  const kind = `${request.caller === undefined} ${Number.isFinite(request.ctx.remainingMs)}`;
  return shared.get(store, kind, () => new SharedRequests(store)).send(request);
}

/** Passes the signal instead of racing the call, so that only a write that was sent fails with `OUTCOME_UNKNOWN`. */
export async function sendAlone(store: Store, { txn, ctx, caller }: LimiterRequest): Promise<Reply<TxnResult>> {
  const [op] = txn.success;
  if (op?.type === "range") {
    const result = await ctx.race(store.range(op.request, ctx.callOptions()));
    const { header } = result;
    return { header, succeeded: true, responses: [{ type: "range", revision: header.revision, result }] };
  }
  const options: WriteOptions = { ...ctx.callOptions(), [CALLER]: caller };
  return await store.txn(txn, options);
}

class SharedRequests {
  readonly #store: Store;
  readonly #waiting: Part[] = [];
  #timer: Scheduled | null = null;
  #isScheduled = false;
  #inFlight = 0;

  constructor(store: Store) {
    this.#store = store;
  }

  async send(request: LimiterRequest): Promise<Reply<TxnResult>> {
    const { key, txn, ctx, caller } = request;
    const part: Part = { key, txn, ctx, caller, done: Promise.withResolvers(), inTrace: currentTrace(), sent: "no" };
    this.#waiting.push(part);
    if (this.#inFlight < MAX_UNBATCHED_REQUESTS) this.#scheduleFlush("afterEvent");
    else this.#timer ??= this.#store.clock.after(MAX_WAIT_MS, () => this.#flush());
    try {
      return await ctx.race(part.done.promise);
    } catch (error) {
      if (!ctx.isDone || caller === undefined || part.sent === "no") throw error;
      if (part.sent === "alone") return await part.done.promise;
      throw outcomeUnknown(ctx.what, error as Error);
    }
  }

  #scheduleFlush(when: "afterEvent" | "soon"): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#store.clock[when](() => {
      this.#isScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    this.#timer?.cancel();
    this.#timer = null;
    let batch = new Map<ByteString, Part>();
    for (const part of this.#waiting.splice(0)) {
      if (part.ctx.isDone) continue;
      if (batch.size === MAX_PARTS || batch.has(part.key)) {
        void this.#run([...batch.values()]);
        batch = new Map();
      }
      batch.set(part.key, part);
    }
    if (batch.size > 0) void this.#run([...batch.values()]);
  }

  async #run(parts: readonly Part[]): Promise<void> {
    const first = parts[0] as Part;
    const isAlone = parts.length === 1;
    for (const part of parts) part.sent = isAlone ? "alone" : "shared";
    this.#inFlight += 1;
    try {
      if (isAlone) first.done.resolve(await first.inTrace(() => sendAlone(this.#store, first)));
      else await first.inTrace(() => this.#sendTogether(parts));
    } catch (error) {
      // These errors may concern only one limiter, such as one that the client's role does not cover.
      const isSplit = !isAlone && (isRefusal(error) || error instanceof WithdrawnError);
      for (const part of parts) {
        if (isSplit) void this.#run([part]);
        else part.done.reject(error);
      }
    } finally {
      this.#inFlight -= 1;
      // The callers of a shared request often call again at once. Waiting for them keeps them in one batch.
      if (!isAlone || this.#waiting.length > 0) this.#scheduleFlush("soon");
    }
  }

  async #sendTogether(parts: readonly Part[]): Promise<void> {
    const timeoutMs = parts.reduce((longest, { ctx }) => Math.max(longest, Math.ceil(ctx.remainingMs)), 1);
    using ctx = new OperationContext(this.#store.clock, Number.isFinite(timeoutMs) ? { timeoutMs } : {});
    const options: WriteOptions = { ...ctx.callOptions(), [CALLER]: new BatchCaller(parts) };
    const isRead = parts[0]?.caller === undefined;
    const success = parts.flatMap(({ txn }) => (isRead ? txn.success : { type: "txn" as const, request: txn }));
    // This branch never runs. It makes etcd 3.4 check the client's role, which it does not do in nested transactions.
    const failure = isRead ? [] : parts.map(({ key }) => putOp(key, ""));
    const { header, responses } = await this.#store.txn({ compare: [], success, failure }, options);
    for (const [at, { done }] of parts.entries()) {
      const response = responses[at] as ResponseOp;
      const result = response.type === "txn" ? response.result : { succeeded: true, responses: [response] };
      done.resolve({ header, succeeded: result.succeeded, responses: result.responses });
    }
  }
}
