/**
 * An HTTP API for tasks. It reaches the store only through the task types that it is given, and
 * depends on no state between requests, so any number of servers can share one address. `routes.ts` lists the operations.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { isMounted, type ServedRequest, serveFetch, serveNode } from "../../../shared/node/http-adapter.ts";
import { Dispatcher } from "./dispatcher.ts";
import { mountInFastify } from "./fastify.ts";
import { settingsOf, type TaskApiOptions } from "./options.ts";
import type { Incoming, Reply } from "./route.ts";

/** A request listener for `http.createServer(api)`, or for `app.use(path, api)` in Express. */
export interface TaskApi extends AsyncDisposable {
  (request: IncomingMessage, response: ServerResponse): void;
  /** The same API as a Fetch handler. `authorize` gets the second argument, such as Hono's context. */
  readonly fetch: (request: Request, frameworkRequest?: unknown) => Promise<Response>;
  /** A Fastify plugin: `app.register(api.fastify, { prefix })`. */
  readonly fastify: (instance: object) => Promise<void>;
  /** Ends waits and streams, refuses new calls with 503, and waits for the others. Call it before closing the server. */
  close(): Promise<void>;
}

/**
 * Creates an HTTP handler with which programs in any language submit, await, cancel and talk to tasks of the given types.
 *
 * In a body, a number gets 400 if no double holds it (`9007199254740993`, `1e999`), or if it is an integer that
 * JavaScript writes with other digits (`1152921504606846976`, but not `1152921504606847000`). Any other with a fraction
 * or an exponent, such as `1152921504606846976.0`, is read as the nearest double.
 *
 * If a finished task expires or is removed, its readers continue until the store's next compaction, and then get
 * `TASK_UNKNOWN`.
 *
 * @throws QuorateError `INVALID_ARGUMENT` naming the invalid option, also if `authorize` is missing
 * @example
 * ```ts
 * app.use("/api", taskApi({ types: [resize], authorize: token }));
 * ```
 */
export function taskApi(options: TaskApiOptions): TaskApi {
  const settings = settingsOf(options);
  const dispatcher = new Dispatcher(settings);
  const respond = (
    { method, signal, body, allHeaders }: ServedRequest,
    url: string,
    request: Incoming["request"],
    frameworkRequest: unknown = request,
  ): Promise<Reply> =>
    dispatcher.respond({ method, url, headers: allHeaders(), signal, body, request, frameworkRequest });
  const listener = (request: IncomingMessage, response: ServerResponse): void => {
    const basePath = isMounted(request) ? "" : settings.basePath;
    serveNode(request, response, (served) => respond(served, below(basePath, served.url), request));
  };
  const close = (): Promise<void> => dispatcher.close();
  return Object.assign(listener, {
    fetch: (request: Request, frameworkRequest?: unknown) =>
      serveFetch(request, (served) => respond(served, below(settings.basePath, served.url), request, frameworkRequest)),
    fastify: async (instance: object) =>
      mountInFastify(instance, (request, response, url, frameworkRequest) =>
        serveNode(request, response, (served) => respond(served, url, request, frameworkRequest)),
      ),
    close,
    [Symbol.asyncDispose]: close,
  });
}

/** Returns the rest of `url`, or a URL that matches no route. */
function below(basePath: string, url: string): string {
  return url.startsWith(`${basePath}/`) ? url.slice(basePath.length) : "";
}
