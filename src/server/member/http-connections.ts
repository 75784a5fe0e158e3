/**
 * Tracks HTTP/1 connections and the requests in flight on each.
 *
 * Most of Node's timeouts work only on a server that does its own listening. Each connection therefore has a deadline
 * here, by which its next request must have arrived, even if bytes keep trickling in.
 *
 * When a connection closes, Node notifies only the pipelined request that it is currently responding to. This class
 * notifies the others.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";

/** Timeout for the first request on a new connection. */
const FIRST_REQUEST_MS = 10_000;
/**
 * Timeout for the next request after a response. It exceeds the idle timeouts of proxies and clients, so that they
 * close the connection first. A request that is sent while the member closes the connection is lost, and clients do not
 * retry writes.
 */
const NEXT_REQUEST_MS = 120_000;
/** The maximum number of pipelined requests per connection. A connection that exceeds it is closed. */
const MAX_REQUESTS = 100;

interface Connection {
  readonly inFlight: Set<ServerResponse>;
  deadline: NodeJS.Timeout;
}

export class HttpConnections {
  readonly #open = new Map<Socket, Connection>();
  /** Called each time a connection closes during shutdown. Null until `close` is called. */
  #onConnectionClosed: (() => void) | null = null;

  add(socket: Socket): void {
    if (this.#onConnectionClosed !== null) return void socket.destroy();
    const connection = { inFlight: new Set<ServerResponse>(), deadline: destroyAfter(FIRST_REQUEST_MS, socket) };
    this.#open.set(socket, connection);
    socket.once("close", () => {
      clearTimeout(connection.deadline);
      this.#open.delete(socket);
      for (const response of connection.inFlight) {
        if (response.socket !== null) continue;
        response.destroy();
        response.emit("close");
      }
      this.#onConnectionClosed?.();
    });
  }

  /** Registers a request, and suspends the connection's deadline until all of its responses have ended. */
  begin({ socket }: IncomingMessage, response: ServerResponse): void {
    const connection = this.#open.get(socket);
    if (connection === undefined) return;
    const { inFlight } = connection;
    clearTimeout(connection.deadline);
    inFlight.add(response);
    response.once("close", () => {
      inFlight.delete(response);
      if (inFlight.size > 0 || !this.#open.has(socket)) return;
      if (this.#onConnectionClosed === null) connection.deadline = destroyAfter(NEXT_REQUEST_MS, socket);
      else socket.destroySoon();
    });
    if (inFlight.size > MAX_REQUESTS) socket.destroy();
  }

  /** Lets in-flight requests finish for up to `drainMs`, then destroys the remaining connections. */
  async close(drainMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#onConnectionClosed = () => {
      if (this.#open.size === 0) resolve();
    };
    for (const [socket, { inFlight }] of this.#open) if (inFlight.size === 0 || drainMs <= 0) socket.destroy();
    this.#onConnectionClosed();
    const drainTimer = setTimeout(() => {
      for (const socket of this.#open.keys()) socket.destroy();
    }, drainMs);
    await promise;
    clearTimeout(drainTimer);
  }
}

function destroyAfter(ms: number, socket: Socket): NodeJS.Timeout {
  return setTimeout(() => socket.destroy(), ms).unref();
}
