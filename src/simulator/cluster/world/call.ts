/** The interfaces between a simulated client and a member's endpoint. */
import type { QuorateError } from "../../../errors.ts";

/** Receives a call's responses on the member's side. The implementation adds any simulated network delay. */
export interface Listener {
  message(bytes: Uint8Array): void;
  /** Delivers the response of a unary call, which also ends the call. */
  response(bytes: Uint8Array): void;
  /** Ends the call. `error` is null on success. */
  end(error: QuorateError | null): void;
}

/** Lets the client control a call that is running on the member. */
export interface Handle {
  send(bytes: Uint8Array): void;
  /** Reports that the client has consumed one message. Unread messages apply backpressure to the service. */
  read(): void;
  cancel(): void;
}

/** The request metadata of a call, such as `hasleader` and `authorization`. */
export type Metadata = Readonly<Record<string, string>>;

/** A server that accepts calls. */
export interface CallEndpoint {
  /** Starts a call. Returns null if the method is not currently served. */
  call(path: string, request: Uint8Array | null, listener: Listener, metadata?: Metadata): Handle | null;
}
