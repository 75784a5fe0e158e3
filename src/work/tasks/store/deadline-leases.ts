/** The leases of queue timeouts. Tasks with the same timeout share a lease, which is reused for a quarter of the timeout. */
import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { TtlLeases } from "../../../client/session/ttl-leases.ts";
import type { Deadline } from "../format/events.ts";

/** Maximum number of distinct timeouts that get shared leases. Applications typically use only a few. */
const MAX_SHARED_TIMEOUTS = 64;
/** Extra lease time that covers the latency of the write. */
const MARGIN_MS = 1_000;

export class DeadlineLeases {
  readonly #store: Store;
  readonly #leasesByTimeout = new Map<number, TtlLeases>();

  constructor(store: Store) {
    this.#store = store;
  }

  /** Returns a deadline that ends `ms` from now. */
  async deadline(ms: number, ctx: OperationContext): Promise<Deadline> {
    const leases = this.#leasesByTimeout.get(ms) ?? new TtlLeases(this.#store, ms, MARGIN_MS);
    if (this.#leasesByTimeout.size < MAX_SHARED_TIMEOUTS) this.#leasesByTimeout.set(ms, leases);
    return { ms, lease: await leases.lease(ctx) };
  }

  /** Drops the current leases of one timeout, or of all. Call it if the lease of a deadline no longer exists. */
  retire(ms?: number): void {
    if (ms === undefined) this.#leasesByTimeout.clear();
    else this.#leasesByTimeout.delete(ms);
  }
}
