import type { LeaseId } from "../../shared/wire/kv.ts";
import type { Store } from "../connection/store.ts";
import { hasCode, type OperationContext } from "../context/operation-context.ts";
import { SharedState } from "./shared-state.ts";

const GRANT_ATTEMPTS = 3;

/**
 * Leases for what is to be kept for a time and then forgotten: many keys share one, and nobody has to look for those that
 * are old. Each is used for a quarter of the time, and never renewed.
 */
export class TtlLeases {
  readonly #store: Store;
  readonly #keepMs: number;
  readonly #marginMs: number;
  #current: { readonly lease: LeaseId; readonly until: number } | null = null;
  #granting: Promise<LeaseId> | null = null;

  /** @param marginMs longer than a write may be under way: a lease that ended meanwhile would fail it */
  constructor(store: Store, keepMs: number, marginMs: number) {
    this.#store = store;
    this.#keepMs = keepMs;
    this.#marginMs = marginMs;
  }

  /** The lease, if there is one that can be used now. */
  get current(): LeaseId | null {
    return this.#current !== null && this.#store.clock.now() < this.#current.until ? this.#current.lease : null;
  }

  /** A key that is put on it now is kept for `keepMs` at least. */
  async lease(ctx: OperationContext): Promise<LeaseId> {
    const { current } = this;
    if (current !== null) return current;
    this.#granting ??= this.#grant().finally(() => {
      this.#granting = null;
    });
    return await ctx.race(this.#granting);
  }

  /** Its lease ended before its time, as when somebody revoked it: who asks next gets another. */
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
        // A lease of which nobody knows ends by itself.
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
