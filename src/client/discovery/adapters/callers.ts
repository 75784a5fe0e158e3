import type { Caller, CallerOptions } from "../registry/caller.ts";
import type { ServiceDiscovery } from "../registry/discovery.ts";
import { closed } from "../registry/errors.ts";

/** Holds one `Caller` per service, created on first use. */
export class Callers implements AsyncDisposable {
  readonly #services: ServiceDiscovery;
  readonly #options: CallerOptions;
  readonly #callers = new Map<string, Caller>();
  #isClosed = false;

  constructor(services: ServiceDiscovery, options: CallerOptions) {
    this.#services = services;
    this.#options = { ignoreCase: true, ...options };
  }

  /**
   * Returns the caller for `service`, creating it if needed.
   * @throws QuorateError `INVALID_ARGUMENT` for an invalid service name; `CLOSED` after disposal, because a new
   * caller's watch would never be stopped
   */
  of(service: string): Caller {
    if (this.#isClosed) throw closed("the service discovery adapter");
    let caller = this.#callers.get(service);
    if (caller === undefined) {
      caller = this.#services.caller(service, this.#options);
      this.#callers.set(service, caller);
    }
    return caller;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#callers.values()].map((caller) => caller.close()));
  }
}
