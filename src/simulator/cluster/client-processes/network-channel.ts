/**
 * Connects a simulated client's store to a member. The channels run over the simulated network, so they are subject to
 * all of its faults. They depend only on the `Network` and `Clock` interfaces.
 */

import {
  CallFailure,
  type Channel,
  type ChannelCall,
  type Dialler,
  type OutboundStream,
  type StreamEvents,
} from "../../../client/connection/channel.ts";
import { callCancelled, deadlineExceeded, unavailable } from "../../../client/connection/no-response.ts";
import { fromQuorate } from "../../../client/connection/no-space.ts";
import type { Address, Clock, Connection, Network, Scheduled } from "../../../environment.ts";
import type { Method } from "../../../shared/wire/methods.ts";
import {
  decodeReason,
  encodeFrame,
  encodeHeaders,
  type Frame,
  FrameKind,
  FrameReader,
  NO_PAYLOAD,
} from "../world/call-frames.ts";

export interface NetworkDiallerOptions {
  readonly network: Network;
  readonly clock: Clock;
  readonly keepalive: Keepalive;
}

/** gRPC-style keepalive settings for detecting a dead connection, in ms. */
export interface Keepalive {
  /** The client sends a ping after receiving nothing for this long. */
  readonly timeMs: number;
  /** The client closes the connection if it receives nothing for this long after the ping. */
  readonly timeoutMs: number;
}

export function networkDialler(address: Address, { network, clock, keepalive }: NetworkDiallerOptions): Dialler {
  const endpoint = `${address.host}:${address.port}`;
  return {
    endpoint,
    address: endpoint,
    dial: async (timeoutMs, signal) => {
      const connection = await network.connect(address, timeoutMs);
      if (signal?.aborted === true) connection.destroy();
      return new NetworkChannel(endpoint, connection, clock, keepalive);
    },
  };
}

/** A unary call or stream that is in flight. */
interface OpenCall {
  onFrame(frame: Frame): void;
  fail(failure: CallFailure): void;
}

class NetworkChannel implements Channel {
  readonly endpoint: string;
  readonly #connection: Connection;
  readonly #clock: Clock;
  readonly #reader = new FrameReader();
  readonly #open = new Map<number, OpenCall>();
  #onLost: ((reason: Error) => void) | null = null;
  readonly #keepalive: Keepalive;
  #lastCallId = 0;
  #closed = false;
  #lastReceivedAt: number;
  #keepaliveTimer: Scheduled | null = null;

