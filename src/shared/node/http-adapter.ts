/**
 * Connects a request handler to `node:http` and the Fetch API. The handler sees one form of request and makes every
 * check, so both kinds of server get the same ones.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { abortResponse, onClose, sendStream, writeHead } from "./http-response.ts";

/** A request from any kind of server. It has no socket, so no check can depend on one. */
export interface ServedRequest {
  readonly method: string;
  /** The host and port that the caller asked for, or "". */
  readonly host: string;
  /** The path and the query, still percent-encoded. Express has removed its mount path. */
  readonly url: string;
  /** Aborts when the caller disconnects. */
  readonly signal: AbortSignal;
  /** @param name in lower case */
  readonly header: (name: string) => string | undefined;
  /** Throws if the application's middleware has set a value that HTTP does not allow, which `header` tolerates. */
  readonly allHeaders: () => Headers;
  /** Returns the unread body, or what other middleware has made of it: undefined if it has kept nothing. */
  readonly body: () => { readonly chunks: Chunks } | { readonly consumed: unknown };
}

export type Chunks = AsyncIterable<Uint8Array> | readonly Uint8Array[];

export interface Reply {
  readonly status: number;
  /** The names are in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | ReadableStream<Uint8Array> | null;
  /** See `StreamedResponse`. */
  readonly dropsSlowCaller?: boolean;
}

/** An adapter calls it before it returns. */
type Respond = (request: ServedRequest) => Promise<Reply>;

const LINGER_MS = 10_000;

export async function serveFetch(request: Request, respond: Respond): Promise<Response> {
  const [{ method, headers, signal }, { host, pathname, search }] = [request, new URL(request.url)];
  const reply = await respond({
    method,
    // Some servers put their own address in the URL, so the header comes first. HTTP/2 has no such header.
    host: headers.get("host") ?? host,
    url: pathname + search,
    signal,
    header: (name) => headers.get(name) ?? undefined,
    allHeaders: () => headers,
    body: () => (request.bodyUsed || request.body?.locked === true ? { consumed: undefined } : chunksOf(request.body)),
  });
  return new Response(method === "HEAD" ? null : reply.body, { status: reply.status, headers: reply.headers });
}

function chunksOf(body: Request["body"]): { chunks: Chunks } {
  // Cancelling an oversized body can close the connection before its sender has read the error. The body of a Request
  // from node-fetch is a Node stream, which has no `values`.
  return { chunks: body?.values?.({ preventCancel: true }) ?? body ?? [] };
}

export function serveNode(
  request: IncomingMessage & { readonly body?: unknown },
  response: ServerResponse,
  respond: Respond,
): void {
  const disconnect = new AbortController();
  onClose(response, () => disconnect.abort());
  const serve = async (): Promise<void> => {
    const { method = "GET", url = "/", headers } = request;
    const reply = await respond({
      method,
      host: String(headers.host ?? headers[":authority"] ?? ""),
      url,
      signal: disconnect.signal,
      header: (name) => headers[name]?.toString(),
      allHeaders: () => headersOf(request),
      body: () =>
        request.readableEnded ? { consumed: request.body } : { chunks: request.iterator({ destroyOnReturn: false }) },
    });
    // Discards the rest of a refused body, so that its sender can read the error.
    request.resume();
    // The application's timeout middleware may have responded already.
    if (response.headersSent) disconnect.abort();
    else await send(request, response, reply);
  };
  serve().catch(() => abortResponse(response));
}

/** Whether Express has mounted the handler at a path, which it has then removed from the URL. */
export function isMounted(request: IncomingMessage): boolean {
  return "baseUrl" in request && request.baseUrl !== "";
}

async function send(request: IncomingMessage, response: ServerResponse, reply: Reply): Promise<void> {
  const [{ status, body }, headers] = [reply, Object.entries(reply.headers)];
  if (body !== null && typeof body !== "string") return await sendStream(response, { ...reply, headers, body });
  if (body !== null) headers.push(["content-length", String(Buffer.byteLength(body))]);
  writeHead(response, { status, headers });
  endAfterUpload(request, response, body ?? "");
}

/**
 * Ending a response can close the connection. A client that reads only after it has sent its whole body, as Python's
 * urllib does, would then see a broken pipe instead of the error.
 */
function endAfterUpload(request: IncomingMessage, response: ServerResponse, body: string): void {
  if (request.complete || request.readableEnded || response.destroyed) return void response.end(body);
  response.write(body);
  const timer = setTimeout(() => response.destroy(), LINGER_MS).unref();
  response.once("close", () => clearTimeout(timer));
  request.once("end", () => {
    clearTimeout(timer);
    response.end();
  });
}

function headersOf(request: IncomingMessage): Headers {
  const headers = new Headers();
  for (const [name, values = []] of Object.entries(request.headers)) {
    // `Headers` refuses the pseudo-headers of HTTP/2.
    if (!name.startsWith(":")) for (const value of [values].flat()) headers.append(name, value);
  }
  return headers;
}
