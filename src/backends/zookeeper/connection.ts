/**
 * One connection to a ZooKeeper server, which responds in request order. It never reconnects or resends: when it
 * ends, pending requests are rejected and every watch fires. It does not keep the process alive.
 */
import type { Socket } from "node:net";
import type { Encryption } from "../../client/connection/grpc/tls.ts";
import type { EndSignal } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { Lifetime } from "../../client/session/lifetime.ts";
import type { QuorateError } from "../../errors.ts";
import { statusError } from "./errors.ts";
import {
  type Decoded,
  NO_DATA,
  NODE_DELETED_EVENT,
  type Protocol,
  type Reader,
  type Request,
  Status,
  Xid,
} from "./protocol.ts";
import { openSocket, type Server, tlsRemedy } from "./transport.ts";

const MAX_HANDSHAKE_BYTES = 256;
const MAX_FRAME_BYTES = 64 * 1024 * 1024;
/** Silence is counted in timer ticks, so that a stalled event loop is not mistaken for a silent server. */
const TICKS_PER_TIMEOUT = 8;

interface Pending {
  readonly xid: number;
  readonly request: Request;
  readonly expected: readonly number[];
  resolve(result: unknown): void;
  reject(error: QuorateError): void;
}

export class Connection implements EndSignal {
  readonly protocol: Protocol;
  readonly address: string;
  readonly #socket: Socket;
  readonly #pending: Pending[] = [];
  readonly #watches = new Map<string, Set<(isDeleted: boolean) => void>>();
  readonly #lifetime = new Lifetime();
  #handshake: PromiseWithResolvers<Decoded["ConnectResponse"]> | null = null;
  #received = NO_DATA;
  #lastXid = 0;
  #lastZxid: Buffer = Buffer.alloc(8);
  #timer: NodeJS.Timeout | undefined;