  constructor(endpoint: string, connection: Connection, clock: Clock, keepalive: Keepalive) {
    this.endpoint = endpoint;
    this.#connection = connection;
    this.#clock = clock;
    this.#keepalive = keepalive;
    this.#lastReceivedAt = clock.now();
    this.#scheduleKeepalive(keepalive.timeMs);
    connection.onData((chunk) => {
      this.#lastReceivedAt = clock.now();
      for (const frame of this.#reader.take(chunk)) this.#open.get(frame.call)?.onFrame(frame);
    });
    connection.onClose((reason) => this.#close(reason ?? new Error("the member closed the connection")));
  }

  call<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    { timeoutMs, signal, metadata = {} }: ChannelCall,
  ): Promise<Response> {
    if (this.#closed) return Promise.reject(unavailable(this.endpoint, "the connection was lost", false));
    if (signal?.aborted === true) return Promise.reject(callCancelled(this.endpoint, false));
    const bytes = method.encode(request);
    const { promise, resolve, reject } = Promise.withResolvers<Response>();
    const id = ++this.#lastCallId;
    const cleanUp = (): void => {
      this.#open.delete(id);
      timer.cancel();
      signal?.removeEventListener("abort", abort);
    };
    const fail = (failure: CallFailure): void => {
      cleanUp();
      reject(failure);
    };
    const cancel = (failure: CallFailure): void => {
      this.#send(id, FrameKind.cancel, NO_PAYLOAD);
      fail(failure);
    };
    const abort = (): void => cancel(callCancelled(this.endpoint, true));
    const timer = this.#clock.after(timeoutMs, () => cancel(deadlineExceeded(this.endpoint, true)));
    signal?.addEventListener("abort", abort, { once: true });
    this.#open.set(id, {
      fail,
      onFrame: ({ kind, payload }) => {
        if (kind !== FrameKind.response) return fail(this.#failureOf(kind, payload));
        cleanUp();
        resolve(method.decode(payload));
      },
    });
    this.#send(id, FrameKind.call, encodeHeaders({ path: method.path, metadata }, bytes));
    return promise;
  }

  open<Request, Response>(
    method: Method<Request, Response>,
    events: StreamEvents<Response>,
    metadata: Readonly<Record<string, string>> = {},
  ): OutboundStream<Request> {
    const id = ++this.#lastCallId;
    /** Responses buffered until `resume`, or null if the stream is not paused. */
    let waiting: Uint8Array[] | null = null;
    const reply = (payload: Uint8Array): void => {
      if (waiting !== null) {
        waiting.push(payload);
        return;
      }
      this.#send(id, FrameKind.read, NO_PAYLOAD);
      events.reply(method.decode(payload));
    };
    const end = (error: CallFailure | null): void => {
      if (this.#open.delete(id)) events.ended(error);
    };
    this.#open.set(id, {
      fail: end,
      onFrame: ({ kind, payload }) => {
        if (kind === FrameKind.message) reply(payload);
        else end(kind === FrameKind.end && payload.length === 0 ? null : this.#failureOf(kind, payload));
      },
    });
    if (this.#closed) this.#clock.soon(() => end(unavailable(this.endpoint, "the connection was lost", false)));
    else this.#send(id, FrameKind.stream, encodeHeaders({ path: method.path, metadata }));
    return {
      send: (request) => {
        if (this.#open.has(id)) this.#send(id, FrameKind.message, method.encode(request));
      },
      pause: () => {
        waiting ??= [];
      },
      resume: () => {
        const buffered = waiting ?? [];
        waiting = null;
        for (const payload of buffered) if (this.#open.has(id)) reply(payload);
      },
      cancel: () => {
        if (this.#open.delete(id)) this.#send(id, FrameKind.cancel, NO_PAYLOAD);
      },
    };
  }

  onLost(handle: (reason: Error) => void): void {
    this.#onLost = handle;
    // Like the gRPC channel, report a loss that happened before the handler was set.
    if (this.#closed) this.#clock.soon(() => this.#onLost?.(new Error("the connection was lost")));
  }

  close(): void {
    this.#onLost = null;
    this.#connection.destroy();
    this.#close(new Error("closed"));
  }

  #send(call: number, kind: FrameKind, payload: Uint8Array): void {
    if (!this.#closed) this.#connection.write([encodeFrame({ call, kind, payload })]);
  }

  #close(reason: Error): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#keepaliveTimer?.cancel();
    for (const open of this.#open.values()) open.fail(unavailable(this.endpoint, reason.message, true));
    this.#onLost?.(reason);
  }

  #scheduleKeepalive(delayMs: number): void {
    this.#keepaliveTimer = this.#clock.after(delayMs, () => {
      const { timeMs, timeoutMs } = this.#keepalive;
      const silentMs = this.#clock.now() - this.#lastReceivedAt;
      if (silentMs >= timeMs + timeoutMs) {
        this.#connection.destroy();
        return this.#close(new Error(`received nothing for ${silentMs} ms`));
      }
      if (silentMs >= timeMs) this.#send(0, FrameKind.ping, NO_PAYLOAD);
      this.#scheduleKeepalive(silentMs >= timeMs ? timeoutMs : timeMs - silentMs);
    });
    this.#keepaliveTimer.deferrable?.({ onDeferred: (ms) => (this.#lastReceivedAt += ms) });
  }

  #failureOf(kind: FrameKind, payload: Uint8Array): CallFailure {
    if (kind === FrameKind.refused) return unavailable(this.endpoint, "the member is not serving", false);
    const reason = decodeReason(payload);
    if (reason === null) return unavailable(this.endpoint, "the member ended the call without a response", true);
    return fromQuorate(CallFailure.answered(reason.status, reason.message));
  }
}
