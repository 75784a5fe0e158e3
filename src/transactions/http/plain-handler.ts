/**
 * Lets `nodeListener` call a participant handler without the Fetch API's `Request` and `Response`, whose streams are
 * expensive to create. The handler checks both kinds of request with the same code.
 */
import type { HttpMessage } from "./wire.ts";

/** The subset of `Request` that a participant handler uses. */
export interface PlainRequest extends HttpMessage, Pick<Request, "method" | "url"> {}

export interface PlainResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array<ArrayBuffer>;
}

export type PlainHandler = (request: PlainRequest) => Promise<PlainResponse>;
export type FetchHandler = (request: Request) => Promise<Response>;

/** Keyed by identity. Middleware may copy a handler's properties, and must still be called. */
const plainHandlers = new WeakMap<FetchHandler, PlainHandler>();

export function toFetchHandler(plain: PlainHandler): FetchHandler {
  const handler: FetchHandler = async (request) => {
    const { status, headers, body } = await plain(request);
    return new Response(body, { status, headers });
  };
  plainHandlers.set(handler, plain);
  return handler;
}

/** Returns undefined unless `toFetchHandler` returned this very function. */
export function plainHandlerOf(handler: FetchHandler): PlainHandler | undefined {
  return plainHandlers.get(handler);
}
