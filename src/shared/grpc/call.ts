/**
 * Calls, as services see them: messages in and out, and nothing of sockets, streams or windows.
 *
 * A door promises: messages of a call come in order and whole; `onCancel` comes once, whatever the reason, and no
 * message after it; each call is answered at most once, and what is written after its end is dropped. Requests above
 * the size limit never reach a service.
 */
import type { QuorateError } from "../../errors.ts";
import { type OutgoingMessage, SplitMessage } from "./split-message.ts";

/** The client of a network connection. */
export interface CallPeer {
  /** `host:port`. */
  readonly address: string;
  /** The common name of a verified client certificate, or null. */
  readonly commonName: string | null;
  /** The connection uses TLS. */
  readonly isEncrypted?: boolean;
}

/** A call under way. */
export interface Call {
  /** "/etcdserverpb.KV/Put" */
  readonly path: string;
  /** Absent for calls from the same process. */
  readonly peer?: CallPeer | undefined;
  /** It comes from the program that runs the member, or from one that shares its data directory. */
  readonly isLocal?: boolean;
  /** The first value of a request header (lower-case name) as text; null if it was not sent. */
  metadata(name: string): string | null;
  /** The call is over: answered, given up by the client, past its deadline, or its connection is gone. */
  readonly cancelled: boolean;
  /** Calls `handle` when that happens; at once, if it has. */
  onCancel(handle: () => void): void;
  /**
   * Runs what may take long, as to make a large answer, when it is this client's turn and it has read enough of what it was
   * answered before: often at once. If the call is over meanwhile, `run` is called then, and finds it cancelled.
   */
  scheduleWork(run: () => void): void;
}

/** Answers a unary call, once: with an error, or with a message. */
export type Respond = (error: QuorateError | null, response: Uint8Array) => void;

/** A call whose answer is a stream of messages. */
export interface StreamCall extends Call {
  /** Queues a message. False: enough is queued; better write again only after `onDrain`. */
  write(message: Uint8Array): boolean;
  /** Like `write`, on transports that need not join the parts. Use `writeMessage`. */
  writeSplit?(message: SplitMessage): boolean;
  /** False while `write` would return false. */
  readonly writable: boolean;
  /** Calls `handle` each time when, after a `write` that returned false, there is room again. */
  onDrain(handle: () => void): void;
  /** Ends the call well, or with an error, once all that was written is out. */
  end(error?: QuorateError): void;
}

/** `call.write` for either kind of message. */
export function writeMessage(call: StreamCall, message: OutgoingMessage): boolean {
  if (!(message instanceof SplitMessage)) return call.write(message);
  return call.writeSplit?.(message) ?? call.write(message.joined());
}

/** A call with a stream of messages each way. Who serves it asks for its messages before `handle` returns. */
export interface BidiCall extends StreamCall {
  onMessage(handle: (message: Uint8Array) => void): void;
  /** The client will send no more. */
  onEnd(handle: () => void): void;
  /** Stops and goes on taking messages from the client; those already here may still come. */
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
