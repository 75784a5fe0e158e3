/**
 * Keeps few requests of background reads in flight, so that a member never has many of them ahead of another call. The
 * reads that wait share the next request. If that fails, or cuts a range off, each read concerned is repeated alone.
 */
import type { RangeRequest, RangeResult, RequestOp, TxnRequest, TxnResult } from "../../../shared/wire/kv.ts";
import { hasCode, type OperationContext } from "../../context/operation-context.ts";
import { shareOf, wantsMoreRows, withFewRows } from "../shared-read-bounds.ts";
import type { Consistency, Reply, Store } from "../store.ts";

/** Enough for the start of one worker. */
const MAX_IN_FLIGHT = 8;
/** A read that has waited this long, or for a quarter of its timeout, is sent although the others are slow. */
const MAX_WAIT_MS = 1_000;

interface Waiter extends PromiseWithResolvers<Reply<TxnResult> | null> {
  readonly request: TxnRequest;
  readonly consistency: Consistency;
  readonly ctx: OperationContext;
  readonly mayShare: boolean;
  readonly sendAlone: () => Promise<Reply<TxnResult>>;
}

export class BackgroundReads {
  readonly #store: Store;
  readonly #waiting = new Set<Waiter>();
  #inFlight = 0;
  /** etcd's default, until the server shows that it has a lower limit. */
  #maxOps = 128;

  constructor(store: Store) {
    this.#store = store;
  }

  async read(
    request: TxnRequest,
    consistency: Consistency,
    ctx: OperationContext,
    sendAlone: Waiter["sendAlone"],
  ): Promise<Reply<TxnResult>> {
    const { compare, success, failure } = request;
    let mayShare = compare.length + failure.length === 0 && success.every(({ type }) => type === "range");
    for (; this.#inFlight >= MAX_IN_FLIGHT; mayShare = false) {
      const waiter: Waiter = { ...Promise.withResolvers(), request, consistency, ctx, mayShare, sendAlone };
      this.#waiting.add(waiter);
      const timer = this.#store.clock.after(Math.min(MAX_WAIT_MS, ctx.remainingMs / 4), () => this.#send(waiter));
      try {
        const reply = await ctx.race(waiter.promise);
        if (reply !== null) return reply;
      } finally {
        timer.cancel();
        this.#waiting.delete(waiter);
      }
    }
    return await this.#track(sendAlone());
  }

  #track<Result>(sent: Promise<Result>): Promise<Result> {
    this.#inFlight++;
    return sent.finally(() => {
      this.#inFlight--;
      for (const waiter of this.#waiting) {
        if (this.#inFlight >= MAX_IN_FLIGHT) break;
        this.#send(waiter);
      }
    });
  }

  #send(first: Waiter): void {
    if (!this.#waiting.delete(first)) return;
    const group = [first];
    let used = shareOf(first.request, this.#maxOps);
    for (const waiter of first.mayShare ? this.#waiting : []) {
      if (!waiter.mayShare || waiter.consistency !== first.consistency) continue;
      used += shareOf(waiter.request, this.#maxOps);
      if (used > 1) break;
      this.#waiting.delete(waiter);
      group.push(waiter);
    }
    if (group.length > 1) void this.#track(this.#share(group, first.consistency));
    else first.resolve(this.#track(first.sendAlone()));
  }

  async #share(group: readonly Waiter[], consistency: Consistency): Promise<void> {
    const success = group.flatMap(rangesOf).map((range): RequestOp => ({ type: "range", request: withFewRows(range) }));
    const unwanted = new AbortController();
    let callers = group.length;
    for (const { ctx } of group) ctx.onEnd(() => --callers === 0 && unwanted.abort());
    // The rest of the time lets each read find its own error.
    const timeoutMs = 0.75 * Math.max(...group.map(({ ctx }) => ctx.remainingMs));
    try {
      const options = { consistency, timeoutMs, signal: unwanted.signal };
      const reply = await this.#store.txn({ compare: [], success, failure: [] }, options);
      const left = [...reply.responses];
      for (const waiter of group) {
        const ranges = rangesOf(waiter);
        const responses = left.splice(0, ranges.length);
        const isCut = responses.some(
          ({ result }, at) => (result as RangeResult).more && wantsMoreRows(ranges[at] as RangeRequest),
        );
        waiter.resolve(isCut ? null : { ...reply, responses });
      }
    } catch (error) {
      if (hasCode(error, "TOO_MANY_OPS", "REQUEST_TOO_LARGE"))
        this.#maxOps = Math.min(this.#maxOps, success.length / 2);
      for (const waiter of group) waiter.resolve(null);
    }
  }
}

function rangesOf({ request }: Waiter): RangeRequest[] {
  return request.success.flatMap((op) => (op.type === "range" ? op.request : []));
}
