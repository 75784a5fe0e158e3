import { isError } from "../../../errors.ts";
import * as is from "../../../shared/arguments/rules.ts";
/**
 * Adapts a Fetch API handler to `node:http`. The types are declared locally, so that this file imports nothing from
 * Node.
 */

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
 * Adapts a participant handler to a `node:http` request listener.
 * @example
 * ```ts
 * http.createServer(nodeListener(participantHandler(participant, options))).listen(8080);
 * ```
 */
export function nodeListener(
  handler: (request: Request) => Promise<Response>,
): (request: NodeRequest, response: NodeResponse) => void {
  is.callback(handler, "nodeListener", "handler");
  const respond = async (request: NodeRequest, response: NodeResponse): Promise<void> => {
    const { method = "GET", url = "/", headers } = request;
    const hasBody = method !== "GET" && method !== "HEAD";
    const fetchRequest = new Request(new URL(url, "http://localhost"), {
      method,
      headers: Object.entries(headers).flatMap(([name, value]): [string, string][] =>
        value === undefined ? [] : [[name, typeof value === "string" ? value : value.join(", ")]],
      ),
      ...(hasBody ? { body: streamOf(request), duplex: "half" as const } : {}),
    });
    const fetchResponse = await handler(fetchRequest);
    const body = new Uint8Array(await fetchResponse.arrayBuffer());
    response.writeHead(fetchResponse.status, Object.fromEntries(fetchResponse.headers));
    response.end(body);
  };
  return (request, response) => {
    respond(request, response).catch((error: unknown) =>
      response.destroy(isError(error) ? error : new Error(String(error))),
    );
  };
}

/**
 * Converts an async iterable to a stream. `ReadableStream.from` is missing from the DOM types that the dashboard is
 * type-checked with.
 */
function streamOf(chunks: AsyncIterable<unknown>): ReadableStream {
  return (ReadableStream as unknown as { from: typeof streamOf }).from(chunks);
}
