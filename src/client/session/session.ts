/**
 * A session is a lease that is renewed until it is closed or lost. Locks and other keys are attached to it.
 *
 *     open ──▶ alive ──(now ≥ heldUntil, or the lease is not found)──▶ lost (final): signal aborted, holds ended
 *               │  ▲
 *               │  └─ renewed after a third of its TTL
 *               └──(close)──▶ closed: revoked, or left to expire
 *
 *     heldUntil = send time of the last successful renewal + TTL - margin        (local monotonic clock)
 *
 * Guarantees: while `check()` returns true, the lease has not expired in the store, because the store starts counting
 * the TTL later than the client. Unless the process is paused, `signal` and all holds are aborted before the lease's
 * expiry lets another client acquire anything that was attached to it. A process that was paused detects the loss on
 * first use: `check`, `assertHeld` and the `signal` getter read the clock instead of relying on a timer.
 *
 * Not guaranteed: that requests sent before a pause arrive while the lease is valid. Fencing tokens protect against
 * that (`fenced-write.ts`; Kleppmann 2016; Jepsen, etcd 3.4.3). The guarantees also assume that the
 * client's clock runs at most 2% slower than the store's.
 *
 * Keys: `session/<lease>`, created after a write with an unknown outcome, or before an administrative one.
 * See `generation.ts`.
 */

import type { Clock } from "../../environment.ts";
import { assert, type QuorateError } from "../../errors.ts";
import { checkOptions, NO_INDEX, type Spec } from "../../shared/arguments/check.ts";
import { asContext } from "../../shared/arguments/context.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import { publishDiagnostic } from "../connection/diagnostics.ts";
import type { CallOptions, LeaseGrant, Store } from "../connection/store.ts";
import { hasCode, OperationContext } from "../context/operation-context.ts";
import type { Fencing, WriteLock } from "../kv/lock-option.ts";
import { countLostSessions } from "../telemetry/meter.ts";
import { sessionClosed, sessionLost, sessionNotOpened } from "./errors.ts";
import { ExactlyOnceWriter } from "./exactly-once-writer.ts";
import { FencedWrites } from "./fenced-write.ts";
import type { Leaseholder } from "./generation.ts";
import { Lifetime } from "./lifetime.ts";
import { reportLoss } from "./loss-report.ts";
import { patiently } from "./preliminary-request.ts";
import { Renewal, type Validity } from "./renewal.ts";

/** Options for opening a session. */
export interface SessionOptions {
  /**
   * How long the session survives without renewal, in ms. The store grants whole seconds and may raise the value.
   * Default 10 s. A short TTL frees a dead process's locks sooner; a long TTL survives longer outages.
   */
  readonly ttlMs?: number;
}

/** Supplies a session to locks and other features: either a fixed one, or one that is replaced when lost. */
export interface SessionSource {
  readonly store: Store;
  /** Whether a lost session is replaced with a new one. */
  readonly replaces: boolean;
  /**
   * Returns a live session.
   * @throws QuorateError `SESSION_LOST`, `SESSION_CLOSED`, or the error from opening one
   */
  current(options?: CallOptions): Promise<Session>;
  /** @internal Returns what `current` would if that needs no wait, and otherwise null. It spares the options and their signal. */
  ifOpen?(): Session | null;
  /** Returns the source of a shared session with another TTL. A fixed session has no such method. */
  withTtl?(ttlMs: number): SessionSource;
}

/** The members of {@link Session} that service registration uses. */
export interface RegistrySession extends Pick<Session, "id" | "check" | "onEnd"> {
  readonly writes: Pick<ExactlyOnceWriter, "transact" | "take" | "discard">;
}

/** Supplies the session of a service registration. Every {@link SessionSource} qualifies, such as `q.session()`. */
export interface RegistrySessions extends Omit<SessionSource, "current"> {
  current(options?: CallOptions): Promise<RegistrySession>;
}

const OPTIONS: Spec<SessionOptions> = { ttlMs: is.positiveDuration, [NO_INDEX]: true };
export const DEFAULT_TTL_MS = 10_000;
/** The maximum number of lease grants to request while their outcomes are unknown, for a call without a timeout. */
const GRANT_ATTEMPTS = 3;
/** How long `close` tries to revoke the lease. */
export const REVOKE_TIMEOUT_MS = 2_000;

