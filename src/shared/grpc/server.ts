/**
 * The entry point of this module: a gRPC server on raw connections (gRPC over HTTP/2, RFC 9113, RFC 7541).
 *
 *     connection ─▶ http2/frame-reader ─▶ http2/connection ─▶ server-call ─▶ service
 *                                hpack/ ──────┘   └── http2/sender ◀── response
 *
 * A gRPC library costs more per request than the rest of the member. In this implementation a frame allocates no
 * object, a call allocates two, and a repeated header block costs one comparison. All responses that one event produces
 * for a connection are sent in one write.
 *
 * The server provides the guarantees in `call.ts`, handles protocol violations as the RFCs require, and enforces the
 * limits in `http2/limits.ts` against abusive clients. It must not depend on the content of messages or the identity of
 * callers, and it performs IO only through the interfaces of `environment.ts`.
 */
import type { Clock, Connection } from "../../environment.ts";
import type { CallPeer, Method } from "./call.ts";
import { FairQueue } from "./fair-queue.ts";
import { type Gunzip, GzipCall } from "./gzip-call.ts";
import type { HttpHandler } from "./http-exchange.ts";
import { type ConnectionContext, Http2Connection } from "./http2/connection.ts";
import { FlushScheduler } from "./http2/flush-scheduler.ts";
import { DEFAULT_LIMITS, type Limits } from "./http2/limits.ts";
import { Slab } from "./http2/slab.ts";
import { Http2Exchange } from "./http2-exchange.ts";
import { LazyTimers } from "./lazy-timers.ts";
import { ReadScheduler } from "./read-scheduler.ts";
import { type CallHead, readCallHead } from "./request-headers.ts";
import { ServerCall } from "./server-call.ts";
import { RESPONSE_HEADERS } from "./trailers.ts";

export interface GrpcServerOptions {
  readonly clock: Clock;
  readonly methods: readonly Method[];
  /** The maximum size of a message received from a client, in bytes. */
  readonly maxReceiveBytes: number;
  /** The value of `Call.isLocal` for every call. Default: false. */
  readonly isLocal?: boolean;
  /** Serves requests that are not gRPC calls. Without it they get status 405 or 415. */
  readonly http?: HttpHandler | undefined;
  /** Decompresses gzip messages. Without it, compressed messages are rejected. */
  readonly gunzip?: Gunzip;
  /** Overrides for `DEFAULT_LIMITS`. */
  readonly limits?: Partial<Limits>;
}

export class GrpcServer {
  readonly #clock: Clock;
  readonly #timers: LazyTimers;
  readonly #context: ConnectionContext<CallHead>;
  readonly #connections = new Set<Http2Connection<CallHead>>();
  #isClosed = false;
  /** Called whenever a connection closes during shutdown. */
  #onConnectionClosed: (() => void) | null = null;

  constructor({ clock, methods, maxReceiveBytes, isLocal = false, http, gunzip, ...options }: GrpcServerOptions) {
    const limits = { ...DEFAULT_LIMITS, ...options.limits };
    const byPath = new Map(methods.map((method) => [method.path, method]));
    const encodings = gunzip === undefined ? "identity" : "identity,gzip";
    this.#timers = new LazyTimers(clock);
    const calls = {
      timers: this.#timers,
      encodings,
      maxReceiveBytes,
      isLocal,
      maxSendBytes: limits.maxUnreadBytes,
    };
    this.#clock = clock;
    this.#context = {
      clock,
      limits,
      slab: new Slab(),
      flushScheduler: new FlushScheduler(clock),
      fairQueue: new FairQueue(clock),
      reads: new ReadScheduler(clock),
      connections: this.#connections,
      service: {
        responseHeaders: RESPONSE_HEADERS,
        readHead: (fields) => readCallHead(fields, limits.maxHeaderListBytes, byPath),
        open: (stream, head, peer) => {
          if (head.isPlainHttp && http !== undefined) return new Http2Exchange(stream, head, peer, http);
          if (head.encoding === "gzip" && gunzip !== undefined) return new GzipCall(stream, head, peer, calls, gunzip);
          return new ServerCall(stream, head, peer, calls);
        },
      },
    };
  }

  /** The number of open connections. */
  get connections(): number {
    return this.#connections.size;
  }

  /** The number of open calls. */
  get calls(): number {
    let sum = 0;
    for (const connection of this.#connections) sum += connection.openStreams;
    return sum;
  }

  /**
   * Serves a connection whose client uses HTTP/2 with prior knowledge (RFC 9113 §3.3). No bytes may have been read from
   * it yet.
   */
  accept(connection: Connection, peer: CallPeer = { address: connection.remote, commonName: null }): void {
    if (this.#isClosed) return connection.destroy();
    const http2: Http2Connection<CallHead> = new Http2Connection(connection, peer, this.#context, () => {
      this.#connections.delete(http2);
      this.#timers.release();
      this.#onConnectionClosed?.();
    });
    this.#connections.add(http2);
  }

  /**
   * Shuts down gracefully: sends GOAWAY, lets calls finish for up to `drainMs`, then closes the remaining connections.
   */
  async close(drainMs: number): Promise<void> {
    this.#isClosed = true;
    if (drainMs <= 0) {
      for (const connection of this.#connections) connection.destroy();
      return;
    }
    for (const connection of this.#connections) connection.drain();
    await new Promise<void>((resolve) => {
      const timer = this.#clock.after(drainMs, () => {
        for (const connection of this.#connections) connection.endDrain();
        resolve();
      });
      this.#onConnectionClosed = () => {
        if (this.#connections.size > 0) return;
        timer.cancel();
        resolve();
      };
      this.#onConnectionClosed();
    });
  }
}
