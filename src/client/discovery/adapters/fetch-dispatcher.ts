/** Wraps a dispatcher so that a `fetch` takes part in a connection race. */
import { isError } from "../../../errors.ts";
import { type Dispatcher, http1Dispatcher } from "../../connection/fetch-protocol.ts";
import { type Connection, overtaken } from "../registry/connection-race.ts";

/** undici calls one of these, depending on its version, just before it writes the request. */
interface StartCallbacks {
  onConnect?(abort: (reason: Error) => void, ...rest: unknown[]): void;
  onRequestStart?(controller: { abort(reason: Error): void }, ...rest: unknown[]): void;
}

/**
 * A wrapper of the global `fetch` may have a default dispatcher for a private CA, which ours replaces. That cannot be
 * detected, so a TLS failure gets a `hint`. Its message stays, because programs compare it.
 */
export function hintAtDispatcher(error: unknown): void {
  if (!isError(error) || !isError(error.cause)) return;
  if (!/CERT|^ERR_(SSL|TLS)_|^UNABLE_TO_VERIFY/.test(String(Reflect.get(error.cause, "code")))) return;
  const hint =
    "if a wrapper of the global fetch sets a default dispatcher, pass that dispatcher with the request, " +
    "or give serviceFetch the option fetch: (url, init) => fetch(url, init)";
  Reflect.set(error, "hint", hint);
}

/**
 * Returns `init` with a dispatcher that asks `connection` before it sends. Without undici, `init` is unchanged.
 *
 * Unless the request has its own dispatcher, it uses HTTP/1.1. On HTTP/2, `fetch` fails a request with a body that a
 * graceful GOAWAY has refused, and keeps a dead connection after an aborted attempt.
 */
export function withConnection(init: RequestInit, connection: Connection | undefined): RequestInit {
  if (connection === undefined) return init;
  const inner = (init as { readonly dispatcher?: Dispatcher }).dispatcher ?? http1Dispatcher();
  if (inner === undefined || inner.isMockActive) return init;
  const dispatch = (request: object, handler: StartCallbacks): boolean => {
    const gated = { ...handler };
    if (handler.onConnect !== undefined)
      gated.onConnect = (abort, ...rest) =>
        connection.claim() ? handler.onConnect?.call(gated, abort, ...rest) : abort(overtaken());
    if (handler.onRequestStart !== undefined)
      gated.onRequestStart = (controller, ...rest) =>
        connection.claim() ? handler.onRequestStart?.call(gated, controller, ...rest) : controller.abort(overtaken());
    connection.waiting();
    return inner.dispatch(request, gated);
  };
  return { ...init, dispatcher: { dispatch } } as unknown as RequestInit;
}
