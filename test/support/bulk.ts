/** Helpers that load many keys quickly, and measure the latency of other requests meanwhile. */
import { KV } from "../../src/shared/wire/gen/etcdserverpb/kv_pb.ts";
import { eventually } from "./eventually.ts";
import { bytesOf, MemberClient } from "./member-client.ts";

/** etcd's default limit is 128 operations in a transaction. */
const MAX_KEYS_PER_TXN = 120;
const TXN_TIMEOUT_MS = 60_000;

export interface BulkOptions {
  readonly prefix: string;
  readonly count: number;
  readonly valueBytes: number;
  /** Endpoints as `host:port`. The load is spread over all of them. */
  readonly endpoints: readonly string[];
  /** Transactions in flight on each connection. Default 4. */
  readonly inFlight?: number;
  /** Keys per transaction. Each transaction is one log entry. Default 120. */
  readonly keysPerTxn?: number;
}

/** Returns the key with this number. All keys of a load have the same length and sort by number. */
export function bulkKey(prefix: string, number: number): string {
  return `${prefix}${String(number).padStart(9, "0")}`;
}

/** Puts `count` keys in batched transactions. Each value starts with its key. */
export async function putMany(options: BulkOptions): Promise<void> {
  const { prefix, count, valueBytes, endpoints, inFlight = 4, keysPerTxn = MAX_KEYS_PER_TXN } = options;
  let next = 0;
  const work = async (client: MemberClient): Promise<void> => {
    while (next < count) {
      const from = next;
      next = Math.min(count, from + keysPerTxn);
      const success = Array.from({ length: next - from }, (_, offset) => {
        const key = bulkKey(prefix, from + offset);
        const value = { key: bytesOf(key), value: bytesOf(key.padEnd(valueBytes, "v")) };
        return { request: { case: "requestPut", value } } as const;
      });
      // On a busy machine, this load can cause a leader change. Retrying is safe because it writes the same keys and
      // values.
      await eventually(
        "a batch of keys is written",
        () => client.call(KV.method.txn, { success }, { timeoutMs: TXN_TIMEOUT_MS }),
        {
          withinMs: TXN_TIMEOUT_MS,
          everyMs: 250,
        },
      );
    }
  };
  const clients = endpoints.map((endpoint) => new MemberClient(endpoint));
  try {
    await Promise.all(clients.flatMap((client) => Array.from({ length: inFlight }, () => work(client))));
  } finally {
    for (const client of clients) client.close();
  }
}

export interface Latencies {
  readonly count: number;
  readonly failed: number;
  /** The median latency in milliseconds. */
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** A client that repeatedly puts one key and records the latency of each put. */
export class LatencyProbe {
  readonly #client: MemberClient;
  readonly #key: string;
  readonly #times: number[] = [];
  readonly #running: Promise<void>;
  #failed = 0;
  #stopping = false;

  /** Starts probing immediately. */
  constructor(endpoint: string, key: string) {
    this.#client = new MemberClient(endpoint);
    this.#key = key;
    this.#running = this.#probe();
  }

  async stop(): Promise<Latencies> {
    this.#stopping = true;
    await this.#running;
    this.#client.close();
    return summarize(this.#times, this.#failed);
  }

  async #probe(): Promise<void> {
    for (let number = 0; !this.#stopping; number++) {
      const sent = performance.now();
      try {
        await this.#client.put(this.#key, String(number), { timeoutMs: 30_000 });
      } catch {
        this.#failed++;
      }
      this.#times.push(performance.now() - sent);
    }
  }
}

/** Computes the percentiles of `times`, which are in milliseconds and need not be sorted. */
function summarize(times: readonly number[], failed = 0): Latencies {
  const sorted = times.toSorted((a, b) => a - b);
  const at = (quantile: number): number =>
    sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * quantile))] ?? 0;
  return { count: sorted.length, failed, medianMs: at(0.5), p99Ms: at(0.99), maxMs: at(1) };
}
