/**
 * Waits for changes of keys with a bounded number of connections. The first few keys get a blocking query each. The
 * others are polled in batches at a constant request rate. One blocking query on their common prefix would make the
 * servers scan unrelated keys after every write.
 */

import { Activity, isTransient } from "../../client/drivers/policy/failure-policy.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { type ConsulApi, waitFor } from "./api.ts";
import { blockingRead, type Entry, MAX_OPERATIONS, read, readMany, type Snapshot } from "./kv.ts";

const POLL_MS = 500;
/** A holder only looks for a forced release, so it polls less often, and leaves blocking queries for waiters. */
const HOLDER_POLL_MS = 2_000;
const HOLDER_QUERY_LIMIT = 2;
const BACKGROUND = { background: true };

interface Watch {
  readonly version: string;
  readonly role: "holder" | "waiter";
  readonly resolve: (state: Promise<Snapshot>) => void;
}

export class KeyWatcher {
  readonly #api: ConsulApi;
  /** The polled keys, least recently polled first. */
  readonly #polled = new Map<string, Set<Watch>>();
  #isPolling = false;

  constructor(api: ConsulApi) {
    this.#api = api;
  }

  /** Like `read`, but waits until the result may differ from `seen`. Does not keep the process alive. */
  async next(key: string, seen: Snapshot, role: Watch["role"], signal: AbortSignal): Promise<Snapshot> {
    const limit = role === "holder" ? { limit: HOLDER_QUERY_LIMIT } : {};
    const query = blockingRead(this.#api, key, seen.index, { signal, ...limit });
    if (query !== undefined) return await query;
    const { promise, resolve } = Promise.withResolvers<Snapshot>();
    const watch = { version: versionOf(key, [...seen.entries.values()]), role, resolve };
    const watches = this.#polled.get(key) ?? new Set();
    this.#polled.set(key, watches.add(watch));
    // Polling fails only when the client closes, which also aborts every signal.
    if (!this.#isPolling) outsideTrace(() => this.#poll()).catch(() => undefined);
    try {
      return await waitFor(promise, { signal, background: true });
    } finally {
      watches.delete(watch);
      if (watches.size === 0 && this.#polled.get(key) === watches) this.#polled.delete(key);
    }
  }

  async #poll(): Promise<void> {
    const activity = new Activity(this.#api.progress, "the watched keys", "longRunning");
    const hasWaiter = (): boolean =>
      [...this.#polled.values()].some((watches) => [...watches].some(({ role }) => role === "waiter"));
    this.#isPolling = true;
    try {
      for (let pausedMs = POLL_MS; this.#polled.size > 0; pausedMs += POLL_MS) {
        await this.#api.pause(POLL_MS, BACKGROUND);
        if (pausedMs < HOLDER_POLL_MS && !hasWaiter()) continue;
        pausedMs = 0;
        await this.#pollBatch(activity);
      }
    } finally {
      this.#isPolling = false;
      activity.end();
    }
  }

  async #pollBatch(activity: Activity): Promise<void> {
    const batch = [...this.#polled].slice(0, MAX_OPERATIONS);
    if (batch.length === 0) return;
    for (const [key, watches] of batch) {
      this.#polled.delete(key);
      this.#polled.set(key, watches);
    }
    let entries: readonly Entry[] | undefined;
    try {
      const keys = batch.map(([key]) => key);
      entries = await readMany(this.#api, keys);
      activity.progressed();
    } catch (error) {
      // After any other error, the keys are read one by one, which succeeds or gives each caller its own error.
      if (isTransient(error)) return activity.failed(error);
      activity.end();
    }
    for (const [key, watches] of batch) {
      const version = entries && versionOf(key, entries);
      let state: Promise<Snapshot> | undefined;
      for (const watch of watches) {
        if (watch.version === version) continue;
        watches.delete(watch);
        state ??= read(this.#api, key);
        watch.resolve(state);
      }
    }
  }
}

/** Identifies the state of a key, or of all keys below it if it ends with a slash. */
function versionOf(key: string, entries: readonly Entry[]): string {
  const own = entries.filter(({ Key }) => (key.endsWith("/") ? Key.startsWith(key) : Key === key));
  // A batch contains an entry twice if two of its prefixes overlap.
  return [...new Set(own.map(({ Key, ModifyIndex }) => `${ModifyIndex} ${Key}`))].sort().join("\n");
}
