import type { LeaseId } from "../../shared/wire/kv.ts";
import type { Store } from "../connection/store.ts";
import { hasCode, type OperationContext } from "../context/operation-context.ts";
import { SharedState } from "./shared-state.ts";

const GRANT_ATTEMPTS = 3;

/**
 * Provides leases for keys that must be retained for a fixed time and then deleted. Many keys share one lease, and no
 * scan for expired keys is needed. Each lease is handed out for a quarter of the retention time, and is never renewed.
 */
export class TtlLeases {
  readonly #store: Store;
  readonly #keepMs: number;
  readonly #marginMs: number;
  #current: { readonly lease: LeaseId; readonly until: number } | null = null;
  #granting: Promise<LeaseId> | null = null;

  /**
   * @param marginMs must exceed the time that a write can be in flight, because the write fails if its lease expires
   * first
   */
  constructor(store: Store, keepMs: number, marginMs: number) {
    this.#store = store;
    this.#keepMs = keepMs;
    this.#marginMs = marginMs;
  }

  /** The lease to attach new keys to, or null if a new one must be granted. */
  get current(): LeaseId | null {
    return this.#current !== null && this.#store.clock.now() < this.#current.until ? this.#current.lease : null;
  }

  /** Returns a lease, granting one if necessary. A key attached to it now is retained for at least `keepMs`. */
  async lease(ctx: OperationContext): Promise<LeaseId> {
    const { current } = this;
    if (current !== null) return current;
    this.#granting ??= this.#grant().finally(() => {
      this.#granting = null;
    });
    return await ctx.race(this.#granting);
  }

  /**
   * Drops the current lease, so that the next call grants a new one. Call this if the lease ended early, for example
   * because it was revoked.
   */
  retire(): void {
    this.#current = null;
  }

  async #grant(): Promise<LeaseId> {
    const seconds = Math.ceil((this.#keepMs * 1.25 + this.#marginMs) / 1_000);
    for (let attempt = 1; ; attempt++) {
      try {
        const { id, sentAt } = await this.#store.grantLease(seconds);
        this.#current = { lease: id, until: sentAt + this.#keepMs / 4 };
        return id;
      } catch (error) {
        // It is safe to retry an unknown outcome: if the lease was granted, it is never used and simply expires.
        if (!hasCode(error, "OUTCOME_UNKNOWN") || attempt === GRANT_ATTEMPTS) throw error;
      }
    }
  }
}

const shared = new SharedState<TtlLeases>();

/** Returns the leases that all of a store's handles use for the keys below `prefix`. */
export function sharedLeases(store: Store, prefix: string, keepMs: number, marginMs: number): TtlLeases {
  return shared.get(store, `${keepMs} ${marginMs} ${prefix}`, () => new TtlLeases(store, keepMs, marginMs));
}
