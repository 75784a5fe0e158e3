/**
 * Adapts a Fetch API handler to `node:http`. The types are declared locally, so that this file imports nothing from
 * Node.
 */
import { isError } from "../../errors.ts";
import * as is from "../../shared/arguments/rules.ts";
import { warnOnce } from "../../shared/arguments/warning.ts";
import { plainHandlerOf } from "./plain-handler.ts";

/** The subset of `http.IncomingMessage` that `nodeListener` uses. */
export interface NodeRequest extends AsyncIterable<Uint8Array> {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
}

/** The subset of `http.ServerResponse` that `nodeListener` uses. */
export interface NodeResponse {
  writeHead(status: number, headers: Record<string, string>): unknown;
  end(body: Uint8Array): unknown;
  destroy(error?: Error): unknown;
}

/**
 * Adapts a participant handler to a `node:http` request listener. If the handler throws, the connection is closed, with
 * the warning `QUORATE_LISTENER_ERROR`.
 * @example
 * ```ts
 * http.createServer(nodeListener(participantHandler(participant, options))).listen(8080);
 * ```
 */
export function nodeListener(
  handler: (request: Request) => Promise<Response>,
): (request: NodeRequest, response: NodeResponse) => void {
  is.callback(handler, "nodeListener", "handler");
  const plain = plainHandlerOf(handler);
  const respond = async (request: NodeRequest, response: NodeResponse): Promise<void> => {
    const { method = "GET" } = request;
    const url = new URL(request.url ?? "/", "http://localhost").href;
    const headers = Object.entries(request.headers).flatMap(([name, value]): [string, string][] =>
      value === undefined ? [] : [[name.toLowerCase(), typeof value === "string" ? value : value.join(", ")]],
    );
    const hasBody = method !== "GET" && method !== "HEAD";
    if (plain !== undefined) {
      const byName = new Map(headers);
      const get = (name: string): string | null => byName.get(name.toLowerCase()) ?? null;
      const result = await plain({ method, url, headers: { get }, body: hasBody ? request : null });
      response.writeHead(result.status, { ...result.headers, "content-length": String(result.body.length) });
      response.end(result.body);
      return;
    }
    const fetchRequest = new Request(url, {
      method,
      headers,
      ...(hasBody ? { body: streamOf(request), duplex: "half" as const } : {}),
    });
    try {
      const fetchResponse = await handler(fetchRequest);
      const body = new Uint8Array(await fetchResponse.arrayBuffer());
      response.writeHead(fetchResponse.status, Object.fromEntries(fetchResponse.headers));
      response.end(body);
    } catch (error) {
      // The request's own error means that its sender has disconnected.
      if (!isError(error) || error !== Reflect.get(request, "errored")) report(error);
      throw error;
    }
  };
  return (request, response) => {
    respond(request, response).catch((error: unknown) =>
      response.destroy(isError(error) ? error : new Error(String(error))),
    );
  };
}

function report(error: unknown): void {
  const problem = isError(error) ? (error.stack ?? error.message) : String(error);
  const message = `nodeListener closed a connection, because its handler failed. Catch the error, and return a Response: ${problem}`;
  warnOnce(message, "QUORATE_LISTENER_ERROR", String(error));
}

/**
 * Converts an async iterable to a stream. `ReadableStream.from` is missing from the DOM types that the dashboard is
 * type-checked with.
 */
function streamOf(chunks: AsyncIterable<unknown>): ReadableStream {
  return (ReadableStream as unknown as { from: typeof streamOf }).from(chunks);
}
