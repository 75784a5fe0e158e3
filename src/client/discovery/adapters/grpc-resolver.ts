/**
 * Names of services for `@grpc/grpc-js`: a client of `quorate:shop` calls the instances of "shop" in turn, as they come and
 * go. Calls that are under way with an instance that drains come to their end; new ones go elsewhere.
 *
 * Written for grpc-js from 1.14 on, which its program hands in: this package does not bring it along.
 */

import { isError } from "../../../errors.ts";
import { checkOptions, invalidArgument, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { ServiceDiscovery } from "../registry/discovery.ts";
import type { InstanceFilter } from "../registry/instance.ts";
import { servicePrefix } from "../registry/keys.ts";
import { callerFilter, registry } from "../registry/option-rules.ts";

/** The parts of `@grpc/grpc-js` that the resolver uses. Pass the result of `import * as grpc from "@grpc/grpc-js"`. */
export interface GrpcLibrary {
  readonly Metadata: new () => object;
  readonly status: { readonly UNAVAILABLE: number };
  readonly experimental: {
    /** Registers a resolver class, whose type is internal to grpc-js. */
    registerResolver(scheme: string, resolver: never): void;
  };
}

/** Options for `registerQuorateResolver`. */
export interface GrpcResolverOptions {
  /** The URI scheme of channel targets. Default: `quorate`. */
  readonly scheme?: string;
  /** Selects among the healthy instances. Default: all of them. */
  readonly filter?: Pick<InstanceFilter, "tags" | "zone">;
}

const RESOLVER: Spec<GrpcResolverOptions> = {
  scheme: is.matching(/^[A-Za-z][A-Za-z0-9+.-]*$/, 'a letter followed by letters, digits, "+", "." or "-"'),
  filter: callerFilter,
};

/** The parts of `quorate:shop`. */
interface Target {
  readonly path: string;
}

type StatusOr<T> =
  | { readonly ok: true; readonly value: T }
  | {
      readonly ok: false;
      readonly error: { readonly code: number; readonly details: string; readonly metadata: object };
    };

interface Endpoint {
  readonly addresses: readonly { readonly host: string; readonly port: number }[];
}

/** Is told of the addresses of one channel's target, or why there are none. */
type Listener = (
  endpoints: StatusOr<readonly Endpoint[]>,
  attributes: object,
  serviceConfig: StatusOr<object> | null,
  note: string,
) => boolean;

/** The option of a channel by which a program chooses itself how calls are spread. */
const SERVICE_CONFIG = "grpc.service_config";
const ROUND_ROBIN_CONFIG = {
  ok: true,
  value: { loadBalancingConfig: [{ round_robin: {} }], methodConfig: [] },
} as const;

/**
 * Registers a grpc-js name resolver backed by service discovery. Call it once per process, before creating a channel.
 * Calls are balanced round-robin unless the channel sets `grpc.service_config`. Instance weights are ignored.
 *
 * @throws QuorateError `INVALID_ARGUMENT` if the scheme is not a valid URI scheme
 * @example
 * ```ts
 * import * as grpc from "@grpc/grpc-js";
 * registerQuorateResolver(grpc, q.services);
 * const shop = new ShopClient("quorate:shop", grpc.credentials.createInsecure());
 * ```
 */
export function registerQuorateResolver(
  grpc: GrpcLibrary,
  services: ServiceDiscovery,
  options: GrpcResolverOptions = {},
): void {
  is.objectWith("the module @grpc/grpc-js", "experimental")(grpc, "registerQuorateResolver", "grpc");
  registry(services, "registerQuorateResolver", "services");
  options = checkOptions("registerQuorateResolver", options, RESOLVER);
  const { scheme = "quorate", filter = {} } = options;

  /** grpc-js makes one of these for each channel. */
  class ServiceResolver {
    readonly #service: string;
    readonly #listener: Listener;
    readonly #config: typeof ROUND_ROBIN_CONFIG | null;
    /** Null: it does not watch. */
    #watching: AbortController | null = null;

    constructor(target: Target, listener: Listener, channel: Readonly<Record<string, unknown>>) {
      if (typeof listener !== "function") {
        throw invalidArgument("this version of @grpc/grpc-js has an unsupported resolver API: use 1.14 or newer");
      }
      this.#service = serviceOf(target);
      this.#listener = listener;
      this.#config = channel[SERVICE_CONFIG] === undefined ? ROUND_ROBIN_CONFIG : null;
    }

    static getDefaultAuthority(target: Target): string {
      return serviceOf(target);
    }

    /** Is also called when a connection breaks; the watch tells all there is to be told. */
    updateResolution(): void {
      if (this.#watching !== null) return;
      const watching = new AbortController();
      this.#watching = watching;
      this.#watchInstances(watching.signal).catch((error: unknown) => {
        if (watching.signal.aborted) return;
        // It is asked again, later and later.
        this.#watching = null;
        this.#reportUnavailable(isError(error) ? error.message : String(error));
      });
    }

    destroy(): void {
      this.#watching?.abort();
      this.#watching = null;
    }

    async #watchInstances(signal: AbortSignal): Promise<void> {
      const service = this.#service;
      for await (const { instances } of services.watch(service, filter, { signal })) {
        if (signal.aborted) return;
        const endpoints = instances.map(({ address, port }) => ({ addresses: [{ host: address, port }] }));
        this.#listener({ ok: true, value: endpoints }, {}, this.#config, "");
        // None at all would let calls wait, also those that did not ask to.
        if (endpoints.length === 0) this.#reportUnavailable(`no instance of service ${JSON.stringify(service)} is up`);
      }
      if (!signal.aborted) throw new Error("the store is closed");
    }

    #reportUnavailable(details: string): void {
      const error = { code: grpc.status.UNAVAILABLE, details, metadata: new grpc.Metadata() };
      this.#listener({ ok: false, error }, {}, this.#config, "");
    }
  }

  grpc.experimental.registerResolver(scheme, ServiceResolver as never);
}

/** @throws QuorateError `INVALID_ARGUMENT` if a target names no service */
function serviceOf({ path }: Target): string {
  servicePrefix(path);
  return path;
}
