/**
 * A name resolver for `@grpc/grpc-js`. A channel to `quorate:shop` balances calls round-robin over the current
 * instances of the service "shop". When an instance drains, its in-flight calls complete and new calls go to other
 * instances.
 *
 * Requires grpc-js 1.14 or later. The application passes the module in, because this package does not depend on it.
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
  /** Restricts which of the healthy instances receive calls. By default, all of them do. */
  readonly filter?: Pick<InstanceFilter, "tags" | "zone">;
}

const RESOLVER: Spec<GrpcResolverOptions> = {
  scheme: is.matching(/^[A-Za-z][A-Za-z0-9+.-]*$/, 'a letter followed by letters, digits, "+", "." or "-"'),
  filter: callerFilter,
};

/** A parsed channel target, such as `quorate:shop`. */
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

/** The grpc-js callback that receives the addresses of a channel's target, or a resolution error. */
type Listener = (
  endpoints: StatusOr<readonly Endpoint[]>,
  attributes: object,
  serviceConfig: StatusOr<object> | null,
  note: string,
) => boolean;

/** The channel option with which an application sets its own load balancing policy. */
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

  /** The resolver of one channel. grpc-js creates an instance for each channel. */
  class ServiceResolver {
    readonly #service: string;
    readonly #listener: Listener;
    readonly #config: typeof ROUND_ROBIN_CONFIG | null;
    /** Stops the watch. Null if no watch is running. */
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

    /**
     * Starts the watch if needed. grpc-js also calls this when a connection breaks, but a running watch already reports
     * every change.
     */
    updateResolution(): void {
      if (this.#watching !== null) return;
      const watching = new AbortController();
      this.#watching = watching;
      this.#watchInstances(watching.signal).catch((error: unknown) => {
        if (watching.signal.aborted) return;
        // grpc-js will call `updateResolution` again, with backoff.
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
        // An empty address list alone would make calls wait for an instance even if they did not set `waitForReady`.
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

/**
 * Returns the service name in a target.
 * @throws QuorateError `INVALID_ARGUMENT` if it is not a valid service name
 */
function serviceOf({ path }: Target): string {
  servicePrefix(path);
  return path;
}
