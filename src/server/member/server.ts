/**
 * A member's client-facing server. It serves etcd's gRPC services and the HTTP routes for one replica.
 *
 *     socket ─▶ shared port ─┬▶ gRPC listener ─▶ interceptor ─▶ services ─▶ replica
 *                            └▶ HTTP: health, metrics, version; JSON gateway ─▶ interceptor
 *
 * It guarantees etcd's responses, status codes and error messages, and bounded memory use even with slow, dead or
 * malicious clients. It must not depend on the consensus engine or on how the log is stored.
 */
import type { Address, Environment } from "../../environment.ts";
import type { Encryption } from "../../shared/node/encryption.ts";
import { cgroupMemoryLimit } from "../../shared/node/memory-limit.ts";
import { amongListeners } from "../../shared/wire/urls.ts";
import type { Replica } from "../replica/interface.ts";
import { createRejectionLogger, descriptorLimit, maxConnectionsPerPort } from "./connection-limit.ts";
import { Gateway } from "./gateway.ts";
import { createGrpcListener, type GrpcListener, type Method } from "./grpc-listener.ts";
import type { HealthContext } from "./health-checks.ts";
import { createHttpListener, type HttpListener } from "./http.ts";
import { HttpAccess } from "./http-access.ts";
import { type ListenerPlan, planListeners } from "./listeners.ts";
import { createMethods, type MethodOptions } from "./methods.ts";
import { listen, type SharedPort } from "./shared-port.ts";

export interface ServerOptions extends MethodOptions {
  /**
   * Maximum number of concurrent calls per connection. Compliant HTTP/2 clients queue further calls. Default: 10,000.
   */
  readonly maxConcurrentStreams?: number;
  /**
   * Maximum bytes of responses buffered for one client. Above this limit, calls are refused. Default: 256 MiB, or half
   * of the cgroup's memory limit if that is less.
   */
  readonly maxUnreadBytes?: number;
  /** Maximum number of connections per port. Default: 10,000, or fewer if the file descriptor limit requires it. */
  readonly maxConnections?: number;
  readonly diskProblem?: HealthContext["diskProblem"];
}

export interface StartOptions {
  readonly replica: Replica;
  readonly environment: Environment;
  /**
   * The URLs to listen on for clients. The scheme is `http://`, `https://`, `unix://` or `unixs://`. With port 0, the
   * system chooses a port.
   */
  readonly clientListenUrls: readonly string[];
  /** URLs that serve only the HTTP health, version and metrics routes. */
  readonly metricsListenUrls?: readonly string[];
  /** The TLS configuration of `https://` and `unixs://` URLs. */
  readonly encryption?: Encryption | null;
  readonly options?: ServerOptions;
  /** Opens an additional listener that serves the same methods, for a client in the same process. */
  readonly extraListener?: (calls: CallTable) => ExtraListener;
}

/** The methods that a listener serves, and their message size limit. */
export interface CallTable {
  readonly methods: readonly Method[];
  /** The maximum size of a message from a client. */
  readonly maxReceiveBytes: number;
}

export interface ExtraListener {
  /** Stops accepting calls, lets in-flight calls finish for up to `drainMs`, then ends the rest. */
  close(drainMs: number): Promise<void>;
}

export interface RunningServer {
  /** The bound addresses, in the order of the URLs. URLs that share a listener appear once. */
  readonly addresses: readonly Address[];
  readonly metricsAddresses: readonly Address[];
  /**
   * Ends streams, lets in-flight calls finish for up to `drainMs` (default 2 s), then closes the remaining connections.
   */
  close(drainMs?: number): Promise<void>;
}

/** The allowance for gRPC overhead on top of the request size limit, as in etcd. */
const GRPC_OVERHEAD_BYTES = 512 * 1024;
const DRAIN_MS = 2_000;

