/** Finds Node's global dispatcher, and wraps a dispatcher so that a `fetch` takes part in a connection race. */
import { isError } from "../../../errors.ts";
import { type Connection, overtaken } from "../registry/connection-race.ts";

export interface Dispatcher {
  readonly isMockActive?: boolean;
  dispatch(request: object, handler: object): boolean;
}

/** undici calls one of these, depending on its version, just before it writes the request. */
interface StartCallbacks {
  onConnect?(abort: (reason: Error) => void, ...rest: unknown[]): void;
  onRequestStart?(controller: { abort(reason: Error): void }, ...rest: unknown[]): void;
}

/** @param version of the handler API: 1 has `onConnect`, and 2 has `onRequestStart` */
export function findGlobalDispatcher(version: 1 | 2 = 1): Dispatcher | undefined {
  // Node loads undici lazily, on the first access to one of its globals.
  // oxlint-disable-next-line typescript/no-meaningless-void-operator -- the getter loads undici
  void globalThis.Response;
  return Reflect.get(globalThis, Symbol.for(`undici.globalDispatcher.${version}`)) as Dispatcher | undefined;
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

/** Returns `init` with a dispatcher that asks `connection` before it sends. Without undici, `init` is unchanged. */
export function withConnection(init: RequestInit, connection: Connection | undefined): RequestInit {
  const own = (init as { readonly dispatcher?: Dispatcher }).dispatcher;
  const [legacy, current] = [own ?? findGlobalDispatcher(1), own ?? findGlobalDispatcher(2)];
  // A mock has no connections, and `fetch` passes it the body in another form.
  if (connection === undefined || legacy === undefined || legacy.isMockActive || current?.isMockActive) return init;
  const dispatch = (request: object, handler: StartCallbacks): boolean => {
    const gated = { ...handler };
    if (handler.onConnect !== undefined)
      gated.onConnect = (abort, ...rest) =>
        connection.claim() ? handler.onConnect?.call(gated, abort, ...rest) : abort(overtaken());
    if (handler.onRequestStart !== undefined)
      gated.onRequestStart = (controller, ...rest) =>
        connection.claim() ? handler.onRequestStart?.call(gated, controller, ...rest) : controller.abort(overtaken());
    connection.waiting();
    return (handler.onConnect === undefined ? (current ?? legacy) : legacy).dispatch(request, gated);
  };
  return { ...init, dispatcher: { dispatch } } as unknown as RequestInit;
}
