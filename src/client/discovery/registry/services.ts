/**
 * Service discovery: registration, health checks and load-balanced calls.
 *
 * The `client/discovery/` module is built on the `Store` interface (`client/connection/store.ts`):
 *
 *     registry/   services.ts, registration.ts, health.ts      registering an instance
 *                 instance-snapshot.ts, instance.ts, keys.ts   the stored data, and reading it
 *                 caller.ts, call-policy.ts                    load-balanced calls with retries
 *     checks/     health checks that need sockets or child processes
 *     adapters/   integrations with fetch, undici and grpc-js
 *     dns/        a DNS server for clients that cannot use this library
 *
 * Guarantees: a watcher sees a service's instances as of a single revision, and gets a new view after changes, across
 * any failure. While the store is unreachable, it keeps the last view. `registry/` performs IO only through injected
 * interfaces.
 *
 * This module must not depend on recipes, on how sessions are kept alive, or on the protocol that services speak.
 */

import { checkOptions } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { byteStringOfText, textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import type { CallOptions, ReadOptions, Store, WatchCall } from "../../connection/store.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { listAndWatch } from "../../kv/list-and-watch.ts";
import { readKeys } from "../../kv/multi-read.ts";
import { comparison, deleteOp, isAbsent, isCreatedAt, prefixRange, putOp, rangeRequest } from "../../kv/requests.ts";
import { retryTurn } from "../../kv/turns.ts";
import { settleWrites, writeInOrder } from "../../session/ordered-writes.ts";
import type { RegistrySessions } from "../../session/session.ts";
import type { Caller, CallerOptions } from "./caller.ts";
import {
  callerOf,
  changeDetector,
  filterInstances,
  type ServiceDiscovery,
  type ServicesView,
  type ServiceView,
  WATCH,
} from "./discovery.ts";
import { noInstance } from "./errors.ts";
import type { Instance, InstanceFilter } from "./instance.ts";
import {
  cachingDecoder,
  copyInstance,
  decodeOverride,
  encodeOverride,
  firstFenceOf,
  instancesByService,
} from "./instance-snapshot.ts";
import { ALL_SERVICES, parseServiceKey, serviceKey, servicePrefix } from "./keys.ts";
import { FILTER } from "./option-rules.ts";
import { REGISTER, type RegisterOptions, Registration } from "./registration.ts";
import { StorePublisher } from "./store-publisher.ts";

const KEEP_DRAIN_MS = 7 * 86_400_000;
const MAX_DELETED_DRAINS = 16;

/**
 * Service discovery: registers, lists, watches and calls service instances.
 *
 * @example
 * ```ts
 * await using here = await q.services.register({ service: "shop", address: "10.0.0.7", port: 8080 });
 * for await (const { instances } of q.services.watch("shop")) console.log(instances.length);
 * ```
 */
export class Services implements ServiceDiscovery {
  readonly #sessions: RegistrySessions;

  /** @internal Use `q.services`. */
  constructor(sessions: RegistrySessions) {
    this.#sessions = sessions;
  }

  get store(): Store {
    return this.#sessions.store;
  }

  /**
   * Registers an instance until it is released or its process exits.
   *
   * If a crashed process has left an instance with the same ID, address and port, it waits for that one to expire.
   *
   * If the process is still alive, the call throws `TAKEN` once that renews its session, by default within 4 s. An
   * instance
   * with another address or port, or of the same session, gives `TAKEN` at once.
   *
   * @param given `session` defaults to the client's shared session, which is replaced if it is lost
   * @throws QuorateError `TAKEN` if the ID is in use, or still is after `timeoutMs`; `INVALID_ARGUMENT` for an invalid field
   */
  async register(
    given: RegisterOptions & { readonly session?: RegistrySessions },
    call?: CallOptions,
  ): Promise<Registration> {
    const { session, ...options } = checkOptions("services.register", given, REGISTER);
    call = checkOptions("services.register", call, is.CALL);
    const sessions = session ?? this.#sessions;
    return await Registration.open(sessions.store, (local) => new StorePublisher(sessions, local), options, call);
  }

  /** Returns a service's instances; by default, only those that are up. */
  async instances(service: string, filter: InstanceFilter = {}, options?: ReadOptions): Promise<readonly Instance[]> {
    options = checkOptions("services.instances", options, is.READ);
    filter = checkOptions("services.instances", filter, FILTER);
    const kvs = await this.#read(servicePrefix(service), options);
    return filterInstances(instancesByService(kvs).get(service), filter);
  }

  /** Returns all services with all their instances, in any state. */
  async list(options?: ReadOptions): Promise<ReadonlyMap<string, readonly Instance[]>> {
    options = checkOptions("services.list", options, is.READ);
    return instancesByService(await this.#read(ALL_SERVICES, options));
  }

  /** Yields a service's matching instances now and whenever they change, until `signal` is aborted. */
  async *watch(
    service: string,
    filter: InstanceFilter = {},
    options: WatchCall = {},
  ): AsyncGenerator<ServiceView, void, undefined> {
    options = checkOptions("services.watch", options, WATCH);
    filter = checkOptions("services.watch", filter, FILTER);
    const hasChanged = changeDetector();
    const decode = cachingDecoder();
    for await (const { revision, kvs } of listAndWatch(this.store, prefixRange(servicePrefix(service)), options)) {
      const instances = filterInstances(instancesByService(kvs.values(), decode).get(service), filter);
      if (hasChanged(instances)) yield { service, revision, instances: instances.map(copyInstance) };
    }
  }

  /** Yields all services now and after every change, until `signal` is aborted. */
  async *watchAll(options: WatchCall = {}): AsyncGenerator<ServicesView, void, undefined> {
    options = checkOptions("services.watchAll", options, WATCH);
    const decode = cachingDecoder();
    for await (const { revision, kvs } of listAndWatch(this.store, prefixRange(ALL_SERVICES), options)) {
      const services = new Map<string, readonly Instance[]>();
      for (const [name, instances] of instancesByService(kvs.values(), decode))
        services.set(name, instances.map(copyInstance));
      yield { revision, services };
    }
  }

  /** Returns a load-balancing client for a service. Reuse it, and close it when done. */
  caller(service: string, options: CallerOptions = {}): Caller {
    return callerOf(this, this.store, service, options);
  }

  /**
   * Marks an instance as draining until `resume`, or until its registration ends. It survives the loss of the
   * instance's session. The instance may belong to any process. Does nothing if
   * `Services.maintenance` already applies to it.
   *
   * If a drain is over a week old and its instance is absent, a later `drain()` of that service deletes it.
   *
   * @throws QuorateError `NO_INSTANCE` if no instance has this ID
   */
  async drain(service: string, id: string, reason = "", options?: CallOptions): Promise<void> {
    reason = is.remark(reason, "services.drain", "reason");
    options = checkOptions("services.drain", options, is.CALL);
    const key = serviceKey({ service, kind: "instance", id });
    const overrideKey = serviceKey({ service, kind: "order", id });
    using ctx = new OperationContext(this.store.clock, options);
    await settleWrites(this.store, ctx);
    const deletions = await this.#abandonedDrains(service, id, ctx);
    for (let isRetry = false; ; isRetry = true) {
      using _turn = isRetry ? await retryTurn(this.store, overrideKey, ctx) : null;
      const found = await readKeys(this.store, [key, overrideKey], ctx);
      const instanceKv = found.get(key);
      if (instanceKv === undefined) throw noInstance(service, `it has no instance ${JSON.stringify(id)}`);
      const overrideKv = found.get(overrideKey);
      // Maintenance takes precedence over draining and lasts longer, so keep it.
      if (overrideKv !== undefined && decodeOverride(textOf(overrideKv.value))?.state === "maintenance") return;
      const override = encodeOverride({
        state: "draining",
        reason,
        fence: String(instanceKv.createRevision),
        firstFence: firstFenceOf(instanceKv),
        at: this.store.clock.wallClock(),
      });
      const request = {
        compare: [
          isCreatedAt(key, instanceKv.createRevision),
          comparison(key, { lease: instanceKv.lease }),
          comparison(overrideKey, { modRevision: overrideKv?.modRevision ?? 0 }),
        ],
        success: [putOp(overrideKey, byteStringOfText(override)), ...deletions],
      };
      // If a comparison fails, the instance or its override changed concurrently, so read them again.
      if ((await writeInOrder(this.store, request, ctx)).succeeded) return;
    }
  }

  /** Returns the deletions of some old drains whose instances are gone. A drain must outlast sessions, so it has no lease. */
  async #abandonedDrains(service: string, exceptId: string, ctx: OperationContext): Promise<RequestOp[]> {
    const kvs = await this.#read(servicePrefix(service), ctx.callOptions()).catch((error: unknown) => {
      // A role may have access to one instance only.
      if (hasCode(error, "PERMISSION_DENIED")) return [];
      throw error;
    });
    const existing = new Set(kvs.map(({ key }) => key));
    const before = this.store.clock.wallClock() - KEEP_DRAIN_MS;
    const deletions = kvs.flatMap(({ key, value, modRevision }): RequestOp[] => {
      const parsed = parseServiceKey(key);
      if (parsed?.kind !== "order" || parsed.id === exceptId) return [];
      const [override, instanceKey] = [decodeOverride(textOf(value)), serviceKey({ ...parsed, kind: "instance" })];
      if (override?.state !== "draining" || (override.at ?? before) >= before || existing.has(instanceKey)) return [];
      const compare = [isAbsent(instanceKey), comparison(key, { modRevision })];
      return [{ type: "txn", request: { compare, success: [deleteOp(key)], failure: [] } }];
    });
    return deletions.slice(0, MAX_DELETED_DRAINS);
  }

  /** Puts an instance into maintenance until `resume`, even if it registers again. */
  async maintenance(service: string, id: string, reason: string, options?: CallOptions): Promise<void> {
    reason = is.remark(reason, "services.maintenance", "reason");
    options = checkOptions("services.maintenance", options, is.CALL);
    const override = byteStringOfText(encodeOverride({ state: "maintenance", reason }));
    await writeInOrder(this.store, { success: [putOp(serviceKey({ service, kind: "order", id }), override)] }, options);
  }

  /** Undoes `Services.drain` and `Services.maintenance` for an instance. */
  async resume(service: string, id: string, options?: CallOptions): Promise<void> {
    options = checkOptions("services.resume", options, is.CALL);
    await writeInOrder(this.store, { success: [deleteOp(serviceKey({ service, kind: "order", id }))] }, options);
  }

  async #read(prefix: ByteString, options?: ReadOptions): Promise<readonly KeyValue[]> {
    const { key, rangeEnd } = prefixRange(prefix);
    return (await this.store.range(rangeRequest(key, { rangeEnd }), options)).kvs;
  }
}
