/**
 * The front door: where calls of clients come in and their answers go out, as raw messages.
 *
 * A door knows HTTP/2 and gRPC framing, and nothing of etcd; services know their messages, and nothing of sockets. A
 * door serves a table of methods. This one is `shared/grpc/` on the sockets of the shared port.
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
  /** The largest message taken from a client. */
  readonly maxReceiveBytes: number;
  /** Calls open at once on one connection; more are refused or wait, as the client likes. */
  readonly maxConcurrentCalls: number;
  /** Bytes of answers that may wait on one connection for its client; above it calls are refused. */
  readonly maxUnreadBytes: number;
  /** A connection on which nothing comes for this long is pinged, and closed if no answer comes in time. */
  readonly keepaliveIntervalMs: number;
  readonly keepaliveTimeoutMs: number;
  /** A client that pings an idle connection more often is disconnected. Default: 5 s. */
  readonly minPingIntervalMs?: number;
}

export interface GrpcListener {
  /** Takes a connection whose client speaks HTTP/2. Nothing of it has been read, or it was put back. */
  accept(socket: Socket): void;
  /** Tells clients to go, lets calls finish for up to `drainMs`, then cuts what is left. */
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
