/**
 * Sessions whose branch is prepared and that wait for the outcome, so that it needs no connection of the pool: all of these
 * may be waiting for a lock that the branch holds.
 *
 * Not for ever: another process may have carried the outcome out, and then nobody calls for it here.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import type { TransactionName } from "../participant.ts";

/** Milliseconds. The outcome comes within a few; then the session goes, and another one is taken when it comes. */
export const HELD_MS = 10_000;

interface Held<Session> {
  readonly session: Session;
  readonly timer: Scheduled;
}

export class HeldSessions<Session> {
  readonly #clock: Clock;
  readonly #release: (session: Session) => void;
  readonly #held = new Map<TransactionName, Held<Session>>();

  /** @param letGo what becomes of a session that nobody came for */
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

  /** Null: none is here. Whoever takes it gives it back to its pool. */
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
