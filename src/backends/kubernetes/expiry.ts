/**
 * Decides when a holder has expired; Kubernetes itself never expires a Lease.
 *
 * As in client-go, a holder expires once this client has seen the same record for its whole duration. A short-lived
 * process never watches that long, so a holder also expires when two independent wall-clock measures agree: the server's
 * time since it stored the record, and this machine's time since `renewTime`. One wrong clock cannot shorten a lease.
 */
import type { HolderRecord } from "./layout.ts";

/** One second for the rounding of the server's timestamps, and two for skew between API servers. */
const WALL_CLOCK_MARGIN_MS = 3_000;
const MAX_TRACKED = 10_000;

export interface Observation {
  readonly record: HolderRecord;
  /** The local monotonic time. */
  readonly now: number;
  /** The record's age by the server's clock, or NaN. */
  readonly serverAgeMs: number;
  /** The record's age by this machine's and the holder's clocks, or NaN. */
  readonly localAgeMs: number;
}

export class ExpiryTracker {
  /**
   * The last renewal seen for each key, least recently observed first. Forgetting an entry can only delay a takeover.
   */
  readonly #seen = new Map<string, { readonly renewal: string; readonly expiresAt: number }>();

  /** Returns the monotonic time at which the holder of `key` expires unless it renews. */
  observe(key: string, { record, now, serverAgeMs, localAgeMs }: Observation): number {
    const renewal = JSON.stringify({ ...record, value: undefined });
    const ageMs = Math.min(serverAgeMs, Number.isNaN(localAgeMs) ? Infinity : localAgeMs) - WALL_CLOCK_MARGIN_MS;
    const estimate = now + record.leaseDurationSeconds * 1_000 - (ageMs > 0 ? ageMs : 0);
    const previous = this.#seen.get(key);
    const expiresAt = previous?.renewal === renewal ? Math.min(previous.expiresAt, estimate) : estimate;
    this.#seen.delete(key);
    this.#seen.set(key, { renewal, expiresAt });
    if (this.#seen.size > MAX_TRACKED) this.#seen.delete(this.#seen.keys().next().value as string);
    return expiresAt;
  }
}
