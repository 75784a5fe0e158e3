/**
 * The front of a member: etcd's services and HTTP on the client ports, over one replica.
 *
 *     socket ─▶ shared port ─┬▶ front door ─▶ gate ─▶ services ─▶ replica
 *                            └▶ HTTP: health, metrics, version; JSON gateway ─▶ gate
 *
 * It promises etcd's answers, codes and texts, and that no client, slow, dead or hostile, makes memory grow without
 * bound. It must not know which engine agrees on the log, nor how it is stored.
 */
import type { Address, Environment } from "../../environment.ts";
import type { Encryption } from "../../shared/node/encryption.ts";
import { amongListeners } from "../../shared/wire/urls.ts";
import type { Replica } from "../replica/interface.ts";
import { createRejectionLogger, descriptorLimit, maxConnectionsPerPort } from "./connection-limit.ts";
import { Gateway } from "./gateway.ts";
import { createGrpcListener, type GrpcListener, type Method } from "./grpc-listener.ts";
import { createHttpListener, type HttpListener } from "./http.ts";
import { HttpAccess } from "./http-access.ts";
import { type ListenerPlan, planListeners } from "./listeners.ts";
import { cgroupMemoryLimit } from "./memory-limit.ts";
import { createMethods, type MethodOptions } from "./methods.ts";
import { listen, type SharedPort } from "./shared-port.ts";

export interface ServerOptions extends MethodOptions {
  /** Calls open at once on one connection; 10,000 unless given. Clients that know HTTP/2 wait with more. */
  readonly maxConcurrentStreams?: number;
  /** Bytes of answers that wait for one client to read them; 256 MiB unless given, above it calls are refused. */
  readonly maxUnreadBytes?: number;
  /** Connections open at once on each port; 10,000 unless given, or as many as the process has file descriptors for. */
  readonly maxConnections?: number;
}

export interface StartOptions {
  readonly replica: Replica;
  readonly environment: Environment;
  /** `http://`, `https://`, `unix://` or `unixs://`; port 0 lets the system choose. */
  readonly clientListenUrls: readonly string[];
  /** HTTP only, for those who may see health and metrics and nothing else. */
  readonly metricsListenUrls?: readonly string[];
  /** Of what comes to `https://` URLs. */
  readonly encryption?: Encryption | null;
  readonly options?: ServerOptions;
  /** Opens one more door to the same calls, for a program that is in the same process. */
  readonly extraListener?: (calls: CallTable) => ExtraListener;
}

/** What a door serves. */
export interface CallTable {
  readonly methods: readonly Method[];
  /** Bytes of the largest message taken from a client. */
  readonly maxReceiveBytes: number;
}

export interface ExtraListener {
  /** Takes no more calls, lets those under way finish for up to `drainMs`, then ends what is left. */
  close(drainMs: number): Promise<void>;
}

export interface RunningServer {
  /** As bound, in the order of the URLs. URLs that share a listener count once. */
  readonly addresses: readonly Address[];
  readonly metricsAddresses: readonly Address[];
  /** Ends streams, lets calls under way finish for up to `drainMs` (default 2 s), then cuts what is left. */
  close(drainMs?: number): Promise<void>;
}

/** What gRPC's framing may add to a request, as etcd counts it. */
const GRPC_OVERHEAD_BYTES = 512 * 1024;
const DRAIN_MS = 2_000;

/** @throws QuorateError if a URL is wrong or cannot be listened on. */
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
