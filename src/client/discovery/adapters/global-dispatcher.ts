/**
 * Sends a routed request with the global dispatcher of the moment, which a test's `MockAgent` may have replaced.
 *
 * An application can also make a `serviceDispatcher` the global one. It then uses the dispatchers from before.
 */
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { findGlobalDispatchers, type GlobalDispatchers, isMocked, overHttp1 } from "../../connection/fetch-protocol.ts";

/** Marks a service dispatcher, also after `compose()`, and a request that it has passed on. */
export const ROUTED: unique symbol = Symbol("routed");

export class GlobalDispatcher {
  readonly initial: GlobalDispatchers;

  constructor() {
    const found = findGlobalDispatchers();
    if (found === undefined)
      throw invalidArgument("this process has no global undici dispatcher: use serviceInterceptor with your own Agent");
    this.initial = found;
  }

  get isMockActive(): boolean {
    return isMocked(this.#find());
  }

  /** undici 6 and 7 leave `dispatcher` among the request's options, and the undici 8 in Node 26 rejects it there. */
  dispatch({ dispatcher: _, ...request }: object & { dispatcher?: unknown }, handler: object): boolean {
    // A wrapper such as `RetryAgent` hides the mark of the dispatcher inside it, so the request has come back.
    const dispatchers = ROUTED in request ? this.initial : this.#find();
    return overHttp1(dispatchers).dispatch({ ...request, [ROUTED]: true }, handler);
  }

  #find(): GlobalDispatchers {
    const found = findGlobalDispatchers();
    if (found === undefined) return this.initial;
    return [found.legacy, found.current].some((one) => Reflect.get(one, ROUTED) === true) ? this.initial : found;
  }
}
