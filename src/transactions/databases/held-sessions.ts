/**
 * Holds the database sessions of prepared branches until their outcome arrives. The commit or abort then needs no
 * connection from the pool, where every connection may be waiting for one of the branch's locks.
 *
 * Sessions are held for a limited time, because another process may apply the outcome and the session would then never
 * be taken.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import type { TransactionName } from "../participant.ts";

/**
 * How long a session is held, in ms. The outcome normally arrives within milliseconds; a later one is applied on
 * another session.
 */
export const HELD_MS = 10_000;

interface Held<Session> {
  readonly session: Session;
  readonly timer: Scheduled;
}

export class HeldSessions<Session> {
  readonly #clock: Clock;
  readonly #release: (session: Session) => void;
  readonly #held = new Map<TransactionName, Held<Session>>();

  /** @param release disposes of a session that was not taken */
  constructor(clock: Clock, release: (session: Session) => void) {
    this.#clock = clock;
    this.#release = release;
  }

  has(transaction: TransactionName): boolean {
    return this.#held.has(transaction);
  }

  hold(transaction: TransactionName, session: Session): void {
    const timer = this.#clock.after(HELD_MS, () => {
      if (this.#held.delete(transaction)) this.#release(session);
    });
    this.#held.set(transaction, { session, timer });
  }

  /** Removes and returns the transaction's session, or null if none is held. The caller must return it to its pool. */
  take(transaction: TransactionName): Session | null {
    const held = this.#held.get(transaction);
    if (held === undefined) return null;
    this.#held.delete(transaction);
    held.timer.cancel();
    return held.session;
  }

  releaseAll(): void {
    for (const transaction of this.#held.keys()) {
      const session = this.take(transaction);
      if (session !== null) this.#release(session);
    }
  }
}
