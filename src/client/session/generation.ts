/**
 * A session's generation key, `session/<lease>`. A write that compares its modification revision can be applied only
 * until the key is written again, which is how a client stops a write whose outcome it does not know.
 *
 * The key is attached to the session's lease, and is absent (revision 0) until its first advance. It is absent
 * again after the session, so such a write must also depend on the lease, or on a key that is attached to it.
 */

import type { ByteString, Compare, LeaseId } from "../../shared/wire/kv.ts";
import { isResponseLost, noSpaceOf } from "../connection/no-space.ts";
import type { Store } from "../connection/store.ts";
import { type EndSignal, hasCode, OperationContext } from "../context/operation-context.ts";
import { comparison, putRequest } from "../kv/requests.ts";
import { earlierWriteNotStopped } from "./errors.ts";
import { PreliminaryRequest, patiently } from "./preliminary-request.ts";

/** The parts of a session that its writes need. */
export interface Leaseholder extends EndSignal {
  readonly store: Store;
  readonly id: LeaseId;
  /** Returns whether the session is still alive. */
  check(): boolean;
  /** Marks the session as lost because its lease no longer exists or the store is closed. */
  gone(cause?: unknown): void;
  /** @internal Resolves once a revocation that `close` has started is over, or at once if there is none. */
  revocation(): Promise<void>;
}

export class Generation {
  readonly key: ByteString;
  readonly #session: Leaseholder;
  readonly #advance: PreliminaryRequest<void>;
  #revision = 0;
  /** The highest revision that a write with an unknown outcome compares. */
  #inDoubt = -1;

  constructor(session: Leaseholder) {
    this.key = `session/${session.id.toString(16)}`;
    this.#session = session;
    this.#advance = new PreliminaryRequest(session.store, () => this.#put());
  }

  /** The last known modification revision of the key. */
  get revision(): number {
    return this.#revision;
  }

  /** Holds until the key is written again. */
  get isCurrent(): Compare {
    return comparison(this.key, { modRevision: this.#revision });
  }

  /** Whether a write with an unknown outcome may still be applied. */
  get isInDoubt(): boolean {
    return this.#revision <= this.#inDoubt;
  }

  /** Records a modification revision that a response has shown. */
  observe(revision: number): void {
    this.#revision = Math.max(this.#revision, revision);
  }

  /** Records that a write which compares `revision` may still be in flight. */
  doubt(revision: number): void {
    this.#inDoubt = Math.max(this.#inDoubt, revision);
  }

  /**
   * Ensures that no write which compares `revision` can be applied any more. Concurrent callers share one put, and
   * continue in the order of their calls.
   * @throws QuorateError never `OUTCOME_UNKNOWN`, because the caller has yet to send its own write
   */
  async advancePast(revision: number, ctx: OperationContext): Promise<void> {
    this.doubt(revision);
    try {
      // A shared put may be the one that created `revision`, if its response was slow. The next one starts later.
      while (this.#revision <= revision) await this.#advance.join(ctx);
    } catch (error) {
      throw notAdvanced(error);
    }
  }

  /**
   * Stops the writes that are in doubt. Returns false if the session has ended.
   * @param needsSpace whether the caller is about to put a key. Otherwise a full store is no error, so that deletions
   * can free space, and the doubt remains for the next call.
   */
  async settle(ctx: OperationContext, needsSpace: boolean): Promise<boolean> {
    try {
      await this.advancePast(this.#inDoubt, ctx);
    } catch (error) {
      if (this.#session.check() && (needsSpace || !hasCode(error, "NO_SPACE"))) throw error;
    }
    return this.#session.check();
  }

  /**
   * Stops the writes of a session that has ended. Its lease may live on, because a store extends leases after an outage.
   * @param store the caller's, because the session's may be closed
   */
  async settleAfterSession(store: Store, ctx: OperationContext): Promise<void> {
    try {
      await patiently(store, ctx, () => store.put(putRequest(this.key, "", this.#session.id), ctx.callOptions()));
    } catch (error) {
      if (!hasCode(error, "LEASE_NOT_FOUND")) throw notAdvanced(error);
    }
  }

  async #put(): Promise<void> {
    const { store, id } = this.#session;
    using ctx = new OperationContext(store.clock, {}, this.#session);
    try {
      const { header } = await ctx.race(store.put(putRequest(this.key, "", id), ctx.callOptions()));
      this.observe(header.revision);
    } catch (error) {
      if (hasCode(error, "LEASE_NOT_FOUND")) this.#session.gone(error);
      throw error;
    }
  }
}

function notAdvanced(error: unknown): unknown {
  return isResponseLost(error) ? earlierWriteNotStopped(error) : (noSpaceOf(error) ?? error);
}
