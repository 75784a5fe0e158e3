/** Defines the backend-neutral interface of service discovery, and the code that its implementations share. */
import { checkOptions, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { CallOptions, Store, WatchCall } from "../../connection/store.ts";
import { CALLER, Caller, type CallerOptions } from "./caller.ts";
import { type Instance, type InstanceFilter, matchesFilter } from "./instance.ts";
import type { RegisterOptions, Registration } from "./registration.ts";

/** The instances of one service at a revision, sorted by ID. */
export interface ServiceView {
  readonly service: string;
  readonly revision: number;
  readonly instances: readonly Instance[];
}

/** All services at a revision. */
export interface ServicesView {
  readonly revision: number;
  /** Each service's instances, sorted by ID. Services without instances are omitted. */
  readonly services: ReadonlyMap<string, readonly Instance[]>;
}

/**
 * The type of `q.services` on every backend with service discovery. `serviceFetch`, `serveDns` and the other adapters
 * accept it.
 */
export interface ServiceDiscovery {
  /**
   * Registers an instance until it is released or its process exits.
   * @throws QuorateError `TAKEN` if the ID is in use
   */
  register(options: RegisterOptions, call?: CallOptions): Promise<Registration>;
  /** Returns a service's instances; by default, only those that are up. */
  instances(service: string, filter?: InstanceFilter, options?: CallOptions): Promise<readonly Instance[]>;
  /** Returns all services with all their instances, in any state. */
  list(options?: CallOptions): Promise<ReadonlyMap<string, readonly Instance[]>>;
  /** Yields a service's instances now and whenever they change, until `signal` is aborted. */
  watch(service: string, filter?: InstanceFilter, options?: WatchCall): AsyncGenerator<ServiceView, void, undefined>;
  /** Yields all services now and whenever they change, until `signal` is aborted. */
  watchAll(options?: WatchCall): AsyncGenerator<ServicesView, void, undefined>;
  /** Returns a load-balancing client for a service. Reuse it, and close it when done. */
  caller(service: string, options?: CallerOptions): Caller;
}

export const WATCH: Spec<WatchCall> = { ...is.SIGNAL, background: is.boolean };

export function callerOf(
  services: ServiceDiscovery,
  environment: Pick<Store, "clock" | "random">,
  service: string,
  options: CallerOptions,
): Caller {
  is.nameOf("service")(service, "services.caller", "service");
  options = checkOptions("services.caller", options, CALLER);
  const { filter } = options;
  const watch = (signal: AbortSignal) => services.watch(service, filter, { signal, background: true });
  return new Caller(service, environment, watch, options);
}

export function filterInstances(instances: readonly Instance[] = [], filter: InstanceFilter): readonly Instance[] {
  return instances.filter((instance) => matchesFilter(instance, filter));
}

/**
 * Returns a function that reports whether a list of instances differs from the list passed to its previous call. The
 * first call returns true.
 */
export function changeDetector(): (instances: readonly Instance[]) => boolean {
  let last: string | null = null;
  return (instances) => {
    const previous = last;
    last = JSON.stringify(instances, (_key, value: unknown) => (typeof value === "bigint" ? String(value) : value));
    return last !== previous;
  };
}
