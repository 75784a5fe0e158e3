/**
 * Shares sessions between a client's claims, so that renewals do not grow with the number of holders. Consul identifies
 * a holder by its session, so two claims on one key never share one.
 */
import type { Scheduled } from "../../environment.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { ConsulApi } from "./api.ts";
import { ConsulSession } from "./session.ts";
import type { SessionTerms } from "./session-terms.ts";

/** How long an unused session is kept for the next claim. */
const IDLE_MS = 2_000;

export class SessionPool {
  readonly #api: ConsulApi;
  readonly #sessions = new Set<SharedSession>();

  constructor(api: ConsulApi) {
    this.#api = api;
  }

  /** Reserves a session for a claim on `key`. The caller must call `leave` on the result. */
  async join(key: string, terms: SessionTerms): Promise<{ shared: SharedSession; session: ConsulSession }> {
    const shared = [...this.#sessions].find((one) => one.accepts(key, terms, this.#api.agent)) ?? this.#open(terms);
    shared.join(key);
    return { shared, session: await shared.created };
  }

  /** Destroys the remaining sessions. */
  async close(): Promise<void> {
    await Promise.allSettled([...this.#sessions].map(async ({ created }) => (await created).destroy()));
  }

  #open(terms: SessionTerms): SharedSession {
    const shared = new SharedSession(this.#api, terms);
    const forget = (): void => void this.#sessions.delete(shared);
    this.#sessions.add(shared);
    shared.created.then(({ lease }) => lease.onEnd(forget), forget);
    return shared;
  }
}

export class SharedSession {
  readonly created: Promise<ConsulSession>;
  readonly #terms: SessionTerms;
  /** The keys of the claims that use the session. */
  readonly #keys = new Set<string>();
  /** Those of them whose release has failed and is being retried. */
  readonly #leaving = new Set<string>();
  #session: ConsulSession | undefined;
  #isRetired = false;
  #idle: Scheduled | undefined;

  constructor(api: ConsulApi, terms: SessionTerms) {
    this.#terms = terms;
    this.created = ConsulSession.create(api, terms).then((session) => (this.#session = session));
  }

  accepts(key: string, { ttlMs, validMs, lockDelayMs }: SessionTerms, agent: string): boolean {
    const own = this.#terms;
    if (this.#isRetired || this.#keys.has(key)) return false;
    if (ttlMs !== own.ttlMs || validMs !== own.validMs || lockDelayMs !== own.lockDelayMs) return false;
    const session = this.#session;
    // A new holder must not inherit a close deadline, or depend on an agent that has failed.
    return (
      session === undefined || (session.agent === agent && session.lease.heldUntil - nodeClock.now() > validMs / 2)
    );
  }

  join(key: string): void {
    this.#idle?.cancel();
    this.#keys.add(key);
  }

  /** Admits no more claims. Call it if a write may still arrive, because it could affect a later claim on its key. */
  retire(): void {
    this.#isRetired = true;
  }

  /** Lets the session expire if only failed releases still use it. */
  releaseFailed(key: string): void {
    if (!this.#keys.has(key)) return;
    this.#leaving.add(key);
    this.#stopRenewingIfUnneeded();
  }

  /** Ends a claim's use of the session. Idempotent if it fails. */
  async leave(key: string): Promise<void> {
    const session = this.#session;
    this.#keys.delete(key);
    this.#leaving.delete(key);
    if (this.#keys.size > 0) this.#stopRenewingIfUnneeded();
    else if (this.#isRetired || session?.lease.check() !== true) await session?.destroy();
    // A session that cannot be destroyed holds no keys, and expires.
    else this.#idle = nodeClock.after(IDLE_MS, () => void session.destroy().catch(() => undefined));
  }

  #stopRenewingIfUnneeded(): void {
    if (this.#leaving.size === this.#keys.size) this.#session?.lease.close();
  }
}
