/**
 * Implements `q.services` on Consul. `agent-publisher.ts` writes instances in the format of `definition.ts`, and
 * `catalog.ts` reads them.
 */

import type { CallOptions, WatchCall } from "../../../client/connection/store.ts";
import { type ContextOptions, OperationContext } from "../../../client/context/operation-context.ts";
import type { Caller, CallerOptions } from "../../../client/discovery/registry/caller.ts";
import {
  callerOf,
  changeDetector,
  filterInstances,
  type ServiceDiscovery,
  type ServicesView,
  type ServiceView,
  WATCH,
} from "../../../client/discovery/registry/discovery.ts";
import { closed, taken } from "../../../client/discovery/registry/errors.ts";
import type { Instance, InstanceFilter } from "../../../client/discovery/registry/instance.ts";
import type { LocalInstance } from "../../../client/discovery/registry/local-instance.ts";
import { FILTER } from "../../../client/discovery/registry/option-rules.ts";
import { REGISTER, type RegisterOptions, Registration } from "../../../client/discovery/registry/registration.ts";
import type { Environment } from "../../../environment.ts";
import { checkOptions, invalidArgument } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { nodeRandom } from "../../../shared/node/random.ts";
import type { ConsulApi } from "../api.ts";
import { AgentPublisher } from "./agent-publisher.ts";
import { Catalog } from "./catalog.ts";

const CLOSE_TIMEOUT_MS = 5_000;

export interface ServicesSettings {
  /** How long an instance stays listed after its last heartbeat. */
  readonly ttlMs: number;
  /** The default timeout for calls. */
  readonly timeoutMs: number;
}

export class ConsulServices implements ServiceDiscovery {
  readonly catalog: Catalog;
  readonly #api: ConsulApi;
  readonly #settings: ServicesSettings;
  readonly #environment: Pick<Environment, "clock" | "random">;
  readonly #publishers = new Set<AgentPublisher>();
  #isClosed = false;

  constructor(api: ConsulApi, settings: ServicesSettings) {
    this.#api = api;
    this.#environment = { clock: api.progress.clock, random: nodeRandom() };
    this.#settings = settings;
    this.catalog = new Catalog(api);
  }

  async register(given: RegisterOptions, call?: CallOptions): Promise<Registration> {
    const { session, ...options } = checkOptions<RegisterOptions & { session?: unknown }>(
      "services.register",
      given,
      REGISTER,
    );
    if (session !== undefined)
      throw invalidArgument("services.register: session is not supported on Consul: remove it");
    call = this.#callOptions("services.register", call);
    return await Registration.open(this.#environment, (local) => this.#publisherOf(local), options, call);
  }

  async instances(service: string, filter: InstanceFilter = {}, options?: CallOptions): Promise<readonly Instance[]> {
    filter = checkOptions("services.instances", filter, FILTER);
    using ctx = new OperationContext(nodeClock, this.#callOptions("services.instances", options));
    return filterInstances(await this.catalog.instances(service, { signal: ctx.signal }), filter);
  }

  async list(options?: CallOptions): Promise<ReadonlyMap<string, readonly Instance[]>> {
    using ctx = new OperationContext(nodeClock, this.#callOptions("services.list", options));
    return await this.catalog.all({ signal: ctx.signal });
  }

  async *watch(
    service: string,
    filter: InstanceFilter = {},
    options: WatchCall = {},
  ): AsyncGenerator<ServiceView, void, undefined> {
    options = checkOptions("services.watch", options, WATCH);
    filter = checkOptions("services.watch", filter, FILTER);
    this.#assertOpen();
    const hasChanged = changeDetector();
    for await (const view of this.catalog.watch(service, options)) {
      const instances = filterInstances(view.instances, filter);
      if (hasChanged(instances)) yield { ...view, instances };
    }
  }

  async *watchAll(options: WatchCall = {}): AsyncGenerator<ServicesView, void, undefined> {
    options = checkOptions("services.watchAll", options, WATCH);
    this.#assertOpen();
    const hasChanged = changeDetector();
    for await (const view of this.catalog.watchAll(options)) {
      if (hasChanged([...view.services.values()].flat())) yield view;
    }
  }

  caller(service: string, options: CallerOptions = {}): Caller {
    return callerOf(this, this.#environment, service, options);
  }

  /** Deregisters this client's instances. Any that cannot be removed in time expire with their TTL. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const { local } of this.#publishers) local.finish(closed("the client"));
    using ctx = new OperationContext(nodeClock, { timeoutMs: CLOSE_TIMEOUT_MS });
    await Promise.allSettled([...this.#publishers].map(({ stopped }) => ctx.raceKeepingAlive(stopped)));
  }

  #publisherOf(local: LocalInstance): AgentPublisher {
    const publisher = new AgentPublisher(this.#api, local, this.#settings.ttlMs);
    for (const other of this.#publishers) {
      if (other.serviceId === publisher.serviceId && !other.local.signal.aborted) throw taken(local.label, other.owner);
    }
    this.#publishers.add(publisher);
    local.signal.addEventListener("abort", () => void publisher.stopped.then(() => this.#publishers.delete(publisher)));
    return publisher;
  }

  #callOptions(name: string, options?: CallOptions): ContextOptions {
    this.#assertOpen();
    return { label: `${name} on Consul`, timeoutMs: this.#settings.timeoutMs, ...checkOptions(name, options, is.CALL) };
  }

  #assertOpen(): void {
    if (this.#isClosed) throw closed("the client");
  }
}
