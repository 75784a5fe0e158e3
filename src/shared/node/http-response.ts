/**
 * Writes a response to `node:http`, for `nodeListener`, the dashboard and the task API. It imports nothing from Node,
 * because `quorate/core` includes it.
 *
 * A stream is read only as fast as the caller receives it, and is cancelled unless it was sent whole.
 */

/** The subset of `http.ServerResponse` that `nodeListener` uses. */
export interface NodeResponse {
  readonly destroyed: boolean;
  readonly headersSent: boolean;
  readonly req?: { readonly method?: string | undefined; readonly httpVersion?: string };
  readonly socket?: {
    readonly encrypted?: boolean;
    readonly remoteAddress?: string | undefined;
    resetAndDestroy?(): unknown;
  } | null;
  on(event: "close" | "drain", listener: () => void): unknown;
  appendHeader(name: string, value: string): unknown;
  writeHead(status: number, headers: Record<string, string>): unknown;
  /** Optional, because the types of `node:http2` lack it. */
  flushHeaders?(): unknown;
  write(chunk: Uint8Array): unknown;
  end(): unknown;
  end(body: Uint8Array): unknown;
  destroy(error?: Error): unknown;
}

export interface ResponseHead {
  readonly status: number;
  /** The names are in lower case, and only `set-cookie` may repeat. */
  readonly headers: readonly (readonly [name: string, value: string])[];
}

export interface StreamedResponse extends ResponseHead {
  readonly body: ReadableStream<Uint8Array>;
  /** Whether the stream closes to drop its caller. Data that a slow caller has not yet received is then discarded. */
  readonly dropsSlowCaller?: boolean | undefined;
}

type Reader = ReadableStreamDefaultReader<Uint8Array>;

/** Calls `listener` once the response is complete or its caller has disconnected, which may be at once. */
export function onClose(response: NodeResponse, listener: () => void): void {
  if (response.destroyed) listener();
  else response.on("close", listener);
}

export function writeHead(response: NodeResponse, { status, headers }: ResponseHead): void {
  // Appending keeps the cookies that the application's middleware has set.
  for (const [name, value] of headers) if (name === "set-cookie") response.appendHeader(name, value);
  response.writeHead(status, Object.fromEntries(headers.filter(([name]) => name !== "set-cookie")));
}

/** Resolves when the body has been written or the caller has disconnected. After a rejection, call `abortResponse`. */
export async function sendStream(response: NodeResponse, streamed: StreamedResponse): Promise<void> {
  const reader = streamed.body.getReader();
  const cancel = (): void => void reader.cancel().catch(() => undefined);
  onClose(response, cancel);
  try {
    if (response.req?.method === "HEAD") writeHead(response, streamed);
    else if (wouldLookComplete(response, streamed)) await writeWhole(response, streamed, reader);
    else await writeChunks(response, streamed, reader);
    response.end();
  } finally {
    cancel();
  }
}

/** Closes the connection in a way that tells the caller, or its proxy, that the response is incomplete. */
export function abortResponse(response: NodeResponse, error?: Error): void {
  // In HTTP/1.0, which nginx may use upstream, an orderly close marks the end of the body.
  if (response.headersSent && isHttp10(response) && canReset(response)) response.socket?.resetAndDestroy?.();
  response.destroy(error);
}

async function writeChunks(response: NodeResponse, streamed: StreamedResponse, reader: Reader): Promise<void> {
  let [isClosed, resume]: [boolean, (() => void) | null] = [false, null];
  response.on("drain", () => resume?.());
  onClose(response, () => {
    isClosed = true;
    resume?.();
  });
  reader.closed.then(
    () => {
      if (streamed.dropsSlowCaller === true && resume !== null) response.destroy();
    },
    () => resume?.(),
  );
  writeHead(response, streamed);
  // The headers share a packet with a body that is ready, and do not wait for any other.
  const flush = setTimeout(() => response.flushHeaders?.());
  let chunk = await reader.read().finally(() => clearTimeout(flush));
  for (; !chunk.done; chunk = await reader.read()) {
    // As in `stream.pipe()`, only false means full, because middleware that wraps `write` may return nothing.
    if (response.write(chunk.value) !== false || isClosed) continue;
    await new Promise<void>((resolve) => {
      resume = resolve;
    });
    resume = null;
  }
}

async function writeWhole(response: NodeResponse, head: ResponseHead, reader: Reader): Promise<void> {
  const chunks: Uint8Array[] = [];
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) chunks.push(chunk.value);
  writeHead(response, head);
  for (const chunk of chunks) response.write(chunk);
}

/** Whether the caller would take a body that fails halfway for the whole. An event stream has no whole. */
function wouldLookComplete(response: NodeResponse, { headers }: ResponseHead): boolean {
  if (!isHttp10(response) || canReset(response)) return false;
  return !headers.some(
    ([name, value]) => name === "content-length" || (name === "content-type" && /^text\/event-stream/i.test(value)),
  );
}

function isHttp10({ req }: NodeResponse): boolean {
  return req?.httpVersion === "1.0";
}

/** Node can reset only plain TCP: neither TLS nor a Unix socket, which has no address. */
function canReset({ socket }: NodeResponse): boolean {
  return socket?.remoteAddress !== undefined && socket.encrypted !== true;
}
