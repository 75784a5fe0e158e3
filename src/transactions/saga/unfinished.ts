/**
 * Finds the sagas of a type that are in progress or stuck, without reading the finished ones, which can be millions.
 *
 * A saga in progress has a key under `l/`. A stuck one has none, but every record starts with its state, and `stuck`
 * sorts last, so the store can tell which ranges have no such record. Unlike the index under `s/`, that also finds the
 * stuck sagas of release 0.10, but the store passes over every record for it.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { plain } from "../../client/kv/codec.ts";
import { entries } from "../../client/kv/pages.ts";
import { prefixRange, rangeRequest } from "../../client/kv/requests.ts";
import { scanValues, type WantedValues } from "../../client/kv/value-scan.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import type { SagaKeys } from "./record.ts";

/** The IDs of the sagas in progress. */
export interface LiveSagas {
  readonly owned: ReadonlySet<string>;
  readonly unowned: ReadonlySet<string>;
}

const STUCK: WantedValues = { prefix: '{"state":"stuck"', sorts: "last", leasedOnly: false };
/** The most records that are read at once. */
export const PAGE_SIZE = 50;

export async function readLiveSagas(store: Store, keys: SagaKeys, call: CallOptions): Promise<LiveSagas> {
  const [owned, inProgress] = [new Set<string>(), new Set<string>()];
  const live = entries(store, prefixRange(keys.live), { prefix: "", codec: plain }, { ...call, keysOnly: true });
  for await (const { keyBytes } of live) {
    const { id, letter } = keys.parsed(byteString(keyBytes));
    if (letter === "o") owned.add(id);
    else if (letter === "a" || letter === "f") inProgress.add(id);
  }
  return { owned, unowned: new Set([...inProgress].filter((id) => !owned.has(id))) };
}

/** Yields the records of the stuck sagas and of those with the given IDs, in key order. */
export async function* stuckRecordsAnd(
  store: Store,
  keys: SagaKeys,
  ids: Iterable<string>,
  call: CallOptions,
): AsyncGenerator<KeyValue, void, undefined> {
  using ctx = new OperationContext(store.clock, call);
  const range = prefixRange(keys.records);
  const others = [...ids].map((id) => keys.of(id).record).sort();
  let next = 0;
  async function* othersBefore(end: ByteString): AsyncGenerator<KeyValue> {
    for (;;) {
      const batch = others.slice(next, next + PAGE_SIZE).filter((key) => key < end);
      if (batch.length === 0) return;
      next += batch.length;
      const reads = batch.map((key) => store.range(rangeRequest(key), ctx.callOptions()));
      yield* (await ctx.race(Promise.all(reads))).flatMap(({ kvs }) => kvs);
    }
  }
  for await (const { kvs } of scanValues(store, range, { wanted: STUCK, maxPage: PAGE_SIZE }, () =>
    ctx.callOptions(),
  )) {
    for (const kv of kvs) {
      yield* othersBefore(kv.key);
      if (others[next] === kv.key) next++;
      else if (!kv.value.startsWith(STUCK.prefix)) continue;
      yield kv;
    }
  }
  yield* othersBefore(range.rangeEnd);
}
