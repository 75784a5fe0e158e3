/**
 * The room's main file: a gRPC server on bare connections (gRPC over HTTP/2, RFC 9113, RFC 7541).
 *
 *     connection ─▶ http2/frame-reader ─▶ http2/connection ─▶ server-call ─▶ service
 *                                hpack/ ──────┘   └── http2/sender ◀── its answer
 *
 * It exists because a request costs a library more than all the rest of a member: here a frame costs no object, a call
 * two, a header block that came before a comparison, and all answers of a turn of the event loop leave a connection in
 * one write. It promises what `call.ts` says of calls, the RFCs' answers to clients that break rules, and the limits in
 * `http2/limits.ts` against those that mean harm. It must not know what messages mean, nor who sends them, and it
 * reaches the world through the ports alone.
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
  /** Bytes of the largest message taken from a client. */
  readonly maxReceiveBytes: number;
  /** The value of `Call.isOwn` for every call. Default: false. */
  readonly isLocal?: boolean;
  /** Serves requests that are not gRPC calls. Without it they get status 405 or 415. */
  readonly http?: HttpHandler | undefined;
  /** Without it, compressed messages are refused. */
  readonly gunzip?: Gunzip;
  /** Those that differ from `DEFAULT_LIMITS`. */
  readonly limits?: Partial<Limits>;
}

export class GrpcServer {
  readonly #clock: Clock;
  readonly #timers: LazyTimers;
  readonly #context: ConnectionContext<CallHead>;
  readonly #connections = new Set<Http2Connection<CallHead>>();
  #isClosed = false;
  /** Called whenever a connection is gone, while the door closes. */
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

  /** Connections open now. */
  get connections(): number {
    return this.#connections.size;
  }

  /** Calls open now. */
  get calls(): number {
    let sum = 0;
    for (const connection of this.#connections) sum += connection.openStreams;
    return sum;
  }

  /** Takes a connection whose client speaks HTTP/2 without having asked (RFC 9113 §3.3). Nothing of it has been read. */
  accept(connection: Connection, peer: CallPeer = { address: connection.remote, commonName: null }): void {
    if (this.#isClosed) return connection.destroy();
    const http2: Http2Connection<CallHead> = new Http2Connection(connection, peer, this.#context, () => {
      this.#connections.delete(http2);
      this.#timers.release();
      this.#onConnectionClosed?.();
    });
    this.#connections.add(http2);
  }

  /** Tells clients to go, lets calls finish for up to `drainMs`, then cuts what is left. */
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
