/**
 * Moves requests of the global `fetch` to HTTP/1.1. Node's `fetch` chooses HTTP/2 if a server offers it. Aborting a
 * request then resets only its stream, so later requests use the same connection even if it is dead.
 */

export interface Dispatcher {
  readonly isMockActive?: boolean;
  dispatch(request: object, handler: object): boolean;
}

/** @param version of the handler API: 1 has `onConnect`, and 2 has `onRequestStart` */
export function findGlobalDispatcher(version: 1 | 2 = 1): Dispatcher | undefined {
  // Node loads undici lazily, on the first access to one of its globals.
  // oxlint-disable-next-line typescript/no-meaningless-void-operator -- the getter loads undici
  void globalThis.Response;
  return Reflect.get(globalThis, Symbol.for(`undici.globalDispatcher.${version}`)) as Dispatcher | undefined;
}

/** The global dispatchers for the two versions of the handler API. undici 6 sets only the legacy one. */
export interface GlobalDispatchers {
  readonly legacy: Dispatcher;
  readonly current: Dispatcher;
}

/** Returns undefined without undici. */
export function findGlobalDispatchers(): GlobalDispatchers | undefined {
  const legacy = findGlobalDispatcher(1);
  return legacy && { legacy, current: findGlobalDispatcher(2) ?? legacy };
}

export function isMocked({ legacy, current }: GlobalDispatchers): boolean {
  return legacy.isMockActive === true || current.isMockActive === true;
}

/** Sends each request over HTTP/1.1, with the dispatcher that understands its handler. */
export function overHttp1({ legacy, current }: GlobalDispatchers): Dispatcher {
  return {
    dispatch: (request, handler) =>
      ("onConnect" in handler ? legacy : current).dispatch({ ...request, allowH2: false }, handler),
  };
}

/** Returns the global dispatcher, restricted to HTTP/1.1. Returns undefined without undici, and under its mock. */
export function http1Dispatcher(): Dispatcher | undefined {
  const found = findGlobalDispatchers();
  // A mock has no connections, and `fetch` passes it the body in another form.
  return found === undefined || isMocked(found) ? undefined : overHttp1(found);
}

interface FallbackOptions {
  /** Whether a response shows that HTTP/1.1 reaches the server. */
  readonly isExpected: (response: Response) => boolean;
  /** Whether a request that has failed over HTTP/1.1 is sent again at once, with plain `fetch`. */
  readonly repeats: boolean;
}

/**
 * Returns a `fetch` for one server, which uses HTTP/1.1 after an aborted HTTPS request, and until that fails too.
 * Otherwise it passes no dispatcher, because that would replace the default of a wrapper of the global `fetch`.
 */
export function fetchWithFallback({
  isExpected,
  repeats,
}: FallbackOptions): (url: string | URL, init: RequestInit) => Promise<Response> {
  let usesHttp1 = false;
  const sendPlain = async (url: string | URL, init: RequestInit): Promise<Response> => {
    try {
      return await fetch(url, init);
    } catch (error) {
      if (init.signal?.aborted === true && /^https:/i.test(String(url))) usesHttp1 = true;
      throw error;
    }
  };
  return async (url, init) => {
    const dispatcher = usesHttp1 ? http1Dispatcher() : undefined;
    if (dispatcher === undefined) return await sendPlain(url, init);
    try {
      const response = await fetch(url, { ...init, dispatcher } as unknown as RequestInit);
      if (isExpected(response)) return response;
      // It may be a gateway's refusal of a request that lacks a wrapper's client certificate, so it is not final.
      await response.body?.cancel();
      throw new Error(`unexpected HTTP status ${response.status} over HTTP/1.1`);
    } catch (error) {
      usesHttp1 = false;
      if (!repeats || init.signal?.aborted === true) throw error;
    }
    return await sendPlain(url, init);
  };
}
