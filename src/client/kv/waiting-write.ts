/**
 * Gives a write priority over distributed transactions that only read its keys, whose locks may overlap without a gap.
 * While it waits, it holds the write locks of those keys, so that new readers wait. A branch that has already read a key
 * goes first (`transactions/store/locks.ts`).
 *
 * Correctness never depends on these locks. They are attached to leases, so other local writes ignore them and cannot
 * deadlock. The leases are never renewed, which limits the delay that a crash or a transaction in doubt causes.
 */

import type { ByteString, LeaseId } from "../../shared/wire/kv.ts";
import type { Store } from "../connection/store.ts";
import { hasCode, type OperationContext } from "../context/operation-context.ts";
import { writeLock } from "./lock-keys.ts";
import type { Blocked } from "./prepared-locks.ts";
import { isAbsent, putOp } from "./requests.ts";

/** How long a client delays new readers because of one branch. It is less than a pessimistic reader waits by default. */
const PRIORITY_MS = 4_000;
const MAX_KEYS = 127;
const MAX_REMEMBERED_BRANCHES = 1_000;
const REVOKE_TIMEOUT_MS = 1_000;

/** When each transaction first blocked one of a client's writes. The one that did so most recently is last. */
const blockingSince = new WeakMap<Store, Map<string, number>>();

/** The locks of one call. */
export class WaitingWrite {
  readonly #store: Store;
  readonly #ctx: OperationContext;
  readonly #leases: LeaseId[] = [];
  #isDenied = false;

  constructor(store: Store, ctx: OperationContext) {
    this.#store = store;
    this.#ctx = ctx;
  }

  /** Whether the user may not take the locks. */
  get isDenied(): boolean {
    return this.#isDenied;
  }

  /** Tries to lock the keys that readers block. Never throws: a call that has no priority still waits. */
  async lock({ locks, readKeys }: Blocked): Promise<void> {
    const remainingMs = PRIORITY_MS - Math.max(...locks.map(({ transaction }) => this.#blockingMs(transaction)));
    if (remainingMs <= 0 || readKeys.length === 0 || this.#isDenied) return;
    try {
      await this.#put(readKeys.slice(0, MAX_KEYS).map(writeLock), Math.ceil(remainingMs / 1_000));
    } catch (error) {
      this.#isDenied = hasCode(error, "PERMISSION_DENIED");
    }
  }

  /** Releases the locks. Never throws, because the leases expire anyway, and does not wait beyond the end of the call. */
  async release(): Promise<void> {
    if (this.#leases.length === 0) return;
    const revoked = this.#leases.splice(0).map((id) => this.#store.revokeLease(id, { timeoutMs: REVOKE_TIMEOUT_MS }));
    await this.#ctx.race(Promise.allSettled(revoked)).catch(() => undefined);
  }

  async #put(keys: readonly ByteString[], ttlSeconds: number): Promise<void> {
    const [store, ctx] = [this.#store, this.#ctx];
    const { id } = await ctx.race(store.grantLease(ttlSeconds, 0n, ctx.callOptions()));
    this.#leases.push(id);
    const [compare, success] = [keys.map((key) => isAbsent(key)), keys.map((key) => putOp(key, "", id))];
    await ctx.race(store.txn({ compare, success, failure: [] }, ctx.callOptions()));
  }

  /** The time is kept across calls. Otherwise retries behind a transaction in doubt would block the readers for good. */
  #blockingMs(transaction: string): number {
    const times = blockingSince.get(this.#store) ?? new Map<string, number>();
    const now = this.#store.clock.now();
    const since = times.get(transaction) ?? now;
    times.delete(transaction);
    blockingSince.set(this.#store, times.set(transaction, since));
    const [oldest = ""] = times.keys();
    if (times.size > MAX_REMEMBERED_BRANCHES) times.delete(oldest);
    return now - since;
  }
}
