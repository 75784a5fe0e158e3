/** Runs generated programs on the store in memory: the real keyspace, without gRPC, consensus and a disk. */
import type { MemoryClient } from "../../../src/client/connection/testing/memory-world.ts";
import type { Quorate } from "../../../src/index.ts";
import type { Cluster, Library, MemoryLibrary } from "./library.ts";

const MAX_LATENCY_MS = 2;

export function inMemory(library: MemoryLibrary): Library {
  return {
    testCluster: async ({ seed }) => memoryCluster(library, seed),
    NonRetryableError: library.core.NonRetryableError,
    runsAlone: true,
  };
}

function memoryCluster({ core, MemoryWorld }: MemoryLibrary, seed: number | undefined): Cluster {
  const world = new MemoryWorld(seed);
  const clients = new Map<Quorate, MemoryClient>();
  return {
    async connect(options) {
      const client = world.client();
      client.store.faults.latencyMs = () => MAX_LATENCY_MS * (0.25 + 0.75 * world.random.fraction());
      const q = new core.Quorate(client.store, options);
      clients.set(q, client);
      return q;
    },
    program: (q) => (clients.get(q) as MemoryClient).process,
    play: (promise) => world.runUntil(promise),
    async [Symbol.asyncDispose]() {
      for (const { store, process } of clients.values()) {
        await store.close();
        process.kill();
      }
    },
  };
}
