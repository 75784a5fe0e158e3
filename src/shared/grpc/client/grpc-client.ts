/**
 * A gRPC client on one connection (gRPC over HTTP/2, RFC 9113, RFC 7541).
 *
 *     caller ─▶ client-call ─▶ client-stream ─▶ http2/sender ─▶ connection
 *       ▲            │ deadlines, messages, status     request-blocks: header blocks, each encoded once
 *       └────────────┴──── client-connection ◀── http2/frame-reader, hpack/
 *
 * Like the server (`server.ts`), it exists because a gRPC library costs more per call than all the other work of the
 * client and the member. It guarantees that:
 *
 * - Every call ends, either with the server's status or with a fault that states whether the request may have arrived.
 * - Calls made during one event are sent in one write.
 * - A response that arrived before the deadline is not reported as a timeout.
 *
 * It does not retry calls or open connections, and must not depend on the content of messages.
 */
import type { Clock, Connection } from "../../../environment.ts";
import { LinkedQueue } from "../http2/linked-queue.ts";
import { type CallEvents, type CallHost, ClientCall } from "./client-call.ts";
import { ClientConnection, type ClientConnectionContext } from "./client-connection.ts";
import { Deadlines } from "./deadlines.ts";
import { Keepalive } from "./keepalive.ts";
import { type Metadata, RequestBlocks } from "./request-blocks.ts";
import { SlowTransfers } from "./slow-transfers.ts";

export interface GrpcClientOptions {
  readonly clock: Clock;
  /** State shared by all clients of a process. */
  readonly context: ClientConnectionContext;
  readonly scheme: "http" | "https";
  /** The `:authority` of requests: the host and port by which the server's certificate and proxies identify it. */
  readonly authority: string;
  /** The maximum size of a received message, in bytes. */
  readonly maxMessageBytes: number;
  /** While calls are in flight, the client sends a PING after receiving nothing for this long. */
  readonly keepaliveTimeMs: number;
  /** The client closes the connection if it receives nothing for this long after a PING. */
  readonly keepaliveTimeoutMs: number;
  /** Called once when the server's first SETTINGS frame arrives, unless the connection closes first. */
  readonly onReady: () => void;
  /**
   * Called once when the client stops accepting calls. It runs before the calls are notified, and never from the
   * constructor.
   */
  readonly onShutdown: (reason: Error) => void;
  /** Called when the number of calls in flight changes from or to zero. */
  readonly onBusyChange?: (isBusy: boolean) => void;
}

export class GrpcClient implements CallHost {
  readonly maxMessageBytes: number;
  readonly #clock: Clock;
  readonly #onBusyChange: (isBusy: boolean) => void;
  readonly #blocks: RequestBlocks;
  readonly #openCalls = new LinkedQueue<ClientCall>();
  readonly #transfers: SlowTransfers;
  readonly #deadlines: Deadlines;
  readonly #keepalive: Keepalive;
  readonly #connection: ClientConnection;

  /** Queues the connection preface immediately. */
  constructor(connection: Connection, options: GrpcClientOptions) {
    const {
      clock,
      context,
      scheme,
      authority,
      maxMessageBytes,
      onReady,
      onShutdown,
      onBusyChange = () => undefined,
    } = options;
    this.maxMessageBytes = maxMessageBytes;
    this.#clock = clock;
    this.#onBusyChange = onBusyChange;
    this.#blocks = new RequestBlocks(scheme, authority);
    this.#transfers = new SlowTransfers(clock);
    this.#deadlines = new Deadlines(clock, this.#openCalls, this.#transfers);
    const { keepaliveTimeMs: timeMs, keepaliveTimeoutMs: timeoutMs } = options;
    this.#keepalive = new Keepalive({
      clock,
      timeMs,
      timeoutMs,
      isNeeded: () => !this.#openCalls.isEmpty,
      ping: () => this.#connection.ping(),
      onTimeout: () => this.close(new Error(`the connection is dead: no response to a ping within ${timeoutMs} ms`)),
    });
    this.#connection = new ClientConnection(connection, context, {
      transfers: this.#transfers,
      onReady,
      onActivity: () => this.#keepalive.recordActivity(),
      onShutdown,
      onClosed: () => {
        this.#deadlines.close();
        this.#keepalive.close();
      },
    });
  }

  /** The reason why the client accepts no more calls, or null if it still does. */
  get reason(): Error | null {
    return this.#connection.reason;
  }

  /** The time since a slow transfer last made progress, or Infinity if there has been none. */
  get sinceTransferMs(): number {
    return this.#clock.now() - this.#transfers.progressAt;
  }

  /**
   * Starts a unary call. Call it only while `reason` is null.
   * @param timeoutMs the time until the deadline, which must be positive
   * @param maxTimeoutMs up to this time, the progress of a slow transfer restarts the timeout
   * @throws QuorateError INVALID_ARGUMENT for metadata that cannot be sent
   */
  call(
    path: string,
    request: Uint8Array,
    timeoutMs: number,
    metadata: Metadata,
    events: CallEvents,
    maxTimeoutMs: number = timeoutMs,
  ): ClientCall {
    return this.#startCall(path, request, timeoutMs, metadata, events, true, Math.max(timeoutMs, maxTimeoutMs));
  }

  /**
   * Starts a streaming call, which has no deadline. Call it only while `reason` is null.
   * @param request the only request of a server-streaming call
   * @throws QuorateError INVALID_ARGUMENT for metadata that cannot be sent
   */
  stream(path: string, metadata: Metadata, events: CallEvents, request: Uint8Array | null = null): ClientCall {
    return this.#startCall(path, request, Number.POSITIVE_INFINITY, metadata, events, false);
  }

  /**
   * Stops accepting calls, and closes once the calls that the server accepted have ended. The other calls fail with
   * `mayHaveArrived` false.
   */
  retire(reason: Error): void {
    this.#connection.drain(reason);
  }

  /** Closes the connection immediately and fails all calls. */
  close(reason: Error): void {
    this.#connection.close(reason);
  }

  /** Removes a finished call, and reports the client as idle if it was the last. */
  onCallEnded(call: ClientCall): void {
    if (call.queue === null) return;
    this.#openCalls.remove(call);
    if (this.#openCalls.isEmpty) this.#onBusyChange(false);
  }

  #startCall(
    path: string,
    request: Uint8Array | null,
    timeoutMs: number,
    metadata: Metadata,
    events: CallEvents,
    isUnary: boolean,
    maxTimeoutMs: number = timeoutMs,
  ): ClientCall {
    const block = this.#blocks.blockOf(path, maxTimeoutMs, metadata);
    const now = this.#clock.now();
    const call = new ClientCall(this, events, isUnary, now, timeoutMs, maxTimeoutMs);
    if (this.#openCalls.isEmpty) {
      this.#onBusyChange(true);
      this.#keepalive.start();
    }
    this.#openCalls.push(call);
    this.#deadlines.add(call.deadline, now);
    call.attach(this.#connection.open(block, request, call));
    return call;
  }
}
