/**
 * Something that is held: a lock, a place among a semaphore's, an office. It lives as long as its key at the store, which
 * hangs on the session's lease.
 *
 *     held ──(session lost or closed)──▶ over: signal aborted            the key ends with the lease
 *       └────(release)────▶ over: signal aborted ──▶ key deleted
 *
 * `signal` is aborted before anybody else can hold it: a release deletes the key afterwards, and a session ends on this
 * side before it does at the store. `fence` grows from holder to holder: a resource that refuses what comes with a
 * smaller one than it has seen is safe also from a process that was paused in the middle of a write.
 *
 * Not promised: that it is noticed at once when somebody deletes the key by hand. Guarded writes are refused then.
 */

import { assert, type QuorateError } from "../../errors.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { publishDiagnostic } from "../connection/diagnostics.ts";
import type { CallOptions } from "../connection/store.ts";
import type { Session } from "../session/session.ts";
import type { HeldLock } from "./held-lock.ts";
import { dispose, HoldState } from "./hold-state.ts";

/** A key of the session's own, and the revision at which it was created. */
export interface WaiterKey {
  readonly session: Session;
  readonly key: ByteString;
  readonly revision: number;
}

/**
 * A lock, permit or other resource, held until it is released or its session ends. `signal` is aborted before another
 * client can acquire it. Pass `fence` to external systems so that they can reject stale holders.
 */
export class Hold implements HeldLock {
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
  constructor(
    what: string,
    { session, key, revision }: WaiterKey,
    drop: () => Promise<void> = () => session.writes.discard(key, revision),
  ) {
    session.assertHeld();
    assert(revision > 0, `${what} is held with the invalid fencing token ${revision}`);
    this.what = what;
    this.key = key;
    this.fence = BigInt(revision);
    this.session = session;
    const { store, id: lease } = session;
    this.#state = new HoldState({
      what,
      clock: store.clock,
      lease: session,
      drop: async () => await drop(),
      report: (event, state) =>
        publishDiagnostic(store, `quorate:hold:${event}`, () => ({
          store,
          what,
          key: textOf(key),
          fence: this.fence,
          lease,
          error: state.reason,
        })),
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
   * @throws QuorateError `TIMEOUT`, `ABORTED`
   */
  release(options?: CallOptions): Promise<void> {
    return this.#state.release(options);
  }

  /** Calls `release` with a timeout, and does not throw if it times out. */
  [Symbol.asyncDispose](): Promise<void> {
    return dispose(this);
  }

  /** For recipes: ends it on this side for a reason, and then lets others have it. */
  protected giveUp(createReason: () => QuorateError): Promise<void> {
    return this.#state.giveUp(createReason);
  }
}

/** Runs `use` while something is held. @throws QuorateError also if it was lost before `use` was done */
export async function whileHeld<H extends HeldLock, T>(hold: H, use: (hold: H) => Promise<T>): Promise<T> {
  try {
    const result = await use(hold);
    hold.assertHeld();
    return result;
  } finally {
    await hold[Symbol.asyncDispose]();
  }
}
