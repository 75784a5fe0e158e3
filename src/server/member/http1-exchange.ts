/** Implements the `HttpExchange` interface for a request that Node's HTTP/1 server has received. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { CallPeer } from "../../shared/grpc/call.ts";
import type { HttpExchange } from "../../shared/grpc/http-exchange.ts";
import { peerOf } from "./socket-peer.ts";

const peers = new WeakMap<Socket, CallPeer>();

export class Http1Exchange implements HttpExchange {
  readonly method: string;
  readonly target: string;
  readonly peer: CallPeer;
  readonly flow = null;
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #onClose: (() => void)[] = [];
  #isClosed = false;

  constructor(request: IncomingMessage, response: ServerResponse) {
    this.method = request.method ?? "";
    this.target = request.url ?? "/";
    this.peer = peers.get(request.socket) ?? peerOf(request.socket);
    peers.set(request.socket, this.peer);
    this.#request = request;
    this.#response = response;
    request.resume();
    response.once("close", () => {
      this.#isClosed = true;
      // Discard the rest of the body, so that the next request on the connection can be parsed.
      request.removeAllListeners("data").resume();
      for (const handle of this.#onClose.splice(0)) handle();
    });
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  header(name: string): string | null {
    const value = this.#request.headers[name];
    return (Array.isArray(value) ? value[0] : value) ?? null;
  }

  readBody(onData: (chunk: Uint8Array) => void, onEnd: () => void): void {
    this.#request.on("data", onData).once("end", onEnd);
  }

  pause(): void {
    this.#request.pause();
  }

  resume(): void {
    this.#request.resume();
  }

  /** Always succeeds, because `HttpConnections` limits the number of requests instead of their bytes. */
  retain(): boolean {
    return true;
  }

  setHeader(name: string, value: string): void {
    this.#response.setHeader(name, value);
  }

  respond(status: number): void {
    this.#response.writeHead(status);
  }

  write(chunk: Uint8Array): boolean {
    return this.#response.write(chunk);
  }

  end(chunk?: Uint8Array): void {
    this.#response.end(chunk);
  }

  abort(): void {
    if (!this.#isClosed) this.#request.socket.destroy();
  }

  onDrain(handle: () => void): void {
    this.#response.on("drain", handle);
  }

  onClose(handle: () => void): void {
    if (this.#isClosed) handle();
    else this.#onClose.push(handle);
  }
}
