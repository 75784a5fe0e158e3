/** The common interface of the benchmark's subjects. A subject is a client library together with its server. */

/** Releases a lock or permit, or resigns leadership. */
export type Release = () => Promise<void>;

/** A client with its own connection. Operations that its library does not support are null. */
export interface Client {
  /** Acquires a lock, waiting if it is held. */
  readonly lock: ((name: string) => Promise<Release>) | null;
  /** Acquires one of a semaphore's `PERMITS` permits, waiting if none is free. */
  readonly permit: ((name: string) => Promise<Release>) | null;
  /** Increments a counter. */
  readonly add: ((name: string) => Promise<void>) | null;
  /** Increments a counter, using the library's method for many concurrent increments. */
  readonly addHighRate: ((name: string) => Promise<void>) | null;
  readonly election: ElectionClient | null;
  close(): Promise<void>;
}

export interface ElectionClient {
  /** Resolves when this client is elected. */
  campaign(name: string): Promise<Release>;
  /** Returns the number of candidates, including the leader. */
  candidateCount(name: string): Promise<number>;
}

export interface Subject {
  readonly name: string;
  client(): Promise<Client>;
}

export const PERMITS = 3;
/** The TTL of leases and sessions, for all subjects. */
export const TTL_SECONDS = 30;

/** The retry delay for locks that poll instead of queueing. It is a tenth of Redlock's default. */
export const RETRY_MS = 20;
export const RETRY_JITTER_MS = 10;

export function retryDelayMs(): number {
  return RETRY_MS + (2 * Math.random() - 1) * RETRY_JITTER_MS;
}

/** Imports the default export of a benchmark-only dependency, listed in `bench/package.json`. */
export async function importBenchPackage<T>(name: string): Promise<T> {
  try {
    const { default: main } = (await import(name)) as { readonly default: T };
    return main;
  } catch (error) {
    throw new Error(`${name} is missing: npm ci --prefix bench`, { cause: error });
  }
}
