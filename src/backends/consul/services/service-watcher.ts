/**
 * Waits for changes of services with a bounded number of connections. The first few services get a blocking query each.
 * The others share two queries that return after any change of the catalog, and are then read again.
 */

import { Activity } from "../../../client/drivers/policy/failure-policy.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { type ConsulApi, type WaitOptions, waitFor } from "../api.ts";
import type { ApiResponse } from "../responses.ts";

/** Together, these queries cover all instances and checks. The filter keeps the second response empty. */
const CATALOG_QUERIES = [
  { path: "catalog/services", query: {} },
  { path: "health/state/any", query: { filter: 'CheckID == ""' } },
];
/** The queries miss changes of a node's address or of the token's permissions, so a version expires after this time. */
const VERSION_TTL_MS = 60_000;
/** These limit the request rate for a catalog that changes constantly. */
const MIN_PAUSE_MS = 500;
const PAUSE_PER_SERVICE_MS = 30;
/** Leaves connections free for heartbeats while many services are read. */
const CONCURRENT_READS = 4;
const BACKGROUND = { background: true };

/** The state of the whole catalog. Read it before the services, so that a later change gives another `id`. */
export interface CatalogVersion {
  readonly id: string;
  readonly indexes: readonly number[];
}

interface Watch {
  readonly seen: string;
  readonly result: PromiseWithResolvers<ApiResponse<unknown>>;
  /** The version at which `seen` was last confirmed. */
  confirmed?: string;
}

export class ServiceWatcher {
  readonly #api: ConsulApi;
  readonly #shared = new Map<string, Set<Watch>>();
  /** Aborted when the set of watches changes. Undefined if `#run` is not running. */
  #changed: AbortController | undefined;

  constructor(api: ConsulApi) {
    this.#api = api;
  }

  /** Reads a service's path once its response may differ from `seen`. */
  async next<T>(path: string, seen: ApiResponse<T>, call: WaitOptions): Promise<ApiResponse<T>> {
    const query = this.#api.block<T>(path, seen.index, { ...call, query: this.#api.consistency });
    if (query !== undefined) return await query;
    const watch: Watch = { seen: JSON.stringify(seen.value), result: Promise.withResolvers() };
    const watches = this.#shared.get(path) ?? new Set();
    this.#shared.set(path, watches.add(watch));
    if (this.#changed === undefined) void outsideTrace(() => this.#run());
    else this.#changed.abort();
    try {
      return (await waitFor(watch.result.promise, call)) as ApiResponse<T>;
    } finally {
      watches.delete(watch);
      if (watches.size === 0) this.#shared.delete(path);
    }
  }

  async version(call: WaitOptions): Promise<CatalogVersion> {
    const reads = CATALOG_QUERIES.map(({ path, query }) =>
      this.#api.request("GET", path, { ...call, query: { ...query, ...this.#api.consistency } }),
    );
    const indexes = (await Promise.all(reads)).map(({ index }) => index);
    return { id: `${indexes.join()} ${Math.floor(nodeClock.now() / VERSION_TTL_MS)}`, indexes };
  }

  /** Waits until the catalog may have changed since `version`. */
  async anyChange({ indexes }: CatalogVersion, call: WaitOptions): Promise<void> {
    const done = new AbortController();
    const signal = AbortSignal.any([done.signal, ...(call.signal === undefined ? [] : [call.signal])]);
    const queries = CATALOG_QUERIES.map(async ({ path, query }, at) => {
      const options = { ...call, signal, query: { ...query, ...this.#api.consistency }, limit: Infinity };
      await this.#api.block(path, indexes[at] ?? 0, options);
    });
    await Promise.race(queries).finally(() => done.abort());
  }

  async #run(): Promise<void> {
    const activity = new Activity(this.#api.progress, "the watched services", "longRunning");
    // Every watch has had a response, so a refusal may be temporary.
    activity.progressed();
    let version: CatalogVersion | undefined;
    const round = async (): Promise<number> => {
      const seen = version;
      version = undefined;
      const signal = this.#changed?.signal;
      if (seen !== undefined) {
        await this.anyChange(seen, { signal, background: true }).catch((error: unknown) => {
          if (signal?.aborted !== true) throw error;
        });
      }
      this.#changed = new AbortController();
      const current = await this.version(BACKGROUND);
      const count = await this.#readOutdated(current.id);
      version = current;
      return count;
    };
    try {
      while (this.#shared.size > 0) {
        const count = await this.#api.retry(activity, round, BACKGROUND);
        await this.#api.pause(pauseAfter(count), BACKGROUND);
      }
    } catch (error) {
      for (const watches of this.#shared.values()) for (const { result } of watches) result.reject(error);
    } finally {
      this.#changed = undefined;
    }
  }

  /** Reads the services that were not read at this version, and returns their number. */
  async #readOutdated(version: string): Promise<number> {
    const outdated = [...this.#shared].filter(([, all]) => [...all].some((one) => one.confirmed !== version));
    await forEachService(outdated, async ([path, all]) => {
      // A watch that is added during the read may have seen a later state.
      const watches = [...all];
      const response = await this.#api.request("GET", path, { ...BACKGROUND, query: this.#api.consistency });
      const current = JSON.stringify(response.value);
      for (const watch of watches) {
        watch.confirmed = version;
        if (watch.seen !== current) watch.result.resolve(response);
      }
    });
    return outdated.length;
  }
}

/** How long to pause after reading this many services. */
export function pauseAfter(services: number): number {
  return Math.max(MIN_PAUSE_MS, services * PAUSE_PER_SERVICE_MS);
}

export async function forEachService<T>(services: readonly T[], read: (service: T) => Promise<void>): Promise<void> {
  const pending = [...services].reverse();
  const readRest = async (): Promise<void> => {
    for (let next = pending.pop(); next !== undefined; next = pending.pop()) await read(next);
  };
  // After a failure, the other readers stop too.
  await Promise.all(Array.from({ length: CONCURRENT_READS }, readRest)).finally(() => pending.splice(0));
}
