/**
 * Sends one HTTP request. It uses `node:http`, because `fetch` gives up after 300 s whatever its signal says, and does
 * not tell whether a failed request was sent.
 *
 * Each request has its own connection. A server can close an idle connection just as it is reused, which looks the same
 * as a crash during the task: repeating the request could run the task twice, and not repeating it would cost an attempt.
 */
// A namespace import would make the bundle read `http.WebSocket`, which loads undici.
import { request as plainRequest } from "node:http";
import { request as tlsRequest } from "node:https";
import type { Socket } from "node:net";
import { clearTimeout, setTimeout } from "node:timers";
import type { Route, RoutedOptions } from "./route.ts";

export interface Outgoing {
  readonly method: "HEAD" | "POST";
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  readonly signal?: AbortSignal;
}

export interface Limits {
  readonly timeoutMs: number;
  readonly maxResponseBytes: number;
}

export interface Reply {
  readonly kind: "reply";
  readonly status: number;
  readonly retryAfter: string | undefined;
  /** Null if it exceeds the limit. */
  readonly body: Uint8Array | null;
}

/** Only an `unsent` request has certainly not reached the endpoint. */
export type Exchange = Reply | { readonly kind: "unsent" | "broken" | "timeout"; readonly problem: string };

/** Rejects only with the reason of the signal. */
export async function exchange(route: Route, { body, ...outgoing }: Outgoing, limits: Limits): Promise<Exchange> {
  outgoing.signal?.throwIfAborted();
  const { url, agent, isTunnel } = route;
  const isTls = url.protocol === "https:";
  let connection: Socket | undefined;
  const onConnection = (socket: Socket): void => {
    connection = socket;
    // A probe has no signal, and must not keep a process alive whose worker has stopped.
    if (outgoing.signal === undefined) socket.unref();
  };
  const options: RoutedOptions = { ...outgoing, agent, onTunnel: onConnection };
  const request = (isTls ? tlsRequest : plainRequest)(url, options);
  const { promise, resolve } = Promise.withResolvers<Exchange>();
  let isConnected = false;
  const fail = (kind: "broken" | "timeout", problem: string): void =>
    resolve({ kind: isConnected ? kind : "unsent", problem });
  // The error for a host with several addresses has no message.
  const onError = ({ message, code }: NodeJS.ErrnoException): void => fail("broken", message.trim() || String(code));
  const timer = setTimeout(
    () => fail("timeout", `no response within ${limits.timeoutMs} ms`),
    limits.timeoutMs,
  ).unref();
  request.on("error", onError);
  request.on("socket", (socket) => {
    // A request gets a tunnel's socket only after the TLS handshake. A plain request may use TLS to its proxy.
    if (isTunnel) isConnected = true;
    else socket.once("encrypted" in socket ? "secureConnect" : "connect", () => (isConnected = true));
    onConnection(socket);
  });
  request.on("response", (response) => {
    const reply = {
      kind: "reply",
      status: response.statusCode ?? 0,
      retryAfter: response.headers["retry-after"],
    } as const;
    const chunks: Buffer[] = [];
    let size = 0;
    response.on("error", onError);
    response.on("data", (chunk: Buffer) => {
      size += chunk.length;
      if (size > limits.maxResponseBytes) resolve({ ...reply, body: null });
      else chunks.push(chunk);
    });
    response.on("end", () => resolve({ ...reply, body: Buffer.concat(chunks) }));
  });
  request.end(body);
  const result = await promise;
  clearTimeout(timer);
  request.destroy();
  connection?.destroy();
  outgoing.signal?.throwIfAborted();
  return result;
}
