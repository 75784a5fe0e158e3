/**
 * The session that all recipes of one client share. It is opened on first use, and replaced after it is lost.
 *
 * A single lease needs only one renewal for any number of locks, but all of those locks are lost together. Locks
 * with a `ttlMs` of their own share one more session per TTL, which is closed when it is idle and has no keys of the
 * application.
 */

import type { Scheduled } from "../../environment.ts";
import { libraryKeysOf } from "../../shared/wire/session-keys.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { OperationContext, operationOf } from "../context/operation-context.ts";
import { clientClosed } from "./errors.ts";
import type { HolderCallbacks } from "./holder-callbacks.ts";
import { PreliminaryRequest } from "./preliminary-request.ts";
import { DEFAULT_TTL_MS, REVOKE_TIMEOUT_MS, Session, type SessionOptions, type SessionSource } from "./session.ts";

/** A session for a lock's own TTL is closed after it has been unused for one to two of these intervals. */
const IDLE_CHECK_MS = 2_500;

interface TtlSession {
  readonly shared: SharedSession;
  /** Whether the session has been requested or in use since the last check. */
  wasUsed: boolean;
  timer?: Scheduled;
}

const callbacksBySession = new WeakMap<Session, HolderCallbacks>();

/** Returns the callbacks of the client whose `close()` revokes `session`. A dedicated session has no such client. */
export function holderCallbacksOf(session: Session): HolderCallbacks | undefined {
  return callbacksBySession.get(session);
}

export class SharedSession implements SessionSource, AsyncDisposable {
  readonly store: Store;
  readonly replaces = true;
  readonly #options: SessionOptions;
  readonly #callbacks: HolderCallbacks | undefined;
  /** By TTL in whole seconds, which is what the store grants. */
  readonly #byTtl = new Map<number, TtlSession>();
  #session: Session | null = null;
  readonly #opening: PreliminaryRequest<Session>;
  #closed = false;

  constructor(store: Store, options: SessionOptions = {}, callbacks?: HolderCallbacks) {
    this.store = store;
    this.#options = options;
    this.#callbacks = callbacks;
    this.#opening = new PreliminaryRequest(store, () => this.#open());
  }

  async current(options?: CallOptions): Promise<Session> {
    if (this.#closed) throw clientClosed();
    const open = this.ifOpen();
    if (open !== null) return open;
    using ctx = new OperationContext(this.store.clock, options);
    const operation = operationOf(options);
    // Options without an operation are the application's, which can limit the wait with a signal too.
    if (operation !== undefined) ctx.isPatient = operation.isPatient;
    else ctx.isPatient ||= options?.signal !== undefined && !ctx.isNonBlocking;
    return await this.#opening.join(ctx);
  }

  /** @internal */
  ifOpen(): Session | null {
    if (this.#closed) return null;
    this.store.databaseServer?.activity.touch();
    return this.#session?.check() === true ? this.#session : null;
  }

  withTtl(ttlMs: number): SessionSource {
    const seconds = Math.ceil(ttlMs / 1_000);
    if (seconds === Math.ceil((this.#options.ttlMs ?? DEFAULT_TTL_MS) / 1_000)) return this;
    return { store: this.store, replaces: true, current: (options) => this.#currentWithTtl(seconds, options) };
  }

  /**
   * Closes the session, releases everything attached to it, and prevents new sessions. If a session is still opening,
   * waits for it up to the revocation timeout. That session is closed as soon as it opens.
   */
  async close(options: CallOptions = {}): Promise<void> {
    this.#closed = true;
    const others = [...this.#byTtl.values()];
    for (const { timer } of others) timer?.cancel();
    await Promise.all([this.#closeOwn(options), ...others.map(({ shared }) => shared.close(options))]);
  }

  /** @internal Closes the current session unless something depends on it. The next use opens another. */
  closeIfUnused(): void {
    if (this.#session?.isInUse === false) void this.#session.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #closeOwn(options: CallOptions): Promise<void> {
    if (this.#opening.attempt !== null) {
      const { timeoutMs = REVOKE_TIMEOUT_MS } = options;
      using ctx = new OperationContext(this.store.clock, { ...options, timeoutMs });
      await ctx.race(this.#opening.attempt).catch(() => undefined);
    }
    await this.#session?.close(options);
  }

  async #currentWithTtl(seconds: number, options: CallOptions | undefined): Promise<Session> {
    if (this.#closed) throw clientClosed();
    let entry = this.#byTtl.get(seconds);
    if (entry === undefined) {
      entry = { shared: new SharedSession(this.store, { ttlMs: seconds * 1_000 }, this.#callbacks), wasUsed: true };
      this.#byTtl.set(seconds, entry);
      this.#closeWhenIdle(seconds, entry);
    }
    entry.wasUsed = true;
    return await entry.shared.current(options);
  }

  #closeWhenIdle(seconds: number, entry: TtlSession): void {
    entry.timer = this.store.clock.after(IDLE_CHECK_MS, () => void this.#closeIfIdle(seconds, entry));
    entry.timer.deferrable?.();
  }

  async #closeIfIdle(seconds: number, entry: TtlSession): Promise<void> {
    const { shared } = entry;
    const isInUse = (): boolean => shared.#opening.isPending || shared.#session?.isInUse === true;
    const canClose = !isInUse() && !entry.wasUsed && !(await hasApplicationKeys(shared.#session));
    if (this.#closed) return;
    // A lock may have requested the session during the read.
    if (!canClose || isInUse() || entry.wasUsed) {
      entry.wasUsed = isInUse();
      return this.#closeWhenIdle(seconds, entry);
    }
    this.#byTtl.delete(seconds);
    await shared.close();
  }

  async #open(): Promise<Session> {
    if (this.#closed) throw clientClosed();
    const session = await Session.open(this.store, this.#options);
    this.#session = session;
    if (this.#callbacks !== undefined) callbacksBySession.set(session, this.#callbacks);
    if (this.#closed) {
      await session.close();
      throw clientClosed();
    }
    return session;
  }
}

/** Whether the application has put a key or closed a barrier on `lock.session`. True if that cannot be read now. */
async function hasApplicationKeys(session: Session | null): Promise<boolean> {
  if (session?.check() !== true) return false;
  const state = await session.store.leaseState(session.id, true, { timeoutMs: IDLE_CHECK_MS }).catch(() => null);
  const isLibraryKey = libraryKeysOf(session.id);
  return state?.keys.some((key) => !isLibraryKey(key) || key.startsWith("barrier/")) ?? true;
}