  /** @param onData called whenever data arrives */
  constructor(protocol: Protocol, server: Server, encryption: Encryption | null, onData: () => void) {
    this.protocol = protocol;
    this.address = server.address;
    this.#socket = openSocket(server, encryption);
    this.#socket.on("data", (chunk: Buffer) => {
      onData();
      this.#receive(chunk);
    });
    const closed = (cause?: unknown): void => {
      const certificate = encryption === null ? "" : ", and that it accepts tls.cert";
      const hint = ` during the handshake: check that it is a ZooKeeper server that has a quorum, is not read-only and is below maxClientCnxns${certificate}`;
      this.#fail(`closed the connection${this.#handshake === null ? "" : hint}`, cause);
    };
    this.#socket.on("error", (error: NodeJS.ErrnoException) => {
      const remedy = tlsRemedy(error);
      if (remedy !== undefined) this.#fail(`failed the TLS handshake (${error.code}): ${remedy}`, error);
      else if (error.code === "ECONNRESET" || error.code === "EPIPE") closed(error);
      else this.#fail(`is unreachable (${error.code})`, error);
    });
    this.#socket.on("close", () => closed());
  }

  /** Whether the server runs without an ensemble, whose epochs start at 1. Valid after a write. */
  get isStandalone(): boolean {
    return this.#lastZxid.readUInt32BE() === 0;
  }

  get ended(): boolean {
    return this.#lifetime.reason !== null;
  }

  assertOpen(): void {
    if (this.#lifetime.reason !== null) throw this.#lifetime.reason;
  }

  onEnd(handle: (reason: QuorateError) => void): () => void {
    return this.#lifetime.onEnd(handle);
  }

  /** Closes the connection if the handshake takes longer than `timeoutMs`. */
  limitHandshake(timeoutMs: number): void {
    let ticks = 0;
    this.#timer = setInterval(() => {
      if (++ticks >= TICKS_PER_TIMEOUT) this.#fail(`did not respond within ${Math.round(timeoutMs)} ms`);
    }, timeoutMs / TICKS_PER_TIMEOUT).unref();
  }

  /**
   * Creates or resumes a session. The server refuses if it has not reached the last zxid that the `previous` connection
   * saw.
   */
  handshake(session: Decoded["ConnectResponse"], previous: Connection | null): Promise<Decoded["ConnectResponse"]> {
    if (previous !== null) this.#lastZxid = previous.#lastZxid;
    this.#handshake = Promise.withResolvers();
    this.#socket.write(this.protocol.encodeHandshake(this.#lastZxid, session));
    return this.#handshake.promise;
  }

  /** Sends a request and returns its result, or null if it fails with an `expected` status. */
  send<Result>(request: Request<Result>, ...expected: readonly number[]): Promise<Result | null> {
    if (this.#lifetime.reason !== null) return Promise.reject(this.#lifetime.reason);
    // Wrap around before the request ID overflows, because negative IDs are reserved.
    this.#lastXid = (this.#lastXid % 0x7fff_ffff) + 1;
    const xid = request.xid ?? this.#lastXid;
    if (this.#socket.writableCorked === 0) {
      this.#socket.cork();
      process.nextTick(() => this.#socket.uncork());
    }
    this.#socket.write(this.protocol.encode(xid, request));
    return new Promise((resolve, reject) => this.#pending.push({ xid, request, expected, resolve, reject }));
  }

  /** Calls `listener` when a watch on `path` fires or the connection ends. Returns a function that unsubscribes. */
  subscribe(path: string, listener: (isDeleted: boolean) => void): () => void {
    const listeners = this.#watches.get(path) ?? new Set();
    this.#watches.set(path, listeners.add(listener));
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#watches.delete(path);
    };
  }

  destroy(reason: QuorateError): void {
    if (this.#lifetime.reason !== null) return;
    this.#lifetime.end(reason);
    clearInterval(this.#timer);
    this.#socket.destroy();
    this.#handshake?.reject(reason);
    for (const pending of this.#pending.splice(0)) pending.reject(reason);
    for (const path of this.#watches.keys()) this.#notify(path, false);
  }

  #fail(problem: string, cause?: unknown): void {
    this.destroy(unavailable(`server ${this.address} ${problem}`, cause));
  }

  #notify(path: string, isDeleted: boolean): void {
    for (const listener of this.#watches.get(path) ?? []) listener(isDeleted);
  }

  #receive(chunk: Buffer): void {
    let bytes = this.#received.length === 0 ? chunk : Buffer.concat([this.#received, chunk]);
    try {
      while (bytes.length >= 4 && !this.ended) {
        const end = 4 + bytes.readUInt32BE();
        const limit = this.#handshake === null ? MAX_FRAME_BYTES : MAX_HANDSHAKE_BYTES;
        if (end > limit) throw new RangeError(`frame is ${end} bytes, limit is ${limit}`);
        if (end > bytes.length) break;
        this.#dispatch(this.protocol.reader(bytes.subarray(4, end)));
        bytes = bytes.subarray(end);
      }
      this.#received = bytes;
    } catch (error) {
      this.#fail(
        "does not speak the ZooKeeper protocol: use ZooKeeper's client port, and zookeepers:// if it requires TLS",
        error,
      );
    }
  }

  #dispatch(read: Reader): void {
    if (this.#handshake !== null) {
      this.#handshake.resolve(read("ConnectResponse"));
      this.#handshake = null;
      clearInterval(this.#timer);
      return;
    }
    const { xid, zxid, err } = read("ReplyHeader");
    if (xid === Xid.notification) {
      const { type, path } = read("WatcherEvent");
      return this.#notify(path, type === NODE_DELETED_EVENT);
    }
    const pending = this.#pending[0];
    if (pending?.xid !== xid) throw new RangeError(`unexpected response ${xid}`);
    if (zxid.readBigInt64BE() > 0n) this.#lastZxid = zxid;
    const { request, expected } = pending;
    const status = err === Status.ok ? (request.decodeStatus?.(read) ?? err) : err;
    if (status === Status.ok) pending.resolve(request.decode?.(read));
    else if (expected.includes(status)) pending.resolve(null);
    else {
      const error = statusError(status, request.path);
      // A throttled request had no effect, and reconnecting would add to the load.
      if (error.retryable && status !== Status.throttled) return this.destroy(error);
      pending.reject(error);
    }
    this.#pending.shift();
  }
}
