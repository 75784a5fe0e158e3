/**
 * Connections on which clients speak HTTP/1, and what is under way on each.
 *
 * Most of Node's own time limits work only on a server that listens itself. So each connection has a deadline of ours: by
 * it, its next request must be here, however slowly it comes. And of requests that were sent one behind the other, Node tells
 * only the one whose turn it is that the connection is gone; here all of them hear it.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";

/** A new connection must have sent its first request by then. */
const FIRST_REQUEST_MS = 10_000;
/**
 * And the next one this long after an answer: longer than proxies and clients keep a connection that is idle, for a request
 * that leaves while we close is lost, and a write is not sent again.
 */
const NEXT_REQUEST_MS = 120_000;
/** Requests that wait for each other on one connection; with more it is closed. */
const MAX_REQUESTS = 100;

interface Connection {
  readonly inFlight: Set<ServerResponse>;
  deadline: NodeJS.Timeout;
}

export class HttpConnections {
  readonly #open = new Map<Socket, Connection>();
  /** Called whenever a connection is gone, while all are being closed. */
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

  /** A request has come, and will be answered. */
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

  /** Lets requests that are under way be answered for up to `drainMs`, then cuts what is left. */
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
