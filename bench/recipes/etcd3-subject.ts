import { setTimeout as delay } from "node:timers/promises";
import { type Client, importBenchPackage, type Release, retryDelayMs, type Subject, TTL_SECONDS } from "./subject.ts";

/** The part of the `etcd3` package's API that the benchmark uses. */
interface Etcd3Package {
  readonly Etcd3: new (options: { readonly hosts: string }) => Etcd3;
  readonly EtcdLockFailedError: new () => Error;
}

interface Etcd3 {
  lock(name: string): { ttl(seconds: number): Etcd3Lock };
  stm(options: { readonly retries: number }): {
    transact(run: (tx: Etcd3Transaction) => Promise<void>): Promise<void>;
  };
  election(name: string, ttlSeconds: number): { campaign(value: string): Etcd3Campaign };
  namespace(prefix: string): { getAll(): { count(): Promise<number> } };
  close(): void;
}

interface Etcd3Lock {
  acquire(): Promise<unknown>;
  release(): Promise<unknown>;
}

interface Etcd3Transaction {
  get(key: string): { number(): Promise<number | null> };
  put(key: string): { value(value: number): Promise<unknown> };
}

interface Etcd3Campaign {
  wait(): Promise<unknown>;
  resign(): Promise<void>;
}

/** Creates the subject that uses the npm package `etcd3` with the etcd server at `endpoint`. */
export async function etcd3Subject(endpoint: string): Promise<Subject> {
  const library = await importBenchPackage<Etcd3Package>("etcd3");
  return {
    name: "etcd3 on etcd",
    client: async () => clientOf(library, new library.Etcd3({ hosts: `http://${endpoint}` })),
  };
}

function clientOf(library: Etcd3Package, client: Etcd3): Client {
  return {
    // An etcd3 lock fails instead of waiting if it is already held, so retry.
    lock: async (name): Promise<Release> => {
      for (;;) {
        const lock = client.lock(name).ttl(TTL_SECONDS);
        try {
          await lock.acquire();
          return async () => void (await lock.release());
        } catch (error) {
          if (!(error instanceof library.EtcdLockFailedError)) throw error;
        }
        await delay(retryDelayMs());
      }
    },
    permit: null,
    // etcd3 has no counter, so build one on its software transactional memory.
    add: (name) =>
      client.stm({ retries: 10_000 }).transact(async (tx) => {
        const value = (await tx.get(name).number()) ?? 0;
        await tx.put(name).value(value + 1);
      }),
    addHighRate: null,
    election: {
      campaign: async (name) => {
        const campaign = client.election(name, TTL_SECONDS).campaign("");
        await campaign.wait();
        return () => campaign.resign();
      },
      candidateCount: (name) => client.namespace(`election/${name}/`).getAll().count(),
    },
    close: async () => client.close(),
  };
}
