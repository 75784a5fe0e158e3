/** Creates simulated client processes in a `MemoryWorld`, each with its own `Quorate`. */
import { Quorate } from "../../src/api/quorate.ts";
import type { MemoryClient, MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";

export interface TestClient extends MemoryClient {
  readonly q: Quorate;
  /** Sleeps on this client's simulated clock. */
  readonly sleep: (ms: number) => Promise<void>;
}

export function addClient(world: MemoryWorld): TestClient {
  const client = world.client();
  const { store } = client;
  return {
    ...client,
    q: new Quorate(store, { sessionTtlMs: 4_000 }),
    sleep: (ms) => new Promise((done) => store.clock.after(ms, done)),
  };
}

/** Counts the keys that a store's reads return. */
export function countKeysRead(store: MemoryClient["store"]): { keys: number } {
  const cost = { keys: 0 };
  const [range, txn] = [store.range.bind(store), store.txn.bind(store)];
  store.range = async (request, options) => {
    const reply = await range(request, options);
    cost.keys += reply.kvs.length;
    return reply;
  };
  store.txn = async (request, options) => {
    const reply = await txn(request, options);
    for (const response of reply.responses) if (response.type === "range") cost.keys += response.result.kvs.length;
    return reply;
  };
  return cost;
}
