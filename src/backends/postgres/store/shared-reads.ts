/**
 * Lets the reads that wait for a connection share the statement of the first one that gets it. The statement is built
 * then, so its snapshot is later than the start of every read in it.
 *
 * A shared statement does little work for each range, so that a large read cannot delay the others. A read that reaches a
 * bound is repeated alone. So are all reads of a statement that fails or has too large a response, which gives each its own error.
 */

import { shareOf, wantsMoreRows, withFewRows } from "../../../client/connection/shared-read-bounds.ts";
import type { Reply } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock } from "../../../environment.ts";
import { type RequestOp, SortTarget, type TxnRequest, type TxnResult } from "../../../shared/wire/kv.ts";
import { hasFilters } from "../../../shared/wire/range-rules.ts";
import type { Database, Send, Statement } from "../connection/database.ts";
import { sqlStateOf } from "../connection/errors.ts";
import type { Outcome, Sharer, TakeWaiting } from "../connection/queueing.ts";
import { planOf } from "./plan.ts";
import { countBound } from "./ranges.ts";
import { txnResult } from "./results.ts";

const MAX_READS = 64;
const MAX_OPS = 1_024;
const MAX_RESPONSE_BYTES = 128 * 1024;
/** The part of a statement that one read may take. A larger read gains little from sharing. */
const MAX_SHARE = 1 / 8;
/** The keys that a shared statement counts for one range. */
const MAX_COUNT = 1_024;
/** A read of the past scans the later revisions. */
const MAX_REVISIONS_BEHIND = 1_000;
/** A range that has reached a bound is read alone for this long. */
const LARGE_MS = 60_000;
/** Fewer reads share a statement after one that took longer, as on a slow link. */
const SLOW_MS = 2_000;
const MAX_LARGE_RANGES = 1_024;

const READ: Statement = { name: "read", isWrite: false };
const SHARED_READ: Statement = { ...READ, maxResponseBytes: MAX_RESPONSE_BYTES };

interface Read extends Sharer<Reply<TxnResult>> {
  readonly request: TxnRequest;
}

export class SharedReads {
  readonly #database: Database;
  readonly #clock: Clock;
  /** By the end of a range, which its pages have in common: until when it is read alone. */
  readonly #largeUntil = new Map<string, number>();
  /** Falls while values are large, or statements are slow. */
  #maxReads = MAX_READS;

  constructor(database: Database, clock: Clock) {
    this.#database = database;
    this.#clock = clock;
  }

  /** @param request has no put or delete */
  read(request: TxnRequest, ctx: OperationContext): Promise<Reply<TxnResult>> {
    const read: Read = { request, isAlone: false };
    const work = async (send: Send, takeWaiting?: TakeWaiting<Read>): Promise<Reply<TxnResult>> => {
      const reads = takeWaiting === undefined ? [] : this.#gather(read, takeWaiting);
      if (reads.length > 1) {
        const outcome = await this.#share(reads, send);
        if (outcome !== null) return outcome.result;
        ctx.throwIfDone();
      }
      const plan = planOf(request, false);
      const { header, body } = await send(READ, plan.parameters);
      return { ...txnResult(plan, body, header.revision), header };
    };
    return this.#database.run(READ, ctx, work, false, read);
  }

  #gather(first: Read, takeWaiting: TakeWaiting<Read>): Read[] {
    const reads: Read[] = [];
    let used = 0;
    const add = (read: Read): "take" | "skip" | "stop" => {
      const share = shareOf(read.request, MAX_OPS);
      if (read.isAlone || share > MAX_SHARE || !this.#canBeBounded(read.request)) return "skip";
      if (reads.length >= this.#maxReads || used + share > 1) return "stop";
      used += share;
      reads.push(read);
      return "take";
    };
    if (add(first) === "take") takeWaiting(add);
    return reads;
  }

  /** Settles the reads after the first, and returns the outcome of the first. */
  async #share(reads: readonly Read[], send: Send): Promise<Outcome<Reply<TxnResult>>> {
    let outcomes: Outcome<Reply<TxnResult>>[] = [];
    try {
      outcomes = await this.#send(reads, send).catch((error: unknown) => {
        // After a lost connection, the reads may share the next one.
        if (sqlStateOf(error) === undefined) throw error;
        return [];
      });
      for (const read of reads) read.isAlone = true;
      return outcomes[0] ?? null;
    } finally {
      for (const [at, read] of reads.entries()) read.settle?.(outcomes[at] ?? null);
    }
  }

  async #send(reads: readonly Read[], send: Send): Promise<Outcome<Reply<TxnResult>>[]> {
    const success = reads.map(({ request }) => bounded({ type: "txn", request }));
    const plan = planOf({ compare: [], success, failure: [] }, false);
    const fewer = Math.max(2, reads.length / 2);
    const slowAt = this.#clock.now() + SLOW_MS;
    const { header, body } = await send(SHARED_READ, plan.parameters).catch((error: unknown) => {
      if (this.#clock.now() > slowAt) this.#maxReads = fewer;
      throw error;
    });
    this.#maxReads = body.hasMore && this.#clock.now() <= slowAt ? Math.min(MAX_READS, 1.1 * this.#maxReads) : fewer;
    if (!body.hasMore) return [];
    const { responses } = txnResult(plan, body, header.revision);
    return reads.map(({ request }, at) => {
      const result = responses[at]?.result as TxnResult;
      return this.#isComplete(request, result) ? { result: { ...result, header } } : null;
    });
  }

  /** Filters, sorting and comparisons visit a whole range, whatever its limit. */
  #canBeBounded({ compare, success, failure }: TxnRequest): boolean {
    const now = this.#clock.now();
    const isSmall = (op: RequestOp): boolean => {
      if (op.type !== "range") return false;
      const { revision, rangeEnd, sortTarget } = op.request;
      if (revision > 0 && this.#database.identity.revision - revision > MAX_REVISIONS_BEHIND) return false;
      if (rangeEnd === "") return true;
      return sortTarget === SortTarget.key && !hasFilters(op.request) && (this.#largeUntil.get(rangeEnd) ?? 0) <= now;
    };
    return compare.every(({ rangeEnd }) => rangeEnd === "") && success.every(isSmall) && failure.every(isSmall);
  }

  #isComplete({ success, failure }: TxnRequest, { succeeded, responses }: TxnResult): boolean {
    return (succeeded ? success : failure).every((op, at) => {
      const response = responses[at];
      if (op.type !== "range" || response?.type !== "range") return false;
      const [{ request }, { more, count }] = [op, response.result];
      if (!(more && wantsMoreRows(request)) && (count < MAX_COUNT || countBound(request) <= MAX_COUNT)) return true;
      if (this.#largeUntil.size >= MAX_LARGE_RANGES) this.#largeUntil.clear();
      this.#largeUntil.set(request.rangeEnd, this.#clock.now() + LARGE_MS);
      return false;
    });
  }
}

function bounded(op: RequestOp): RequestOp {
  if (op.type === "txn") {
    const { compare, success, failure } = op.request;
    return { type: "txn", request: { compare, success: success.map(bounded), failure: failure.map(bounded) } };
  }
  if (op.type !== "range" || op.request.rangeEnd === "") return op;
  const maxCount = Math.min(MAX_COUNT, countBound(op.request));
  return { type: "range", request: { ...withFewRows(op.request), maxCount } };
}
