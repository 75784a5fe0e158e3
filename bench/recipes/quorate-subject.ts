import { connect } from "../../src/client/api/connect.ts";
import type { Quorate } from "../../src/client/api/quorate.ts";
import { type Client, PERMITS, type Subject, TTL_SECONDS } from "./subject.ts";

/** Creates the subject that uses the Quorate client library with the Quorate or etcd server at `endpoint`. */
export function quorateSubject(name: string, endpoint: string): Subject {
  return {
    name,
    client: async () => clientOf(await connect(endpoint, { sessionTtlMs: 1_000 * TTL_SECONDS })),
  };
}

/** Adapts `q` to the benchmark's `Client` interface. Closing the client closes `q`. */
export function clientOf(q: Quorate): Client {
  const counters = new Map<string, ReturnType<Quorate["counter"]>>();
  const highRate = new Map<string, ReturnType<Quorate["highRateCounter"]>>();
  return {
    lock: async (name) => {
      const lock = await q.lock(name).acquire({ timeoutMs: ACQUIRE_TIMEOUT_MS });
      return () => lock.release();
    },
    permit: async (name) => {
      const permit = await q.semaphore(name, { permits: PERMITS }).acquire({ timeoutMs: ACQUIRE_TIMEOUT_MS });
      return () => permit.release();
    },
    add: async (name) => {
      await getOrCreate(counters, name, () => q.counter(name)).add(1);
    },
    addHighRate: async (name) => {
      await getOrCreate(highRate, name, () => q.highRateCounter(name)).add(1);
    },
    election: {
      campaign: async (name) => {
        const leadership = await q.election(name).campaign("", { timeoutMs: ACQUIRE_TIMEOUT_MS });
        return () => leadership.resign();
      },
      candidateCount: async (name) => (await q.election(name).status()).length,
    },
    close: () => q.close(),
  };
}

/** The timeout for acquiring a lock, a permit or leadership. */
const ACQUIRE_TIMEOUT_MS = 60_000;

function getOrCreate<T>(cache: Map<string, T>, name: string, make: () => T): T {
  const value = cache.get(name) ?? make();
  cache.set(name, value);
  return value;
}
