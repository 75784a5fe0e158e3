/**
 * Adapts a Fetch API handler to `node:http`. The types are declared locally, so that this file imports nothing from
 * Node.
 */
import { isError } from "../../errors.ts";
import * as is from "../../shared/arguments/rules.ts";
import { warnOnce } from "../../shared/arguments/warning.ts";
import { abortResponse, type NodeResponse, onClose, sendStream, writeHead } from "../../shared/node/http-response.ts";
import { causesOf } from "../branch-errors.ts";
import { type FetchHandler, type PlainHandler, plainHandlerOf } from "./plain-handler.ts";

/** The subset of `http.IncomingMessage` that `nodeListener` uses. */
export interface NodeRequest extends AsyncIterable<Uint8Array> {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
}

export type { NodeResponse };

interface RequestParts {
  readonly method: string;
  readonly url: string;
  readonly headers: [name: string, value: string][];
  readonly body: AsyncIterable<Uint8Array> | null;
}

/**
 * Adapts a Fetch API handler, such as a participant's, to a `node:http` request listener, and streams its response.
 * If the handler or the body fails, the connection is closed, with the warning `QUORATE_LISTENER_ERROR`.
 *
 * If the caller disconnects before the response has ended, `request.signal` aborts and the body is cancelled.
 * A participant handler ignores that signal, and finishes its work.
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
  return (request, response) => {
    const serving = plain === undefined ? serve(handler, request, response) : servePlain(plain, request, response);
    serving.catch((error: unknown) => abortResponse(response, isError(error) ? error : new Error(String(error))));
  };
}

async function servePlain(handler: PlainHandler, request: NodeRequest, response: NodeResponse): Promise<void> {
  const { method, url, headers, body } = partsOf(request);
  const byName = new Map(headers);
  const get = (name: string): string | null => byName.get(name.toLowerCase()) ?? null;
  const result = await handler({ method, url, headers: { get }, body });
  response.writeHead(result.status, { ...result.headers, "content-length": String(result.body.length) });
  response.end(result.body);
}

async function serve(handler: FetchHandler, request: NodeRequest, response: NodeResponse): Promise<void> {
  const { method, url, headers, body } = partsOf(request);
  const disconnect = new AbortController();
  const { signal } = disconnect;
  const upload = body !== null && { body: streamOf(body), duplex: "half" as const };
  const fetchRequest = new Request(url, { method, headers, signal, ...upload });
  // The listener references the request, because the signal of a request that was garbage collected never aborts.
  let unanswered: Request | null = fetchRequest;
  onClose(response, () => {
    if (unanswered !== null) disconnect.abort();
  });
  try {
    await send(await handler(fetchRequest), response);
    unanswered = null;
  } catch (error) {
    // These errors only say that the caller has disconnected.
    const disconnections: unknown[] = [signal.reason, Reflect.get(request, "errored")];
    if (!causesOf(error).some((cause) => disconnections.includes(cause))) report(error);
    throw error;
  }
}

async function send({ status, headers, body }: Response, response: NodeResponse): Promise<void> {
  const head = { status, headers: [...headers] };
  // The body of a Response from node-fetch is a Node stream.
  if (body !== null) return await sendStream(response, { ...head, body: "getReader" in body ? body : streamOf(body) });
  writeHead(response, head);
  response.end();
}

function partsOf(request: NodeRequest): RequestParts {
  const { method = "GET" } = request;
  const headers = Object.entries(request.headers).flatMap(([name, value]): [string, string][] =>
    value === undefined ? [] : [[name.toLowerCase(), typeof value === "string" ? value : value.join(", ")]],
  );
  const url = new URL(request.url ?? "/", "http://localhost").href;
  return { method, url, headers, body: method === "GET" || method === "HEAD" ? null : request };
}

function report(error: unknown): void {
  const problem = isError(error) ? (error.stack ?? error.message) : String(error);
  const message = `nodeListener closed a connection, because its handler or its response's body failed. Catch the error, and return a Response: ${problem}`;
  warnOnce(message, "QUORATE_LISTENER_ERROR", String(error));
}

/**
 * Converts an async iterable to a stream. `ReadableStream.from` is missing from the DOM types that the dashboard is
 * type-checked with.
 */
function streamOf(chunks: AsyncIterable<unknown>): ReadableStream {
  return (ReadableStream as unknown as { from: typeof streamOf }).from(chunks);
}
