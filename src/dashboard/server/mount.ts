/** The dashboard as a Fetch handler and as a Node listener. Each finds a request's path below the base path. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { isMounted, serveFetch, serveNode } from "../../shared/node/http-adapter.ts";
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
    return await serveFetch(request, (served) => {
      const fullPath = pathOf(served.url);
      return respond({ ...served, path: below(base, fullPath), fullPath });
    });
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
    serveAt(respond, request, response, below(isMounted(request) ? "/" : base, pathOf(request.url)));
  };
}

/** @param path relative to the base path */
export function serveAt(
  respond: Respond,
  request: IncomingMessage & { readonly originalUrl?: string },
  response: ServerResponse,
  path: string,
): void {
  // Express removes the base path from `url`.
  const fullPath = pathOf(request.originalUrl ?? request.url);
  serveNode(request, response, (served) => respond({ ...served, path, fullPath }));
}

/** Returns the rest of `path`. Outside `base`, it keeps its leading slash, and so matches no route. */
function below(base: string, path: string): string {
  return `${path}/`.startsWith(base) ? path.slice(base.length) : path;
}
