/**
 * A held resource, such as a lock, a semaphore permit or a leadership. It is held as long as its key exists in the
 * store. The key is attached to the session's lease.
 *
 *     held ──(session lost or closed)──▶ ended: signal aborted            the key is deleted with the lease
 *       └────(release)────▶ ended: signal aborted ──▶ key deleted
 *
 * Unless the process is paused, `signal` is aborted before another client can acquire the resource: a release deletes
 * the key only after aborting the signal, and a session expires on the client before it expires on the server. `fence`,
 * the fencing token, increases with each holder. An external resource that rejects tokens lower than the highest it has
 * seen is safe even from a process that was paused in the middle of a write.
 *
 * Not guaranteed: only a leader notices at once if its key is deleted manually (`eviction.ts`). Guarded writes are
 * rejected in that case, and `run()` rejects when its release finds no key.
 */

import { assert, hasCode, type QuorateError } from "../../errors.ts";
import { asContext } from "../../shared/arguments/context.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { publishDiagnostic } from "../connection/diagnostics.ts";
import type { CallOptions } from "../connection/store.ts";
import { runCallbackOf } from "../context/guesses/acquisitions.ts";
import { sessionClosed } from "../session/errors.ts";
import { addToLossReport, reportLostLock } from "../session/loss-report.ts";
import type { Session } from "../session/session.ts";
import { holderCallbacksOf } from "../session/shared-session.ts";
import { deletedDuringRun } from "./errors.ts";
import type { HeldLock } from "./held-lock.ts";
import { dispose, HoldState, stateOf } from "./hold-state.ts";
import { runAsHolder } from "./own-holds.ts";

/** The key of a holder or waiter, with the session that owns it and its create revision. */
export interface WaiterKey {
  readonly session: Session;
  readonly key: ByteString;
  readonly revision: number;
}

/** The keys that were already gone at their release. The holds of a reentrant lock share one. */
const missingKeys = new WeakSet<WaiterKey>();

/** Deletes a holder's key. */
export function releaseKey(waiter: WaiterKey): Promise<void> {
  const { session, key, revision } = waiter;
  return session.writes.discard(key, revision, () => {
    // A release that an outage has delayed can find the lease expired, although it outlasted the holder's work.
    if (session.check()) missingKeys.add(waiter);
  });
}

/**
 * A lock, permit or other resource, held until it is released or its session ends. `signal` is aborted before another
 * client can acquire the resource, unless the process is paused or the key is deleted manually. Pass `fence` to
 * external systems so that they can reject stale holders.
 */
export class Hold implements HeldLock {
  static {
    asContext(this.prototype);
  }

  /** A description of the resource, such as `lock "invoice/42"`. */
  readonly what: string;
  /** The key that exists while the resource is held. Its create revision is `fence`. */
  readonly key: ByteString;
  /** The fencing token, greater than that of every previous holder. */
  readonly fence: bigint;
  readonly session: Session;
  readonly #state: HoldState;

  /**
   * @param drop releases the resource, and resolves when others can acquire it. Default: deletes the key
   * @throws QuorateError if the session has already ended
   */
  constructor(what: string, waiter: WaiterKey, drop: () => Promise<void> = () => releaseKey(waiter)) {
    const { session, key, revision } = waiter;
    session.assertHeld();
    const callbacks = holderCallbacksOf(session);
    if (callbacks?.isInterrupted === true) throw sessionClosed(session.id);
    assert(revision > 0, `${what} is held with the invalid fencing token ${revision}`);
    this.what = what;
    this.key = key;
    this.fence = BigInt(revision);
    this.session = session;
    const { store, id: lease } = session;
    this.#state = new HoldState(this, {
      what,
      clock: store.clock,
      lease: session,
      callbacks,
      drop,
      assertHeldUntilRelease: () => {
        if (missingKeys.has(waiter)) throw deletedDuringRun(what);
      },
      report: (event, state) => {
        // A holder that has blocked the event loop may release before anything has noticed the loss.
        const isLost = event === "lost" || (event === "released" && store.clock.now() >= session.heldUntil);
        if (event === "lost" && hasCode(state.reason, "EVICTED"))
          reportLostLock(store.clock, what, "another client deleted its key", null);
        else if (isLost) addToLossReport(session, "locks", what);
        publishDiagnostic(store, `quorate:hold:${event}`, () => ({
          store,
          what,
          key: textOf(key),
          fence: this.fence,
          lease,
          error: state.reason,
        }));
      },
    });
  }

  /** Whether the resource is still held, checked against the local clock. */
  get held(): boolean {
    return this.#state.held;
  }

  /** Aborted when the resource is released or lost, with a `QuorateError` as the reason. */
  get signal(): AbortSignal {
    return this.#state.signal;
  }

  /** @throws QuorateError `RELEASED`, `SESSION_LOST` or another reason, if no longer held */
  assertHeld(): void {
    this.#state.assertHeld();
  }

  /**
   * Releases the resource, and resolves when others can acquire it. Even if this call rejects, the release continues in
   * the background until it succeeds or the session ends.
   *
   * You need not await it: it aborts `signal` at once, and saves the caller a replicated write. Await all protected
   * work first, and handle the rejection. Until the release commits, `acquire()` waits, `tryAcquire()` returns null and
   * `status()` shows the old holder, even in this client. Await `q.close()` before the process exits, or the lock can
   * stay taken until its TTL ends.
   *
   * @throws QuorateError `TIMEOUT`, `ABORTED`
   */
  release(options?: CallOptions): Promise<void> {
    return this.#state.release(options);
  }

  /** Calls `release` with a timeout, and does not throw if it times out. */
  [Symbol.asyncDispose](): Promise<void> {
    return dispose(this);
  }

  /** Ends the hold locally with the given reason, then releases the resource on the server. For use by subclasses. */
  protected giveUp(createReason: () => QuorateError): Promise<void> {
    return this.#state.giveUp(createReason);
  }
}

/**
 * Runs `use`, then releases `hold`.
 * @throws QuorateError if the hold was lost before `use` finished
 */
export async function whileHeld<H extends HeldLock, T>(hold: H, use: (hold: H) => Promise<T>): Promise<T> {
  let result: T;
  try {
    stateOf(hold)?.beginCallback();
    result = await runAsHolder([hold], () => runCallbackOf(hold, () => use(hold)));
    hold.assertHeld();
  } finally {
    await hold[Symbol.asyncDispose]();
  }
  await stateOf(hold)?.assertHeldUntilRelease();
  return result;
}
