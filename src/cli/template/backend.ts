/** Reads the data for `template` from its backend: a Quorate or etcd cluster, or Consul. */

import type { Quorate } from "../../api/quorate.ts";
import type { ConsulServices } from "../../backends/consul/services/services.ts";
import { listAndWatch } from "../../client/kv/list-and-watch.ts";
import { prefixRange } from "../../client/kv/requests.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";

export interface ConsulLibrary {
  readonly services: ConsulServices;
}

export type Library = Pick<Quorate, "store" | "services"> | ConsulLibrary;

export type Pair = Pick<KeyValue, "key" | "value">;
export type Pairs = ReadonlyMap<ByteString, Pair>;

/** Yields the current state of a key, or of all keys with a prefix, and yields it again after changes. */
export async function* watchPairs(
  q: Library,
  name: string,
  isPrefix: boolean,
  signal: AbortSignal,
): AsyncGenerator<Pairs> {
  if ("store" in q) {
    const key = byteStringOfText(name);
    for await (const { kvs } of listAndWatch(q.store, isPrefix ? prefixRange(key) : { key, rangeEnd: "" }, { signal }))
      yield kvs;
    return;
  }
  for await (const entries of q.services.catalog.watchKeys(name, isPrefix, { signal })) {
    const pairs = entries.map(({ Key, Value }) => ({ key: byteStringOfText(Key), value: atob(Value ?? "") }));
    yield new Map(pairs.map((pair) => [pair.key, pair]));
  }
}