/** @throws QuorateError if a URL is invalid or its address cannot be bound */
export async function startServer(start: StartOptions): Promise<RunningServer> {
  const { replica, environment, clientListenUrls } = start;
  const options = start.options ?? {};
  const encryption = start.encryption ?? null;
  const listenOn = planListeners(clientListenUrls, encryption);
  const httpListenOn = planListeners(options.member?.listenClientHttpUrls ?? [], encryption);
  const metricsListenOn = planListeners(start.metricsListenUrls ?? [], encryption);
  const table = createMethods(replica, environment, options);
  const { view, metrics, limits } = table;
  const calls = { methods: table.methods, maxReceiveBytes: limits.maxRequestBytes + GRPC_OVERHEAD_BYTES };
  const maxUnreadBytes = options.maxUnreadBytes ?? Math.min(256 * 1024 * 1024, cgroupMemoryLimit() / 2);
  const listenerOptions = {
    clock: environment.clock,
    ...calls,
    maxConcurrentCalls: options.maxConcurrentStreams ?? 10_000,
    maxUnreadBytes,
    keepaliveIntervalMs: options.member?.grpcKeepaliveIntervalMs || 2 * 3_600_000,
    keepaliveTimeoutMs: options.member?.grpcKeepaliveTimeoutMs || 20_000,
    minPingIntervalMs: options.member?.grpcKeepaliveMinTimeMs || 5_000,
  };
  const statusOptions = {
    replica,
    view,
    metricsText: metrics.text,
    healthSucceeded: metrics.healthSucceeded,
    healthFailed: metrics.healthFailed,
    checked: metrics.checked,
    diskProblem: options.diskProblem,
  };
  const http = createHttpListener({
    ...statusOptions,
    client: {
      access: new HttpAccess(options.member),
      gateway:
        options.member?.enableGrpcGateway === false
          ? null
          : new Gateway({ clock: environment.clock, ...calls, maxUnreadBytes }),
    },
  });
  const metricsHttp = createHttpListener({ ...statusOptions, client: null });
  const grpcListener = createGrpcListener({
    ...listenerOptions,
    http: httpListenOn.length === 0 ? http.serve : undefined,
  });
  const http2Listener = createGrpcListener({ ...listenerOptions, methods: [], http: http.serve });
  const metricsHttp2Listener = createGrpcListener({ ...listenerOptions, methods: [], http: metricsHttp.serve });

  const ports: SharedPort[] = [];
  const closePorts = async (): Promise<void> => {
    await Promise.all(ports.map((port) => port.close()));
  };
  const planned = [...listenOn, ...httpListenOn, ...metricsListenOn].map(({ address }) => address);
  const maxConnections = options.maxConnections ?? maxConnectionsPerPort(planned.length, descriptorLimit());
  const onConnectionRejected = createRejectionLogger(environment, maxConnections);
  const reusePort = options.member?.socketReusePort ?? false;
  const serve = async (
    plans: readonly ListenerPlan[],
    http2: GrpcListener,
    http1: HttpListener | null,
  ): Promise<Address[]> => {
    const first = ports.length;
    for (const { address, ...security } of plans) {
      ports.push(
        await listen(amongListeners(address, planned), {
          ...security,
          http2: (socket) => http2.accept(socket),
          http1: (socket) => (http1 === null ? socket.destroy() : http1.accept(socket)),
          reusePort,
          maxConnections,
          onConnectionRejected,
        }),
      );
    }
    return ports.slice(first).map(({ address }) => address);
  };
  let addresses: Address[];
  let metricsAddresses: Address[];
  try {
    addresses = await serve(listenOn, grpcListener, httpListenOn.length === 0 ? http : null);
    await serve(httpListenOn, http2Listener, http);
    metricsAddresses = await serve(metricsListenOn, metricsHttp2Listener, metricsHttp);
  } catch (error) {
    table.refuse();
    await table.close();
    await Promise.all([closePorts(), grpcListener.close(0), http2Listener.close(0), metricsHttp2Listener.close(0)]);
    throw error;
  }
  const extraListener = start.extraListener?.(calls) ?? null;
  let closing: Promise<void> | null = null;
  return {
    addresses,
    metricsAddresses,
    close(drainMs = DRAIN_MS) {
      closing ??= (async () => {
        const portsClosed = closePorts();
        table.refuse();
        const listeners = [grpcListener, http2Listener, metricsHttp2Listener, http, metricsHttp, extraListener];
        await Promise.all([portsClosed, ...listeners.map((listener) => listener?.close(drainMs))]);
        await table.close();
      })();
      return closing;
    },
  };
}
