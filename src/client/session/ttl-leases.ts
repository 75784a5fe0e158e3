import type { LeaseId } from "../../shared/wire/kv.ts";
import type { Store } from "../connection/store.ts";
import { hasCode, type OperationContext } from "../context/operation-context.ts";
import { PreliminaryRequest } from "./preliminary-request.ts";
import { SharedState } from "./shared-state.ts";

const GRANT_ATTEMPTS = 3;
/**
 * The store deletes all keys of an expired lease in one step, and other writes wait for it. A write attaches only a few
 * keys, so this bounds a lease to a few thousand.
 */
export const MAX_WRITES_PER_LEASE = 1_000;
/** Multiples of the golden ratio, modulo 1, are spread evenly however many are taken. */
const SPREAD_STEP = (Math.sqrt(5) - 1) / 2;

interface SharedLease {
  readonly granting: PreliminaryRequest<LeaseId>;
  /** Null until the lease is granted. `until` is when it is no longer handed out, by the monotonic clock. */
  granted: { readonly id: LeaseId; readonly until: number } | null;
  writes: number;
}

/**
 * Provides leases for keys that must be retained for a fixed time and then deleted. Many keys share one lease, and no
 * scan for expired keys is needed. Each lease is handed out for at most a quarter of the retention time, and is never
 * renewed. A burst of writes gets several leases with different TTLs, so that its keys do not expire together.
 */
export class TtlLeases {
  readonly #store: Store;
  readonly #keepMs: number;
  readonly #marginMs: number;
  #current: SharedLease | null = null;
  /** Granted when half of the current lease is used, so that a burst of writes does not wait for it. */
  #next: SharedLease | null = null;
  /** The leases whose grants calls are waiting for, oldest first. */
  #awaited: SharedLease[] = [];
  /** From 0 to 1: where the TTL of the last lease of a burst lies in the permitted range. */
  #spread: number | null = null;

  /**
   * @param marginMs must exceed the time that a write can be in flight, because the write fails if its lease expires
   * first
   */
  constructor(store: Store, keepMs: number, marginMs: number) {
    this.#store = store;
    this.#keepMs = keepMs;
    this.#marginMs = marginMs;
  }

  /** Like `lease`, but returns null instead of waiting for a grant. */
  tryLease(): LeaseId | null {
    const current = this.#usable();
    if (current === null || current.granted === null) return null;
    this.#use(current, 1);
    return current.granted.id;
  }

  /**
   * Returns a lease, granting one if necessary. A key attached to it now is retained for at least `keepMs`.
   * @param writes the number of writes that will use it
   */
  async lease(ctx: OperationContext, writes = 1): Promise<LeaseId> {
    const current = this.#usable() ?? this.#open((this.#current?.writes ?? 0) >= MAX_WRITES_PER_LEASE);
    this.#current = current;
    this.#use(current, writes);
    // After an outage, grants succeed in any order, but sends must keep theirs.
    this.#awaited = this.#awaited.filter(({ granting }) => granting.isPending);
    if (current.granted === null && !this.#awaited.includes(current)) this.#awaited.push(current);
    for (const earlier of this.#awaited.filter((lease) => lease !== current))
      if (earlier.granting.isPending) await earlier.granting.join(ctx);
    return current.granted?.id ?? (await current.granting.join(ctx));
  }

  /**
   * Drops the current lease, so that the next call grants a new one. Call this if the lease ended early, for example
   * because it was revoked.
   */
  retire(): void {
    if (this.#current?.granted !== null) this.#current = null;
    this.#next = null;
  }

  #use(lease: SharedLease, writes: number): void {
    lease.writes += writes;
    if (lease.granted !== null && lease.writes >= MAX_WRITES_PER_LEASE / 2) this.#next ??= this.#open(true);
  }

  #usable(): SharedLease | null {
    if (this.#next !== null && !this.#hasCapacity(this.#current)) [this.#current, this.#next] = [this.#next, null];
    return this.#hasCapacity(this.#current) ? this.#current : null;
  }

  #hasCapacity(lease: SharedLease | null): boolean {
    if (lease === null || lease.writes >= MAX_WRITES_PER_LEASE) return false;
    return lease.granted === null || this.#store.clock.now() < lease.granted.until;
  }

  #open(isInBurst: boolean): SharedLease {
    let [useMs, marginMs] = [this.#keepMs / 4, this.#marginMs];
    if (isInBurst) {
      // The random start separates the leases of different clients.
      this.#spread = ((this.#spread ?? this.#store.random.uint32() / 2 ** 32) + SPREAD_STEP) % 1;
      useMs *= (1 + this.#spread) / 2;
      marginMs *= 1 + this.#spread / 2;
    }
    const granting = new PreliminaryRequest(this.#store, async () => {
      const { id, sentAt } = await this.#grant(Math.ceil((this.#keepMs + useMs + marginMs) / 1_000));
      opened.granted = { id, until: sentAt + useMs };
      return id;
    });
    const opened: SharedLease = { granting, granted: null, writes: 0 };
    granting.start();
    return opened;
  }

  async #grant(seconds: number): Promise<{ readonly id: LeaseId; readonly sentAt: number }> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#store.grantLease(seconds);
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
