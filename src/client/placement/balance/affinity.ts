/** Keeps a series of balanced requests on one instance of a service, even if that instance no longer takes new calls. */

/** The option of `serviceFetch` and `Caller.call` that holds an `Affinity`. It survives a wrapper that spreads the options. */
export const AFFINITY: unique symbol = Symbol.for("quorate.affinity");

export interface Affinity<Instance = unknown> {
  /** The instance that served the last successful request. The balancer sets it, and tries it first. */
  instance?: Instance | undefined;
  /**
   * Set this once any instance can serve the requests, and they are safe to repeat. A request then goes to another
   * instance if it fails or takes this long. Until then, it does so only if no connection can be made.
   */
  failoverMs?: number;
}

export interface WithAffinity<Instance = unknown> {
  readonly [AFFINITY]?: Affinity<Instance> | undefined;
}
