/**
 * Sends the batches of a session's queues in shared transactions when many write at once, as when a process with many task
 * types starts or stops. No batch waits for a response to another.
 *
 * A transaction evaluates all conditions before its first write. So batches share one only if each stays within the keys of
 * another queue, where it cannot affect the rest. They use the marker of the first, which needs no further permission.
 */
import type { Clock } from "../../environment.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import type { InTrace } from "../../shared/tracing/in-trace.ts";
import type { ByteString, RequestOp, TxnRequest } from "../../shared/wire/kv.ts";
import { BlockedError } from "../connection/errors.ts";
import { BatchCaller, type Caller, WithdrawnError } from "../context/caller.ts";
import { MAX_BATCH_WRITES, MAX_TXN_OPS } from "./combine-writes.ts";
import { isRefusal } from "./errors.ts";
import type { ExactlyOnceWriter, Mark, Settled } from "./exactly-once-writer.ts";
import { footprintOf } from "./write-footprint.ts";

/** As many as one batcher has in flight, so that a single queue is never delayed. */
const DIRECT_TXNS = 2;
/** Larger batches gain little, and would delay the small ones. */
const MAX_MERGED_BYTES = 128_000;

interface Part extends PromiseWithResolvers<Settled> {
  readonly request: TxnRequest;
  readonly marker: Mark;
  readonly caller: Caller;
  readonly weight: number;
  readonly inTrace: InTrace;
}

export class TxnMerger {
  readonly #writer: ExactlyOnceWriter;
  readonly #clock: Clock;
  readonly #waiting: Part[] = [];
  #unsettled = 0;

  constructor(writer: ExactlyOnceWriter, clock: Clock) {
    this.#writer = writer;
    this.#clock = clock;
  }

  /**
   * Like `ExactlyOnceWriter.transact`.
   * @param marker its key names the queue, up to "//"
   * @param weight counts towards `MAX_BATCH_WRITES`
   */
  transact(request: TxnRequest, marker: Mark, caller: Caller, weight: number): Promise<Settled> {
    let settled: Promise<Settled>;
    if (++this.#unsettled <= DIRECT_TXNS && this.#waiting.length === 0) {
      settled = this.#writer.transact(request, marker, caller);
    } else {
      const part = { ...Promise.withResolvers<Settled>(), request, marker, caller, weight, inTrace: currentTrace() };
      if (this.#waiting.push(part) === 1) this.#clock.soon(() => this.#flush());
      settled = part.promise;
    }
    const onSettled = (): number => this.#unsettled--;
    settled.then(onSettled, onSettled);
    return settled;
  }

  #flush(): void {
    const byQueue = new Map<ByteString, Part>();
    let [bytes, weight, ops] = [0, 0, 0];
    for (const part of this.#waiting.splice(0)) {
      const { request, marker } = part;
      const queue = /^.*?\/\//s.exec(marker.key)?.[0];
      // One comparison is a `BatchGuard`'s. More could exceed the limit of operations.
      if (queue === undefined || request.compare.length > 1 || !staysWithin(request, queue)) {
        this.#send([part]);
        continue;
      }
      const own = footprintOf(request);
      [bytes, weight, ops] = [bytes + own.bytes, weight + part.weight, Math.max(ops, own.ops)];
      // This batch and the marker are two more operations.
      const isFull = bytes > MAX_MERGED_BYTES || weight > MAX_BATCH_WRITES || byQueue.size + 2 + ops > MAX_TXN_OPS;
      if (isFull || byQueue.has(queue)) {
        this.#send([...byQueue.values()]);
        byQueue.clear();
        [bytes, weight, ops] = [own.bytes, part.weight, own.ops];
      }
      byQueue.set(queue, part);
    }
    this.#send([...byQueue.values()]);
  }

  #send(parts: readonly Part[]): void {
    const [first] = parts;
    void first?.inTrace(() =>
      parts.length > 1
        ? this.#sendMerged(parts, first.marker)
        : this.#writer.transact(first.request, first.marker, first.caller).then(first.resolve, first.reject),
    );
  }

  async #sendMerged(parts: readonly Part[], marker: Mark): Promise<void> {
    const nested = (pick: (request: TxnRequest) => TxnRequest): RequestOp[] =>
      parts.map(({ request }) => ({ type: "txn", request: pick(request) }));
    // The marker must prove that every batch was applied, so all depend on all guards.
    const compare = parts.flatMap(({ request }) => request.compare);
    const merged = {
      compare,
      success: nested(({ success }) => ({ compare: [], success, failure: [] })),
      failure: compare.length === 0 ? [] : nested((request) => ({ ...request, success: [] })),
    };
    try {
      const { applied, revision, responses } = await this.#writer.transact(merged, marker, new BatchCaller(parts));
      const remaining: Part[] = [];
      for (const [at, part] of parts.entries()) {
        const response = responses?.[at];
        const result = response?.type === "txn" ? response.result : null;
        if (applied) part.resolve({ applied, revision, responses: result?.responses ?? null });
        else if (result?.succeeded === false) part.resolve({ applied, revision, responses: result.responses });
        else remaining.push(part);
      }
      this.#send(remaining);
    } catch (error) {
      // After these errors nothing was written, and one batch may be the cause.
      const isSeparable = error instanceof WithdrawnError || error instanceof BlockedError || isRefusal(error);
      for (const part of parts) {
        if (isSeparable) this.#send([part]);
        else part.reject(error);
      }
    }
  }
}

function staysWithin({ compare, success, failure }: TxnRequest, prefix: ByteString): boolean {
  const isInside = ({ key, rangeEnd }: { readonly key: ByteString; readonly rangeEnd?: ByteString }): boolean =>
    key.startsWith(prefix) && (!rangeEnd || rangeEnd.startsWith(prefix));
  const isOpInside = (op: RequestOp): boolean =>
    op.type === "txn" ? staysWithin(op.request, prefix) : op.type !== "empty" && isInside(op.request);
  return compare.every(isInside) && success.every(isOpInside) && failure.every(isOpInside);
}
