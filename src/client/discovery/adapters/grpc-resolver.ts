/**
 * A name resolver for `@grpc/grpc-js`. A channel to `quorate:shop` balances calls over the current
 * instances of the service "shop". When an instance drains, its in-flight calls complete and new calls go to other
 * instances.
 *
 * Requires grpc-js 1.14 or later. The application passes the module in, because this package does not depend on it.
 */

import { isError } from "../../../errors.ts";
import { checkOptions, invalidArgument, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { BALANCER, type BalancerOptions } from "../../placement/balance/balancer.ts";
import type { ServiceDiscovery } from "../registry/discovery.ts";
import { hostOf, type InstanceFilter } from "../registry/instance.ts";
import { servicePrefix } from "../registry/keys.ts";
import { callerFilter, headerName, registry } from "../registry/option-rules.ts";
import { type Endpoint, registerBalancer, type StatusOr } from "./grpc-balancer.ts";

/** The parts of `@grpc/grpc-js` that the resolver uses. Pass the result of `import * as grpc from "@grpc/grpc-js"`. */
export interface GrpcLibrary {
  readonly Metadata: new () => object;
  readonly status: { readonly UNAVAILABLE: number };
  readonly experimental: {
    /** Registers a resolver class, whose type is internal to grpc-js. */
    registerResolver(scheme: string, resolver: never): void;
  };
}

/** Options for `registerQuorateResolver`. The default `policy` is `roundRobin`. */
export interface GrpcResolverOptions extends BalancerOptions {
  /** The metadata entry whose value is the key for the `consistentHash` policy. */
  readonly keyHeader?: string;
  /** The URI scheme of channel targets. Default: `quorate`. */
  readonly scheme?: string;
  /** Restricts which of the healthy instances receive calls. By default, all of them do. */
  readonly filter?: Pick<InstanceFilter, "tags" | "zone">;
}

const RESOLVER: Spec<GrpcResolverOptions> = {
  ...BALANCER,
  keyHeader: headerName,
  scheme: is.matching(/^[A-Za-z][A-Za-z0-9+.-]*$/, 'a letter followed by letters, digits, "+", "." or "-"'),
  filter: callerFilter,
};

/** A parsed channel target, such as `quorate:shop`. */
interface Target {
  readonly path: string;
}

/** The grpc-js callback that receives the addresses of a channel's target, or a resolution error. */
type Listener = (
  endpoints: StatusOr<readonly Endpoint[]>,
  attributes: object,
  serviceConfig: StatusOr<object> | null,
  note: string,
) => boolean;

/** The parts of the channel option `grpc.service_config` that the resolver reads. grpc-js has validated it. */
interface ServiceConfig {
  readonly loadBalancingPolicy?: string;
  readonly loadBalancingConfig?: readonly object[];
  readonly methodConfig?: unknown;
}

/** Adds the balancer to the channel's service config. Returns null, which keeps that config, if it names its own. */
function withBalancer(json: unknown, balancer: string): StatusOr<object> | null {
  const config = JSON.parse((json as string | undefined) || "{}") as ServiceConfig;
  if (config.loadBalancingConfig?.length || config.loadBalancingPolicy?.toLowerCase() === "pick_first") return null;
  const methods = (Array.isArray(config.methodConfig) ? config.methodConfig : []) as { readonly timeout?: unknown }[];
  // grpc-js expects a resolver to have parsed each timeout, such as "1.5s".
  const methodConfig = methods.map((method) => {
    if (typeof method.timeout !== "string") return method;
    const seconds = Number.parseFloat(method.timeout);
    return { ...method, timeout: { seconds: Math.floor(seconds), nanos: Math.round((seconds % 1) * 1e9) } };
  });
  return { ok: true, value: { ...config, methodConfig, loadBalancingConfig: [{ [balancer]: {} }] } };
}

/**
 * Registers a grpc-js name resolver backed by service discovery. Call it once per process, before creating a channel.
 * Calls are balanced by `policy` and avoid failing instances, unless the channel's `grpc.service_config` has a
 * `loadBalancingConfig`. Give idempotent methods a `retryPolicy` there, and they are retried on another instance.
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
  const balancer = registerBalancer(grpc.experimental, options);

  /** The resolver of one channel. grpc-js creates an instance for each channel. */
  class ServiceResolver {
    readonly #service: string;
    readonly #listener: Listener;
    readonly #config: StatusOr<object> | null;
    /** Stops the watch. Null if no watch is running. */
    #watching: AbortController | null = null;

    constructor(target: Target, listener: Listener, channel: Readonly<Record<string, unknown>>) {
      if (typeof listener !== "function") {
        throw invalidArgument("this version of @grpc/grpc-js has an unsupported resolver API: use 1.14 or newer");
      }
      this.#service = serviceOf(target);
      this.#listener = listener;
      this.#config = withBalancer(channel["grpc.service_config"], balancer);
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
      outsideTrace(() => this.#watchInstances(watching.signal)).catch((error: unknown) => {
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
        const endpoints = instances.map((instance) => ({
          addresses: [{ host: hostOf(instance), port: instance.port }],
          instance,
        }));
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
