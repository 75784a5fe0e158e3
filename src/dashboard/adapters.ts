/** Connects the dashboard to `node:http` and the Fetch API. Every check is in `respond`, so both get the same ones. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { invalidArgument } from "../shared/arguments/check.ts";
import type { Incoming, Reply } from "./http.ts";
import { pathOf } from "./page.ts";

/** Never rejects. */
type Respond = (request: Incoming) => Promise<Reply>;

const IN_HONO = "in Hono, write app.all(path, (c) => dashboard.fetch(c.req.raw))";

/** @param base the base path, with a trailing slash */
export function fetchHandler(respond: Respond, base: string): (request: Request) => Promise<Response> {
  return async (request) => {
    // Not `instanceof`, because servers have their own Request classes.
    if (typeof request?.headers?.get !== "function") {
      throw invalidArgument(
        `dashboard.fetch: the argument is not a Fetch Request: ${IN_HONO}; with Node's request, call dashboard(request, response)`,
      );
    }
    const { method, headers, signal } = request;
    const url = new URL(request.url);
    const reply = await respond({
      method,
      // Some servers put their own address in the URL, so the header comes first. HTTP/2 has no such header.
      host: headers.get("host") ?? url.host,
      path: below(base, url.pathname),
      fullPath: url.pathname,
      signal,
      header: (name) => headers.get(name) ?? undefined,
      body: () =>
        request.bodyUsed || request.body?.locked === true
          ? { consumed: undefined }
          : // Cancelling an oversized body can close the connection before its sender has read the error.
            { chunks: request.body?.values({ preventCancel: true }) ?? [] },
    });
    return new Response(method === "HEAD" ? null : reply.body, { status: reply.status, headers: reply.headers });
  };
}

/** @param base the base path, with a trailing slash */
export function nodeListener(
  respond: Respond,
  base: string,
): (request: IncomingMessage, response: ServerResponse) => void {
  return (request, response) => {
    if (typeof response?.writeHead !== "function") {
      throw invalidArgument(
        `dashboard: the arguments are not Node's request and response: pass a Fetch Request to dashboard.fetch; ${IN_HONO}`,
      );
    }
    // Express has already removed its mount path.
    const prefix = "baseUrl" in request && request.baseUrl !== "" ? "/" : base;
    serveNode(respond, request, response, below(prefix, pathOf(request.url)));
  };
}

/** @param path relative to the base path */
export function serveNode(
  respond: Respond,
  request: IncomingMessage & { readonly originalUrl?: string; readonly body?: unknown },
  response: ServerResponse,
  path: string,
): void {
  const { method = "", headers } = request;
  const disconnect = new AbortController();
  response.once("close", () => disconnect.abort());
  respond({
    method,
    host: String(headers.host ?? headers[":authority"] ?? ""),
    path,
    // Express removes the base path from `url`.
    fullPath: pathOf(request.originalUrl ?? request.url),
    signal: disconnect.signal,
    header: (name) => headers[name]?.toString(),
    body: () => (request.readableEnded ? { consumed: request.body } : { chunks: chunksOf(request) }),
  })
    .then((reply) => send(response, reply))
    .catch(() => response.destroy());
}

async function* chunksOf(request: IncomingMessage): AsyncGenerator<Uint8Array> {
  try {
    yield* request.iterator({ destroyOnReturn: false });
  } finally {
    // Discards the rest of an oversized body, so that the sender can read the error.
    request.resume();
  }
}

function send(response: ServerResponse, { status, headers, body }: Reply): void {
  // The application's timeout middleware may have responded already.
  if (response.headersSent) return;
  const { "set-cookie": cookie, ...others } = headers;
  // Keeps the cookies that the application's middleware has set.
  if (cookie !== undefined) response.appendHeader("set-cookie", cookie);
  response.writeHead(status, { ...others, "content-length": Buffer.byteLength(body) }).end(body);
}

/** Returns the rest of `path`. Outside `base`, it keeps its leading slash, and so matches no route. */
function below(base: string, path: string): string {
  return `${path}/`.startsWith(base) ? path.slice(base.length) : path;
}