/** An automatically renewed lease that locks and keys are attached to. It expires on the client before the server. */
export class Session implements SessionSource, Leaseholder, AsyncDisposable {
  static {
    asContext(this.prototype);
  }

  readonly store: Store;
  readonly id: LeaseId;
  readonly replaces = false;
  /** Makes writes in this session, and determines their outcome even if a response is lost. */
  readonly writes: ExactlyOnceWriter;
  readonly #clock: Clock;
  readonly #controller = new AbortController();
  readonly #lifetime = new Lifetime();
  readonly #renewal: Renewal;
  readonly #unlisten: (() => void) | undefined;
  readonly #unlistenEnd: (() => void) | undefined;
  readonly #releaseConnections: (() => void) | undefined;
  #lastNumber = 0;
  #closing: Promise<void> | null = null;

  /**
   * Opens a session.
   * @throws QuorateError if `ttlMs` is not a positive number, or the lease is not granted
   */
  static async open(store: Store, options: SessionOptions = {}, call?: CallOptions): Promise<Session> {
    const { ttlMs = DEFAULT_TTL_MS } = checkOptions("session", options, OPTIONS);
    using ctx = new OperationContext(store.clock, checkOptions("session", call, is.CALL));
    const grant = (): Promise<LeaseGrant> =>
      store.grantLease(Math.ceil(ttlMs / 1_000), store.privateSessions?.newId() ?? 0n, ctx.callOptions());
    for (let attempt = 1; ; attempt++) {
      try {
        // A proxy without a member leaves every outcome unknown, so a call with a timeout repeats its last attempt.
        const repeats = attempt === GRANT_ATTEMPTS && ctx.isPatient;
        return new Session(store, await (repeats ? patiently(store, ctx, grant) : grant()));
      } catch (error) {
        ctx.throwIfDone();
        if (hasCode(error, "LEASE_EXISTS") && attempt < GRANT_ATTEMPTS) continue;
        // It is safe to request another lease: if this one was granted, it is never used and simply expires.
        if (!hasCode(error, "OUTCOME_UNKNOWN")) throw error;
        if (attempt === GRANT_ATTEMPTS) throw sessionNotOpened(error);
      }
    }
  }

