/** Runs generated programs on the store in memory: the real keyspace, without gRPC, consensus and a disk. */
import type { MemoryClient } from "../../../src/client/connection/testing/memory-world.ts";
import type { Quorate, QuorateOptions } from "../../../src/index.ts";
import { LATEST, V0_10 } from "../../upgrades/releases.ts";
import { type Cluster, type Library, loadMemoryLibrary, type MemoryLibrary, type Release } from "./library.ts";

const MAX_LATENCY_MS = 2;

type Releases = Record<"latest" | "unmarked", MemoryLibrary>;

/** Loads a commit, or by default the working tree, with the releases that programs with `deploys` need. */
export async function withReleases(commit?: string): Promise<Library> {
  const releases = { latest: await loadMemoryLibrary(LATEST), unmarked: await loadMemoryLibrary(V0_10[0]) };
  return inMemory(await loadMemoryLibrary(commit), releases);
}

export function inMemory(library: MemoryLibrary, releases?: Releases): Library {
  return {
    testCluster: async ({ seed }) => memoryCluster(library, releases, seed),
    NonRetryableError: library.core.NonRetryableError,
    clientOptions: library.clientOptions,
    runsAlone: true,
  };
}

function memoryCluster(library: MemoryLibrary, releases: Releases | undefined, seed: number | undefined): Cluster {
  const world = new library.MemoryWorld(seed);
  const clients = new Map<Quorate, MemoryClient>();
  const connect = async ({ core }: MemoryLibrary, options?: QuorateOptions): Promise<Quorate> => {
    const client = world.client();
    client.store.faults.latencyMs = () => MAX_LATENCY_MS * (0.25 + 0.75 * world.random.fraction());
    const q = new core.Quorate(client.store, options);
    clients.set(q, client);
    return q;
  };
  const clientsOf = (release: MemoryLibrary): Release => ({
    connect: (options) => connect(release, options),
    NonRetryableError: release.core.NonRetryableError,
  });
  return {
    connect: (options) => connect(library, options),
    ...(releases && { releases: { latest: clientsOf(releases.latest), unmarked: clientsOf(releases.unmarked) } }),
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
