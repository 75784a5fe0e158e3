/**
 * The session that all recipes of one client share. It is opened on first use, and replaced after it is lost.
 *
 * A single lease needs only one renewal for any number of locks, but all of those locks are lost together.
 */

import type { CallOptions, Store } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { clientClosed } from "./errors.ts";
import { REVOKE_TIMEOUT_MS, Session, type SessionOptions, type SessionSource } from "./session.ts";

export class SharedSession implements SessionSource, AsyncDisposable {
  readonly store: Store;
  readonly replaces = true;
  readonly #options: SessionOptions;
  #session: Session | null = null;
  #opening: Promise<Session> | null = null;
  #closed = false;

  constructor(store: Store, options: SessionOptions = {}) {
    this.store = store;
    this.#options = options;
  }

  async current(options?: CallOptions): Promise<Session> {
    if (this.#closed) throw clientClosed();
    if (this.#session?.check() === true) return this.#session;
    // Concurrent callers share one attempt to open the session. It continues even if a caller times out or aborts.
    this.#opening ??= this.#open().finally(() => {
      this.#opening = null;
    });
    using ctx = new OperationContext(this.store.clock, options);
    return await ctx.race(this.#opening);
  }

  /**
   * Closes the session, releases everything attached to it, and prevents new sessions. If a session is still opening,
   * waits for it up to the revocation timeout. That session is closed as soon as it opens.
   */
  async close(options: CallOptions = {}): Promise<void> {
    this.#closed = true;
    if (this.#opening !== null) {
      const { timeoutMs = REVOKE_TIMEOUT_MS } = options;
      using ctx = new OperationContext(this.store.clock, { ...options, timeoutMs });
      await ctx.race(this.#opening).catch(() => undefined);
    }
    await this.#session?.close(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #open(): Promise<Session> {
    const session = await Session.open(this.store, this.#options);
    this.#session = session;
    if (this.#closed) {
      await session.close();
      throw clientClosed();
    }
    return session;
  }
}
