/**
 * A client's sessions. A ZooKeeper session has one timeout, so claims with their own TTL share one session for each
 * distinct TTL.
 */

import type { OperationContext } from "../../client/context/operation-context.ts";
import type { Scheduled } from "../../environment.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { Session, type SessionSettings } from "./session.ts";

/** How long an unused session stays open, so that consecutive acquisitions need not connect again. */
const LINGER_MS = 1_000;

/** One claim's use of a session. */
export interface SessionUse {
  readonly session: Session;
  /** Ends the use when `removal` settles. May be called again if the removal is retried. */
  endAfter(removal: Promise<void>): Promise<void>;
}

interface Shared {
  readonly session: Session;
  users: number;
  linger: Scheduled | null;
}

export class Sessions {
  readonly #settings: SessionSettings;
  readonly #byTtl = new Map<number, Shared>();
  /** Includes lost sessions whose connections are still closing. */
  readonly #open = new Set<Session>();
  #main: Session;
  #closed = false;

  constructor(settings: SessionSettings) {
    this.#settings = settings;
    this.#main = this.#create({});
  }

  /** The timeout that the server granted to the main session. */
  get ttlMs(): number {
    return this.#main.ttlMs;
  }

  get all(): Iterable<Session> {
    return this.#open;
  }

  /** Returns the session with the client's own TTL, or a new one if that has ended. */
  main(): Session {
    if (this.#main.ended && !this.#closed) this.#main = this.#create({ ttlMs: this.#main.ttlMs });
    return this.#main;
  }

  use(requestedMs: number | undefined): SessionUse {
    const ttlMs = Math.ceil(requestedMs ?? this.ttlMs);
    if (ttlMs === this.ttlMs || this.#closed) return { session: this.main(), endAfter: (removal) => removal };
    const existing = this.#byTtl.get(ttlMs);
    const shared = existing?.session.ended === false ? existing : this.#share(ttlMs);
    shared.users++;
    shared.linger?.cancel();
    let isUsing = true;
    // A failed removal ends the use too, because closing the session also deletes the znodes.
    const endAfter = (removal: Promise<void>): Promise<void> =>
      removal.finally(() => {
        if (isUsing) shared.users--;
        isUsing = false;
        shared.linger?.cancel();
        if (shared.users === 0) shared.linger = nodeClock.after(LINGER_MS, () => shared.session.end());
      });
    return { session: shared.session, endAfter };
  }

  async close(ctx: OperationContext): Promise<void> {
    this.#closed = true;
    await Promise.all([...this.#open].map((session) => session.close(ctx)));
  }

  #share(ttlMs: number): Shared {
    const shared: Shared = { session: this.#create({ ttlMs, ttlOption: "ttlMs" }), users: 0, linger: null };
    this.#byTtl.set(ttlMs, shared);
    void shared.session.closed.then(() => this.#byTtl.get(ttlMs) === shared && this.#byTtl.delete(ttlMs));
    return shared;
  }

  #create(overrides: Partial<SessionSettings>): Session {
    const session = new Session({ ...this.#settings, ...overrides });
    this.#open.add(session);
    void session.closed.then(() => this.#open.delete(session));
    return session;
  }
}
