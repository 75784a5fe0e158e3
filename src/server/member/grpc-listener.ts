/**
 * The gRPC listener. It receives client calls and sends their responses as raw messages.
 *
 * The listener handles HTTP/2 and gRPC framing and is independent of etcd's API, while the services handle messages and
 * never see sockets. It serves a table of methods by running the server in `shared/grpc/` on the sockets of the shared
 * port.
 */
import type { Socket } from "node:net";
import type { Clock } from "../../environment.ts";
import type { Method } from "../../shared/grpc/call.ts";
import type { HttpHandler } from "../../shared/grpc/http-exchange.ts";
import { GrpcServer } from "../../shared/grpc/server.ts";
import { gunzip } from "../../shared/node/gunzip.ts";
import { connectionOver } from "../../shared/node/network.ts";
import { peerOf } from "./socket-peer.ts";

export type { BidiCall, Call, CallPeer, Method, Respond, StreamCall } from "../../shared/grpc/call.ts";

export interface GrpcListenerOptions {
  readonly clock: Clock;
  readonly methods: readonly Method[];
  /** Serves the HTTP/2 requests that are not gRPC calls. */
  readonly http?: HttpHandler | undefined;
  /** The maximum size of a message from a client. */
  readonly maxReceiveBytes: number;
  /**
   * The maximum number of concurrent calls per connection. Further calls are refused, unless the client queues them.
   */
  readonly maxConcurrentCalls: number;
  /** The maximum bytes of responses that a connection buffers for its client. Above this limit, calls are refused. */
  readonly maxUnreadBytes: number;
  /**
   * A connection that receives nothing for this long is pinged. It is closed if the ping is not acknowledged within
   * `keepaliveTimeoutMs`.
   */
  readonly keepaliveIntervalMs: number;
  readonly keepaliveTimeoutMs: number;
  /**
   * The minimum interval between a client's pings on an idle connection. A client that keeps pinging more often is
   * disconnected. Default: 5 s.
   */
  readonly minPingIntervalMs?: number;
}

export interface GrpcListener {
  /** Takes over an HTTP/2 connection. Any bytes already read from the socket must have been put back. */
  accept(socket: Socket): void;
  /** Sends GOAWAY to clients, lets calls finish for up to `drainMs`, then closes the remaining connections. */
  close(drainMs: number): Promise<void>;
}

export function createGrpcListener(options: GrpcListenerOptions): GrpcListener {
  const { clock, methods, http, maxReceiveBytes, maxConcurrentCalls, ...limits } = options;
  const server = new GrpcServer({
    clock,
    methods,
    http,
    gunzip,
    maxReceiveBytes,
    limits: { ...limits, maxConcurrentStreams: maxConcurrentCalls },
  });
  return {
    accept: (socket) => server.accept(connectionOver(socket), peerOf(socket)),
    close: (drainMs) => server.close(drainMs),
  };
}
