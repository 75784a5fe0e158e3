/** Reads and writes for operations on a whole backlog. Each request is bounded, however large the backlog is. */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { readPages } from "../../client/kv/range-pages.ts";
import { getOp, prefixEnd, rangeAt, rangeRequest } from "../../client/kv/requests.ts";
import { TxnCapacity, type WakeUps, wakeOps } from "../../client/session/combine-writes.ts";
import { footprintOf } from "../../client/session/write-footprint.ts";
import { badValue, type Rule, type Spec, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString, KeyValue, RequestOp, TxnRequest } from "../../shared/wire/kv.ts";

/** Options of a call that changes many messages or tasks. */
export interface BulkOptions extends CallOptions {
  /** Maximum number to change; default: all. */
  readonly limit?: number;
}

/** Strict, because `false` in place of a filter would select everything. */
export const BULK: Spec<BulkOptions> = { ...is.CALL, limit: is.orInfinity(is.integer(0)), [STRICT]: true };

/** Accepts one of `values`, or a list of them. */
export function oneOrMore(...values: readonly string[]): Rule {
  const one = is.oneOf(...values);
  return (value, call, name) => {
    if (!Array.isArray(value)) return one(value, call, name);
    if (value.length === 0) throw badValue(value, call, name, `give at least one of ${values.join(", ")}`);
    return is.arrayOf(one)(value, call, name);
  };
}

const KEYS_PER_PAGE = 512;
const WRITES_PER_TXN = 64;

export interface ConditionalWrite extends WakeUps {
  readonly request: TxnRequest;
}

/**
 * Applies `change` to the keys under `prefix`, a page at a time, until it has changed `limit` of them. Keys written after
 * `asOf`, by default the first read, are left out, so that a message that returns is not changed twice.
 * @param change receives keys without values, and returns how many it changed
 */
export async function changeKeys(
  store: Store,
  { prefix, limit, asOf }: { readonly prefix: ByteString; readonly limit: number; readonly asOf?: number | undefined },
  change: (kvs: readonly KeyValue[]) => Promise<number>,
  ctx: OperationContext,
): Promise<number> {
  if (limit <= 0) return 0;
  const request = rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), limit: KEYS_PER_PAGE, keysOnly: true });
  let changed = 0;
  let startRevision = asOf;
  for await (const { kvs, header } of readPages(store, request, ctx)) {
    const revision = (startRevision ??= header.revision);
    const existing = kvs.filter(({ modRevision }) => modRevision <= revision);
    while (existing.length > 0 && changed < limit) changed += await change(existing.splice(0, limit - changed));
    if (changed >= limit) break;
  }
  return changed;
}

/** Reads the values of listed keys, leaving out those that have changed since. Pass few keys: values can be large. */
export async function readValues(
  store: Store,
  listed: readonly KeyValue[],
  ctx: OperationContext,
): Promise<KeyValue[]> {
  const success = listed.map(({ key }) => getOp(key));
  const { responses } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
  return listed.flatMap(({ modRevision }, at) =>
    rangeAt(responses, at).kvs.filter((kv) => kv.modRevision === modRevision),
  );
}

/**
 * Commits independent writes in few transactions, and yields each with whether its conditions held. It uses no session,
 * whose marker key would be refused while the store is full: deletions are how space is freed.
 * @throws QuorateError `OUTCOME_UNKNOWN`
 */
export async function* commitEach<Write extends ConditionalWrite>(
  store: Store,
  writes: readonly Write[],
  ctx: OperationContext,
): AsyncGenerator<readonly [Write, boolean], void, undefined> {
  for (let from = 0, size = WRITES_PER_TXN; from < writes.length;) {
    const batch = fittingWrites(writes.slice(from, from + size));
    const success = [...batch.map(({ request }): RequestOp => ({ type: "txn", request })), ...wakeOps(batch)];
    const txn = (batch.length > 1 ? store.databaseServer?.txnIfLight : undefined) ?? store.txn.bind(store);
    const reply = await ctx.raceWrite("the change", () =>
      txn({ compare: [], success, failure: [] }, ctx.callOptions()),
    );
    if (reply === null) {
      size = Math.ceil(batch.length / 2);
      continue;
    }
    from += batch.length;
    size = Math.min(WRITES_PER_TXN, size + 1);
    for (const [at, write] of batch.entries()) {
      const response = reply.responses[at];
      yield [write, response?.type === "txn" && response.result.succeeded];
    }
  }
}

/** Returns the first writes that fit in one transaction. */
function fittingWrites<Write extends ConditionalWrite>(writes: readonly Write[]): readonly Write[] {
  const capacity = new TxnCapacity();
  const end = writes.findIndex((write, at) => !capacity.add(footprintOf(write.request), write, at + 1));
  return end === -1 ? writes : writes.slice(0, end);
}

/** Like `commitEach`, but returns the number of writes whose conditions held. */
export async function commitAll(
  store: Store,
  writes: readonly ConditionalWrite[],
  ctx: OperationContext,
): Promise<number> {
  let applied = 0;
  for await (const [, succeeded] of commitEach(store, writes, ctx)) if (succeeded) applied++;
  return applied;
}

/** Splits `items` into consecutive batches of at most `size`. */
export function batchesOf<T>(items: readonly T[], size: number): (readonly T[])[] {
  return Array.from({ length: Math.ceil(items.length / size) }, (_, at) => items.slice(at * size, (at + 1) * size));
}
