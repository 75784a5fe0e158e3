/** Derives a session's settings from a TTL. */

/** Consul's upper limit for a session's lock delay. */
export const MAX_LOCK_DELAY_MS = 60_000;

export interface SessionTerms {
  /** The TTL that Consul is given. It expires a session after twice this time. */
  readonly ttlMs: number;
  /** How long the session's keys cannot be locked if the session ends while holding them. */
  readonly lockDelayMs: number;
  /** How long the client relies on the session after sending a renewal. */
  readonly validMs: number;
  /** Default: a third of `validMs`. */
  readonly renewEveryMs?: number;
}

/**
 * Servers with default settings take up to about 25 s to replace a crashed leader, and renew no session meanwhile. To
 * outlast that with a short takeover time, the client renews often, and uses the whole time until Consul's expiry.
 */
const DEFAULT_TERMS = { ttlMs: 15_000, validMs: 30_000, renewEveryMs: 2_500 };

/** The default lock delay is long enough for a holder's deadline to pass if its session is destroyed early. */
export function sessionTerms(ttlMs?: number, lockDelayMs?: number): SessionTerms {
  // No lock delay could keep the keys locked until a deadline beyond `MAX_LOCK_DELAY_MS`.
  const terms = ttlMs === undefined ? DEFAULT_TERMS : { ttlMs, validMs: Math.min(ttlMs, MAX_LOCK_DELAY_MS) };
  return { ...terms, lockDelayMs: lockDelayMs ?? terms.validMs };
}
