/** Reads and watches Consul's services and keys. During an outage, reads are retried and watches yield nothing. */
import type { WatchCall } from "../../../client/connection/store.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import type { ServicesView, ServiceView } from "../../../client/discovery/registry/discovery.ts";
import type { Instance } from "../../../client/discovery/registry/instance.ts";
import { Activity, isTransient } from "../../../client/drivers/policy/failure-policy.ts";
import { describeNamed } from "../../../client/kv/names.ts";
import type { ConsulApi } from "../api.ts";
import type { ApiResponse } from "../responses.ts";
import { fitsInPath, healthPath, pathOf } from "./definition.ts";
import { type HealthEntry, instancesOf } from "./instances.ts";
import { type CatalogVersion, forEachService, pauseAfter, ServiceWatcher } from "./service-watcher.ts";

/** Limits the request rate of a watch on data that changes constantly. */
const WATCH_PAUSE_MS = 50;
const PROBE_INTERVAL_MS = 3_000;
/** A template's keys can hold bulk data, so they are polled only if this many blocking queries are open. */
const KEY_QUERY_LIMIT = 32;
const KEY_POLL_MS = 1_000;

/** An entry of the key-value store. `Value` is base64, or null if it is empty. */
export interface KeyEntry {
  readonly Key: string;
  readonly Value: string | null;
}

/** Reads at once, or else waits until the result may differ from `seen`. */
type Read<T> = (seen: T | undefined) => Promise<T>;
type Services = ReadonlyMap<string, readonly Instance[]>;

export class Catalog {
  readonly #api: ConsulApi;
  readonly #watcher: ServiceWatcher;

  constructor(api: ConsulApi) {
    this.#api = api;
    this.#watcher = new ServiceWatcher(api);
  }

  instances(service: string, call: WatchCall): Promise<readonly Instance[]> {
    const activity = new Activity(this.#api.progress, describeNamed("service", service), "call");
    return this.#api.retry(activity, () => this.#instances(service, call), call);
  }

  /** Returns the instances of all services. Consul has no single request for this, so it sends one per service. */
  all(call: WatchCall): Promise<Services> {
    return this.#all(new Activity(this.#api.progress, "the list of services", "call"), call);
  }

  /** Watches one service. Like every watch of this class, it may yield a result that has not changed. */
  async *watch(service: string, call: WatchCall): AsyncGenerator<ServiceView> {
    const path = healthPath(service);
    const responses = this.#follow<HealthEntry[]>(describeNamed("service", service), call, (seen) =>
      seen === undefined ? this.#get(path, call) : this.#watcher.next(path, seen, call),
    );
    for await (const { index, value } of responses)
      yield { service, revision: index, instances: instancesOf(service, value) };
  }

  watchAll(call: WatchCall): AsyncGenerator<ServicesView> {
    const activity = new Activity(this.#api.progress, "the watch of all services", "longRunning");
    const nextVersion = this.#resuming<CatalogVersion>(activity, call, async (seen) => {
      if (seen !== undefined) await this.#watcher.anyChange(seen, call);
      return await this.#watcher.version(call);
    });
    let last = { id: "", count: 0 };
    const next = async (): Promise<ServicesView> => {
      let version = await nextVersion();
      while (version.id === last.id) {
        await this.#api.pause(pauseAfter(0), call);
        version = await nextVersion();
      }
      const services = await this.#all(activity, call);
      last = { id: version.id, count: services.size };
      return { revision: Math.max(...version.indexes), services };
    };
    return this.#repeat(call, () => pauseAfter(last.count), next);
  }

  async *watchKeys(key: string, isPrefix: boolean, call: WatchCall): AsyncGenerator<readonly KeyEntry[]> {
    const path = pathOf("kv", key);
    const options = { ...call, query: { ...this.#api.consistency, ...(isPrefix && { recurse: "" }) } };
    const responses = this.#follow<KeyEntry[]>(describeNamed("key", key), call, async (seen) => {
      if (seen !== undefined) {
        const query = this.#api.block<KeyEntry[]>(path, seen.index, { ...options, limit: KEY_QUERY_LIMIT });
        if (query !== undefined) return await query;
        await this.#api.pause(KEY_POLL_MS, call);
      }
      return await this.#api.request("GET", path, options);
    });
    for await (const { value = [] } of responses) yield value;
  }

  /**
   * Probes Consul in the background. Yields the reason if it is unavailable, and otherwise null. Turns the stall
   * warnings off, because the caller reports outages itself.
   */
  outages(): AsyncGenerator<string | null> {
    this.#api.progress.isSilent = true;
    const call = { background: true };
    const probe = async (): Promise<string | null> => {
      try {
        // A small read with the same needs as the watches: a valid token and, unless reads are stale, a leader.
        await this.#get(healthPath("consul"), call);
        return null;
      } catch (error) {
        return isTransient(error) ? (error as Error).message : null;
      }
    };
    return this.#repeat(call, () => PROBE_INTERVAL_MS, probe);
  }

  async #all(activity: Activity, call: WatchCall): Promise<Services> {
    const { value = {} } = await this.#api.retry(activity, () => this.#get<object>("catalog/services", call), call);
    const names = Object.keys(value).filter((name) => fitsInPath(`${name}/`));
    const services = new Map<string, readonly Instance[]>(names.map((name) => [name, []]));
    await forEachService(names, async (name) => {
      services.set(name, await this.#api.retry(activity, () => this.#instances(name, call), call));
    });
    return new Map([...services].filter(([, instances]) => instances.length > 0));
  }

  async #instances(service: string, call: WatchCall): Promise<readonly Instance[]> {
    return instancesOf(service, (await this.#get<HealthEntry[]>(healthPath(service), call)).value);
  }

  #get<T>(path: string, call: WatchCall): Promise<ApiResponse<T>> {
    return this.#api.request("GET", path, { ...call, query: this.#api.consistency });
  }

  #follow<T>(description: string, call: WatchCall, read: Read<ApiResponse<T>>): AsyncGenerator<ApiResponse<T>> {
    const activity = new Activity(this.#api.progress, `the watch of ${description}`, "longRunning");
    return this.#repeat(call, () => WATCH_PAUSE_MS, this.#resuming(activity, call, read));
  }

  /** Retries `read`, and passes it its last result. After a failure it gets none, so that recovery shows at once. */
  #resuming<T>(activity: Activity, call: WatchCall, read: Read<T>): () => Promise<T> {
    let last: T | undefined;
    const next = async (): Promise<T> => {
      const seen = last;
      last = undefined;
      last = await read(seen);
      return last;
    };
    return () => this.#api.retry(activity, next, call);
  }

  /** Yields the result of `read` repeatedly. Ends without an error when the signal aborts or the client closes. */
  async *#repeat<T>(call: WatchCall, pauseMs: () => number, read: () => Promise<T>): AsyncGenerator<T> {
    try {
      for (;;) {
        yield await read();
        await this.#api.pause(pauseMs(), call);
      }
    } catch (error) {
      if (call.signal?.aborted !== true && !hasCode(error, "CLOSED")) throw error;
    }
  }
}