  private constructor(store: Store, grant: LeaseGrant) {
    this.store = store;
    this.id = grant.id;
    this.#clock = store.clock;
    this.writes = new ExactlyOnceWriter(this);
    const granted = { sentAt: grant.sentAt, ttlMs: 1_000 * grant.ttlSeconds };
    this.#renewal = new Renewal(store.clock, granted, {
      id: grant.id,
      check: () => this.check(),
      renew: (timeoutMs) => this.#renew(timeoutMs),
    });
    // End the session if the cluster is replaced. The lease is not revoked, because in the new cluster its ID may
    // belong to another client.
    this.#unlisten = store.onClusterChange?.((reason) => {
      if (this.check()) this.#lose(reason.message, reason);
    });
    this.#unlistenEnd = store.privateSessions?.onEnd((cause) => this.gone(cause));
    this.#releaseConnections = store.databaseServer?.activity.onSession(granted.ttlMs);
    countLostSessions("quorate", 0);
    publishDiagnostic(store, "quorate:session:opened", () => ({ store, lease: grant.id, error: null }));
  }

  /** The granted TTL in ms. */
  get ttlMs(): number {
    return this.#renewal.ttlMs;
  }

  /** The earliest time at which the session can expire, in ms on `Store.clock`. */
  get heldUntil(): number {
    return this.#renewal.heldUntil;
  }

  /** Aborted when the session ends, with a `QuorateError` as the reason. */
  get signal(): AbortSignal {
    this.check();
    return this.#controller.signal;
  }

  /** The error of the last renewal, or null if it succeeded. */
  get lastError(): Error | null {
    return this.#renewal.lastError;
  }

  /**
   * Whether anything depends on the session. Every hold, wait and write in flight listens for its end.
   * @internal
   */
  get isInUse(): boolean {
    return this.#lifetime.hasListeners;
  }

  /** Returns whether the session is still alive. */
  check(): boolean {
    if (this.#lifetime.reason === null && this.#clock.now() >= this.#renewal.heldUntil) {
      this.#lose("it could not be renewed in time", this.#renewal.lastError);
    }
    return this.#lifetime.reason === null;
  }

  /** @throws QuorateError `SESSION_LOST` or `SESSION_CLOSED` if the session has ended */
  assertHeld(): void {
    if (!this.check() && this.#lifetime.reason !== null) throw this.#lifetime.reason;
  }

  /** Returns the session's next sequence number, starting at 1, for building unique names. */
  nextNumber(): number {
    this.#lastNumber += 1;
    return this.#lastNumber;
  }

  /** @internal The key-value API is in a lower layer, and reaches fenced writes through a lock's session. */
  fencing(store: Store, locks: readonly WriteLock[]): Fencing {
    return new FencedWrites(store, locks);
  }

  async current(): Promise<Session> {
    this.assertHeld();
    return this;
  }

  /**
   * Calls `handle` when the session ends, before `signal` is aborted, or immediately if it has already ended. Returns
   * an unsubscribe function.
   */
  onEnd(handle: (reason: QuorateError) => void): () => void {
    this.check();
    return this.#lifetime.onEnd(handle);
  }

  /** Closes the session and releases all that it holds. Never rejects: if revocation fails, the lease expires. */
  close(options: CallOptions = {}): Promise<void> {
    const { signal, timeoutMs = REVOKE_TIMEOUT_MS } = checkOptions("session.close", options, is.CALL);
    this.#closing ??= (async () => {
      if (!this.check()) return;
      this.#finish(sessionClosed(this.id));
      await this.store
        .revokeLease(this.id, { timeoutMs, ...(signal === undefined ? {} : { signal }) })
        .catch(() => undefined);
    })();
    return this.#closing;
  }

  /** @internal */
  async revocation(): Promise<void> {
    // A listener of the session's end calls this before `close` has stored its promise.
    await Promise.resolve();
    await this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Marks the session as lost because its lease no longer exists or the store is closed. */
  gone(cause?: unknown): void {
    const why = hasCode(cause, "CLOSED") ? "the store is closed" : "its lease expired or was revoked";
    if (this.check()) this.#lose(why, cause);
  }

  #lose(why: string, cause: unknown): void {
    const { stall } = this.#renewal;
    const reason = sessionLost(this.id, why, cause);
    this.#finish(reason);
    if (this.store.state.is !== "closed" && !hasCode(cause, "CLOSED")) reportLoss(this, why, reason, stall);
  }

  #finish(reason: QuorateError): void {
    assert(this.#lifetime.reason === null, "a session ended twice");
    this.#unlisten?.();
    this.#unlistenEnd?.();
    this.#releaseConnections?.();
    this.#renewal.stop();
    this.#lifetime.end(reason);
    this.#controller.abort(reason);
    const { store, id: lease } = this;
    const name = hasCode(reason, "SESSION_CLOSED") ? "quorate:session:closed" : "quorate:session:lost";
    if (name === "quorate:session:lost" && store.state.is !== "closed") countLostSessions("quorate", 1);
    publishDiagnostic(store, name, () => ({ store, lease, error: reason }));
  }

  async #renew(timeoutMs: number): Promise<Validity | null> {
    try {
      const renewal = await this.store.keepLeaseAlive(
        this.id,
        { timeoutMs, signal: this.#controller.signal },
        ({ sentAt, ttlSeconds }) => {
          if (this.check()) this.#renewal.extend({ sentAt, ttlMs: 1_000 * ttlSeconds });
        },
      );
      if (renewal.ttlSeconds > 0) return { sentAt: renewal.sentAt, ttlMs: 1_000 * renewal.ttlSeconds };
      this.gone();
    } catch (error) {
      if (!hasCode(error, "LEASE_NOT_FOUND", "CLOSED")) throw error;
      this.gone(error);
    }
    return null;
  }
}
