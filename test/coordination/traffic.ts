/** Counts a store's reads, transactions and watches, and estimates the bytes that they return. */
import type { Store } from "../../src/client/connection/store.ts";

/** About what a header, or the numbers of a key, take on the wire. */
const OVERHEAD_BYTES = 30;

const sum = (items, sizeOf): number => items.reduce((total, item) => total + sizeOf(item), 0);
const kvBytes = ({ key, value }): number => OVERHEAD_BYTES + key.length + value.length;
const resultBytes = ({ kvs = [], responses = [] }): number =>
  OVERHEAD_BYTES + sum(kvs, kvBytes) + sum(responses, ({ result }) => resultBytes(result));

export function countTraffic(store: Store, traffic: { requests: number; bytes: number }): void {
  for (const method of ["range", "txn"]) {
    const send = store[method].bind(store);
    store[method] = async (request, options) => {
      traffic.requests++;
      const reply = await send(request, options);
      traffic.bytes += resultBytes(reply);
      return reply;
    };
  }
  const watch = store.watch.bind(store);
  store.watch = (request, options) => {
    traffic.requests++;
    traffic.bytes += 2 * OVERHEAD_BYTES;
    const batches = watch(request, options);
    return {
      ready: batches.ready,
      async *[Symbol.asyncIterator]() {
        for await (const batch of batches) {
          traffic.bytes += OVERHEAD_BYTES + sum(batch.events, ({ kv }) => kvBytes(kv));
          yield batch;
        }
      },
    };
  };
}
