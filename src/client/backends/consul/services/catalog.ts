/** Reads and watches Consul's services and keys. Every read is retried during an outage. */
import type { WatchCall } from "../../../connection/store.ts";
import { hasCode } from "../../../context/operation-context.ts";
import type { ServicesView, ServiceView } from "../../../discovery/registry/discovery.ts";
import type { Instance } from "../../../discovery/registry/instance.ts";
import { type ApiResponse, type ConsulApi, isTransient } from "../api.ts";
import { fitsInPath, healthPath, pathOf } from "./definition.ts";
import { type HealthEntry, instancesOf } from "./instances.ts";

/** Limits the request rate of a watch on data that changes constantly. */
const WATCH_PAUSE_MS = 50;
const WATCH_ALL_PAUSE_MS = 500;
const PROBE_INTERVAL_MS = 3_000;
/** Leaves connections free for heartbeats while all services are read. */
const CONCURRENT_READS = 4;

/** An entry of the key-value store. `Value` is base64, or null if it is empty. */
export interface KeyEntry {
  readonly Key: string;
  readonly Value: string | null;
}

export class Catalog {
  readonly #api: ConsulApi;

  constructor(api: ConsulApi) {
    this.#api = api;
  }

  async instances(service: string, call: WatchCall): Promise<readonly Instance[]> {
    return instancesOf(service, (await this.#api.watch<HealthEntry[]>(healthPath(service), 0, call)).value);
  }

  /** Returns the instances of all services. Consul has no single request for this, so it sends one per service. */
  async all(call: WatchCall): Promise<ReadonlyMap<string, readonly Instance[]>> {
    const { value = {} } = await this.#api.watch<object>("catalog/services", 0, call);
    const names = Object.keys(value).filter((name) => fitsInPath(`${name}/`));
    const services = new Map<string, readonly Instance[]>(names.map((name) => [name, []]));
    const pending = names.values();
    const readRest = async (): Promise<void> => {
      for (const name of pending) services.set(name, await this.instances(name, call));
    };
    await Promise.all(Array.from({ length: CONCURRENT_READS }, readRest));
    return new Map([...services].filter(([, instances]) => instances.length > 0));
  }

  /** Watches one service. Like every watch of this class, it may yield a result that has not changed. */
  async *watch(service: string, call: WatchCall): AsyncGenerator<ServiceView> {
    for await (const { index, value } of this.#follow<HealthEntry[]>(healthPath(service), call))
      yield { service, revision: index, instances: instancesOf(service, value) };
  }

  watchAll(call: WatchCall): AsyncGenerator<ServicesView> {
    const paths = ["catalog/services", "health/state/any"];
    let indexes: readonly number[] = [];
    return this.#repeat(call, WATCH_ALL_PAUSE_MS, async () => {
      if (indexes.length > 0) await this.#anyChange(paths, indexes, call);
      // The indexes are read first, so that a change during `all` triggers another round.
      indexes = await Promise.all(paths.map(async (path) => (await this.#api.watch(path, 0, call)).index));
      return { revision: Math.max(...indexes), services: await this.all(call) };
    });
  }

  async *watchKeys(key: string, isPrefix: boolean, call: WatchCall): AsyncGenerator<readonly KeyEntry[]> {
    for await (const { value = [] } of this.#follow<KeyEntry[]>(
      pathOf("kv", key),
      call,
      isPrefix ? { recurse: "" } : {},
    ))
      yield value;
  }

  /** Probes Consul in the background. Yields the reason if it is unavailable, and otherwise null. */
  outages(): AsyncGenerator<string | null> {
    const call = { background: true };
    return this.#repeat(call, PROBE_INTERVAL_MS, async () => {
      try {
        // A small read that needs a leader and a valid token, as the watches do.
        await this.#api.request("GET", healthPath("consul"), call);
        return null;
      } catch (error) {
        return isTransient(error) ? error.message : null;
      }
    });
  }

  async #anyChange(paths: readonly string[], indexes: readonly number[], call: WatchCall): Promise<void> {
    const done = new AbortController();
    const signal = AbortSignal.any([done.signal, ...(call.signal === undefined ? [] : [call.signal])]);
    try {
      await Promise.race(paths.map((path, at) => this.#api.watch(path, indexes[at] ?? 0, { ...call, signal })));
    } finally {
      done.abort();
    }
  }

  #follow<T>(path: string, call: WatchCall, query: Record<string, string> = {}): AsyncGenerator<ApiResponse<T>> {
    let index = 0;
    return this.#repeat(call, WATCH_PAUSE_MS, async () => {
      const response = await this.#api.watch<T>(path, index, { ...call, query });
      index = Math.max(1, response.index);
      return response;
    });
  }

  /** Yields the result of `read` repeatedly. Ends without an error when the signal aborts or the client closes. */
  async *#repeat<T>(call: WatchCall, pauseMs: number, read: () => Promise<T>): AsyncGenerator<T> {
    try {
      for (;;) {
        yield await read();
        await this.#api.pause(pauseMs, call);
      }
    } catch (error) {
      if (call.signal?.aborted !== true && !hasCode(error, "CLOSED")) throw error;
    }
  }
}
