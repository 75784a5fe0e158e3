/** A browser's `EventSource` stops at any status but 200, and reconnects after a stream that ends. */
import type { ApiError } from "./errors.ts";
import { matchRoute, parseQuery } from "./match.ts";
import type { Incoming, Reply } from "./route.ts";
import { STREAM, STREAM_HEADERS } from "./stream-route.ts";

/** Returns a stream without events if the error may pass and the reader has asked for that with `retryMs`. */
export function reconnectReply({ method, url }: Incoming, { status, code }: ApiError): Reply | null {
  if (status !== 429 && status !== 503) return null;
  const [path = ""] = url.split("?", 1);
  try {
    const [route] = matchRoute([STREAM], method, path);
    const { retryMs } = parseQuery(route, url.slice(path.length));
    if (retryMs === undefined) return null;
    return { status: 200, headers: STREAM_HEADERS, body: `: ${code}\nretry: ${retryMs}\n\n` };
  } catch {
    // It is not a valid request for a stream.
    return null;
  }
}
