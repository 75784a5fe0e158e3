/**
 * The interface between the gRPC server and its services. Services exchange messages, and never see sockets, streams or
 * flow-control windows.
 *
 * The server guarantees that the messages of a call arrive complete and in order. `onCancel` fires once, however the
 * call ends, and no message follows it. Each call gets at most one response, and writes after its end are dropped.
 * Requests above the size limit never reach a service.
 */
import type { QuorateError } from "../../errors.ts";
import { type OutgoingMessage, SplitMessage } from "./split-message.ts";

/** The client of a network connection. */
export interface CallPeer {
  /** `host:port`. */
  readonly address: string;
  /** The common name of a verified client certificate, or null. */
  readonly commonName: string | null;
  /** True if the connection uses TLS. */
  readonly isEncrypted?: boolean;
}

/** A call in progress. */
export interface Call {
  /** The method path, for example "/etcdserverpb.KV/Put". */
  readonly path: string;
  /** Absent for calls from the same process. */
  readonly peer?: CallPeer | undefined;
  /** True if the caller is the process that runs the member, or a process that shares its data directory. */
  readonly isLocal?: boolean;
  /** The first value of a request header (lower-case name) as text; null if it was not sent. */
  metadata(name: string): string | null;
  /**
   * True once the call has ended: the response is complete, the client cancelled, the deadline passed or the connection
   * closed.
   */
  readonly cancelled: boolean;
  /** Calls `handle` when the call ends, or immediately if it has already ended. */
  onCancel(handle: () => void): void;
  /**
   * Runs expensive work, such as building a large response, through the fair queue. `run` is called when this
   * connection is next in the queue and the client has read enough of its earlier responses, which is often
   * immediately. If the call ends first, `run` is called at that point, with `cancelled` set.
   */
  scheduleWork(run: () => void): void;
}

/** Completes a unary call with an error or a response message. Call it once. */
export type Respond = (error: QuorateError | null, response: Uint8Array) => void;

/** A call with a streaming response. */
export interface StreamCall extends Call {
  /** Queues a message. Returns false if the send buffer is full; the caller should then wait for `onDrain`. */
  write(message: Uint8Array): boolean;
  /** Like `write`, but without joining the parts. Not all transports support it, so call it through `writeMessage`. */
  writeSplit?(message: SplitMessage): boolean;
  /** False while `write` would return false. */
  readonly writable: boolean;
  /** Calls `handle` whenever the send buffer has space again after a `write` returned false. */
  onDrain(handle: () => void): void;
  /** Ends the call with status OK, or with `error`, after all queued messages have been sent. */
  end(error?: QuorateError): void;
}

/** Writes a plain or split message to the call. */
export function writeMessage(call: StreamCall, message: OutgoingMessage): boolean {
  if (!(message instanceof SplitMessage)) return call.write(message);
  return call.writeSplit?.(message) ?? call.write(message.joined());
}

/**
 * A bidirectional streaming call. The service must register its `onMessage` handler before the method's `handle`
 * returns.
 */
export interface BidiCall extends StreamCall {
  onMessage(handle: (message: Uint8Array) => void): void;
  /** Calls `handle` when the client half-closes the call, after its last message. */
  onEnd(handle: () => void): void;
  /** Applies backpressure to the client until `resume`. Messages that are already in flight may still be delivered. */
  pause(): void;
  resume(): void;
}

export type Method =
  | {
      readonly kind: "unary";
      readonly path: string;
      readonly handle: (request: Uint8Array, call: Call, respond: Respond) => void;
    }
  | {
      readonly kind: "serverStream";
      readonly path: string;
      readonly handle: (request: Uint8Array, call: StreamCall) => void;
    }
  | { readonly kind: "bidi"; readonly path: string; readonly handle: (call: BidiCall) => void };
