/**
 * Reads a range in pages, all at the same revision, so that neither client nor server holds a whole large range in
 * memory.
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { SortOrder } from "../../shared/wire/kv.ts";
import type { ReadOptions, Store } from "../connection/store.ts";
import { hasCode, OperationContext } from "../context/operation-context.ts";
import { type DecodeOptions, Entry } from "./entry.ts";
import type { KeyRange } from "./list-and-watch.ts";
import { rangeRequest } from "./requests.ts";

/** Options for `Kv.range`. */
export interface RangeOptions extends ReadOptions {
  /** The revision to read at. Default: the latest when iteration starts. */
  readonly revision?: number;
  /** Maximum number of entries. Default: no limit. */
  readonly limit?: number;
  /** Returns entries in descending key order. */
  readonly reverse?: boolean;
  /** Fetches only keys; values are empty. etcd 3.7 also omits the leases. */
  readonly keysOnly?: boolean;
  /** Entries per request. Default 500, reduced automatically if a response is too large. */
  readonly pageSize?: number;
}

const RANGE: Spec<RangeOptions> = {
  ...is.READ,
  revision: is.revision,
  limit: is.orInfinity(is.integer(0)),
  reverse: is.boolean,
  keysOnly: is.boolean,
  pageSize: is.integer(1),
};

const DEFAULT_PAGE_SIZE = 500;

/**
 * Yields the entries of a range, one page at a time.
 * @throws QuorateError `COMPACTED` if the revision is compacted during the iteration
 */
export async function* entries<Out>(
  store: Store,
  range: KeyRange,
  decoding: DecodeOptions<Out>,
  options: RangeOptions,
): AsyncGenerator<Entry<Out>, void, undefined> {
  options = checkOptions("kv.range", options, RANGE);
  const { limit, reverse = false, keysOnly = false, pageSize = DEFAULT_PAGE_SIZE } = options;
  using ctx = new OperationContext(store.clock, options);
  let { consistency } = options;
  let { key, rangeEnd } = range;
  let revision = options.revision ?? 0;
  /** True if the caller requested no revision, so that the first page determines it. */
  const isImplicitRevision = revision === 0;
  let remaining = limit ?? Number.POSITIVE_INFINITY;
  let size = Math.min(remaining, pageSize);
  while (remaining > 0) {
    const order = reverse ? { sortOrder: SortOrder.descend } : {};
    const request = rangeRequest(key, { rangeEnd, revision, limit: Math.min(remaining, size), keysOnly, ...order });
    const call = consistency === undefined ? ctx.callOptions() : { ...ctx.callOptions(), consistency };
    const page = await ctx.race(store.range(request, call)).catch((error: unknown) => {
      if (hasCode(error, "RESPONSE_TOO_LARGE") && size > 1) size = Math.ceil(size / 2);
      // This page reached a member that lags behind the one that served the first page. A linearizable read waits for
      // it to catch up.
      else if (hasCode(error, "FUTURE_REVISION") && isImplicitRevision && consistency === "serializable")
        consistency = "linearizable";
      else throw error;
      return null;
    });
    if (page === null) continue;
    const { kvs, more, header } = page;
    revision = revision > 0 ? revision : header.revision;
    for (const kv of kvs) yield new Entry(kv, decoding);
    const last = kvs.at(-1);
    if (!more || last === undefined) return;
    remaining -= kvs.length;
    if (reverse) rangeEnd = last.key;
    else key = `${last.key}\0`;
  }
}
