/** One plain HTTP request and its response, independent of the HTTP version. */
import type { CallPeer } from "./call.ts";
import type { Flow } from "./fair-queue.ts";

export interface HttpExchange {
  readonly method: string;
  /** The path and query, as sent. */
  readonly target: string;
  readonly peer: CallPeer;
  /** The connection's entry in the fair queue, which schedules expensive work. Null for HTTP/1. */
  readonly flow: Flow | null;
  /** True if the response is complete or aborted, or the client has disconnected. Later writes are dropped. */
  readonly isClosed: boolean;
  /** A request header by its lower-case name. `host` includes HTTP/2's `:authority`. */
  header(name: string): string | null;
  /**
   * Registers callbacks for the request body. The body is discarded unless the HTTP handler calls this method before it
   * returns.
   */
  readBody(onData: (chunk: Uint8Array) => void, onEnd: () => void): void;
  /** Applies backpressure to the body. Chunks in flight still arrive. */
  pause(): void;
  resume(): void;
  /**
   * Charges memory to the connection until the exchange closes, or refunds it if `bytes` is negative. Returns false if
   * the connection is over its limit.
   */
  retain(bytes: number): boolean;
  setHeader(name: string, value: string): void;
  /** Starts the response. Call it once, before `write` or `end`. */
  respond(status: number): void;
  /** Returns false if the caller should wait for `onDrain`. */
  write(chunk: Uint8Array): boolean;
  end(chunk?: Uint8Array): void;
  /** Aborts the response, so that the client sees it as incomplete. */
  abort(): void;
  onDrain(handle: () => void): void;
  /** Calls `handle` once when the exchange closes, or immediately if it is already closed. */
  onClose(handle: () => void): void;
}

/** Serves plain HTTP requests. It must not throw. */
export type HttpHandler = (exchange: HttpExchange) => void;
