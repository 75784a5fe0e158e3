/**
 * Transactions whose outcome becomes known, also when the answer is lost: what was applied is found out by reading, and
 * what was not can never be applied any more.
 *
 * To read alone is not enough: a write that is not there may still be under way, and come after its writer has given up
 * or tried again: a lock that nobody holds, an add that counts twice. So every such transaction compares the session's
 * gate, a key of the session's lease, and leaves a mark that no other transaction leaves:
 *
 *     txn: gate still as it was, and …?  ─▶ …, mark
 *            │ outcome unknown
 *            ▼
 *     put gate ─▶ read mark ─▶ there: applied. Not there: too late for it, since the gate has moved; sent again.
 *
 *     session/<lease>     the gate; does not exist (modification revision 0) until the first unknown outcome
 *
 * When the session's lease ends, puts that hang on it are refused, so that nothing comes late then either: a mark must
 * hang on the lease. Source: the lost-update bugs of clients that repeat writes (Jepsen, jetcd 0.8.2).
 */

import { isError, type QuorateError } from "../../errors.ts";
import { PendingMap } from "../../shared/collections/pending-map.ts";
import type { ByteString, Compare, KeyValue, LeaseId, ResponseOp, TxnRequest } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { storeErrors } from "../connection/errors.ts";
import { isResponseLost, noSpaceOf } from "../connection/no-space.ts";
import type { Store } from "../connection/store.ts";
import { type EndSignal, hasCode, isRetryable, OperationContext } from "../context/operation-context.ts";
import { comparison, deleteOp, getOp, isCreatedAt, putOp, putRequest, rangeAt, rangeRequest } from "../kv/requests.ts";

/** The session in whose name writes are made, as far as they need to know it. */
export interface Leaseholder extends EndSignal {
  readonly store: Store;
  readonly id: LeaseId;
  /** Returns whether the session is still alive. */
  check(): boolean;
  /** The store says that its lease is gone. */
  gone(cause?: unknown): void;
}

/** A marker that a transaction writes on the session's lease when it succeeds. Others may write the same marker. */
export interface Mark {
  readonly key: ByteString;
  readonly value: ByteString;
}

/** The outcome of a transaction, known even if its response was lost. */
export type Settled =
  /** Applied at `revision`. `responses` are those of `success`, or null if the response was lost. */
  | { readonly applied: true; readonly revision: number; readonly responses: readonly ResponseOp[] | null }
  /** A comparison failed. `responses` are those of `failure`, read at `revision`. */
  | { readonly applied: false; readonly revision: number; readonly responses: readonly ResponseOp[] };

/** The store did not find the session's lease: nothing was made, and never will be. */
export interface Refused {
  /** Why the session has ended. */
  readonly refused: QuorateError;
}

export class ExactlyOnceWriter {
  readonly #session: Leaseholder;
  readonly #generationKey: ByteString;
  /** The gate's modification revision, as far as this side knows. */
  #generationRevision = 0;
  /** The latest that an answer was of: what the next transaction leaves is later. */
  #lastRevision = 0;
  #advancing: Promise<void> | null = null;
  /** The last transaction that leaves its mark at a key, as long as it is under way. */
  readonly #lastByMarkerKey = new PendingMap<Promise<void>, ByteString>();

  constructor(session: Leaseholder) {
    this.#session = session;
    this.#generationKey = `session/${session.id.toString(16)}`;
  }

  /**
   * Makes a transaction once. Takes as long as it takes while the session lives. Those with the same mark key go one
   * after the other, so that none wipes out another's mark before it was read.
   * @param caller once it is over, nothing more is sent than what finds the outcome out
   * @throws QuorateError if the session ends before the outcome is known, or the store refuses the transaction
   */
  async transact(request: TxnRequest, marker: Mark, callerCtx?: OperationContext): Promise<Settled> {
    const settled = await this.attempt(request, marker, callerCtx);
    if ("refused" in settled) throw settled.refused;
    return settled;
  }

  /** `transact` for who can go on with another session where this one's lease was gone before. */
  async attempt(request: TxnRequest, marker: Mark, callerCtx?: OperationContext): Promise<Settled | Refused> {
    const previous = this.#lastByMarkerKey.get(marker.key);
    const { promise: done, resolve: finish } = Promise.withResolvers<void>();
    this.#lastByMarkerKey.set(marker.key, done);
    try {
      await previous;
      return await this.#transact(request, marker, callerCtx);
    } finally {
      if (this.#lastByMarkerKey.get(marker.key) === done) this.#lastByMarkerKey.delete(marker.key);
      finish();
    }
  }

  async #transact(
    request: TxnRequest,
    marker: Mark,
    callerCtx: OperationContext | undefined,
  ): Promise<Settled | Refused> {
    const { store } = this.#session;
    using ctx = new OperationContext(store.clock, {}, this.#session);
    const backoff = new Backoff(store.random);
    const before = this.#lastRevision;
    for (;;) {
      // Nothing is under way here: who has given up, and was told so, must not find it made long after.
      callerCtx?.throwIfDone();
      const generationRevision = this.#generationRevision;
      const { compare, success, failure } = request;
      try {
        const reply = await ctx.race(
          store.txn(
            {
              compare: [comparison(this.#generationKey, { modRevision: generationRevision }), ...compare],
              success: [...success, putOp(marker.key, marker.value, this.#session.id)],
              failure: [...failure, getOp(this.#generationKey)],
            },
            ctx.callOptions(),
          ),
        );
        const { revision } = reply.header;
        this.#recordRevision(revision);
        if (reply.succeeded) return { applied: true, revision, responses: reply.responses };
        const found = rangeAt(reply.responses, -1).kvs[0]?.modRevision ?? 0;
        if (found === generationRevision) return { applied: false, revision, responses: reply.responses };
        // Moved meanwhile, perhaps by a put of the gate that came late. Modification revisions never come back.
        if (found > this.#generationRevision) this.#generationRevision = found;
        else if (this.#generationRevision === generationRevision) await this.#advanceGeneration();
      } catch (error) {
        ctx.throwIfDone();
        if (hasCode(error, "LEASE_NOT_FOUND")) {
          // Its own is one of those that the transaction may name.
          await this.#checkLease(error);
          if (ctx.isDone) return { refused: ctx.signal.reason as QuorateError };
          throw error;
        }
        if (hasCode(error, "OUTCOME_UNKNOWN")) {
          const revision = await this.#resolveOutcome(error, marker, before, ctx);
          if (revision !== null) return { applied: true, revision, responses: null };
          const noSpace = noSpaceOf(error);
          if (noSpace !== null) throw noSpace;
        } else if (!isRetryable(error)) {
          throw error;
        }
        await ctx.sleep(backoff.next());
      }
    }
  }

  /**
   * Resolves an unknown outcome. Returns the transaction's revision, or null if it was not applied and never will be.
   * @throws QuorateError the reason for the session's end; `OUTCOME_UNKNOWN` if the store refuses the calls that would tell
   */
  async #resolveOutcome(cause: unknown, marker: Mark, before: number, ctx: OperationContext): Promise<number | null> {
    const backoff = new Backoff(this.#session.store.random);
    // A transaction that was answered with NOSPACE is no longer in flight, so the gate need not move.
    const hasResponse = noSpaceOf(cause) !== null;
    try {
      for (;;) {
        const isFinal = hasResponse || (await this.#tryAdvanceGeneration());
        const kv = await this.#read(marker.key);
        if (this.#isOwnMarker(kv, marker, before)) return kv.modRevision;
        if (isFinal) break;
        await ctx.sleep(backoff.next());
      }
      // A missing mark proves nothing if it has expired with the lease.
      await this.#checkLease(cause);
      ctx.throwIfDone();
      return null;
    } catch (error) {
      ctx.throwIfDone();
      throw storeErrors.outcomeUnknown("a write", isError(error) ? error : new Error(String(error)));
    }
  }

  /** Moves the gate. Returns false if the store is too full for that. */
  async #tryAdvanceGeneration(): Promise<boolean> {
    try {
      await this.#advanceGeneration();
      return true;
    } catch (error) {
      if (noSpaceOf(error) === null) throw error;
      return false;
    }
  }

  /** `transact` for a caller who may give up: then the mark's key is deleted as soon as it was put. */
  async take(request: TxnRequest, marker: Mark, ctx: OperationContext): Promise<Settled> {
    const taking = this.transact(request, marker, ctx);
    try {
      return await ctx.race(taking);
    } catch (error) {
      const undo = async (): Promise<void> => {
        const settled = await taking;
        // As it was left: it may have been taken over from a session before, and be older than that.
        if (settled.applied) await this.deleteIf(marker.key, comparison(marker.key, { modRevision: settled.revision }));
      };
      undo().catch(() => undefined);
      throw error;
    }
  }

  /**
   * Deletes a key if it is the one that was created at a revision. Resolves when that one is gone for good: deleted, or
   * to end with the session's lease.
   */
  async discard(key: ByteString, createRevision: number): Promise<void> {
    await this.deleteIf(key, isCreatedAt(key, createRevision));
  }

  /** As `discard`, for any condition. */
  async deleteIf(key: ByteString, condition: Compare): Promise<void> {
    const request = { compare: [condition], success: [deleteOp(key)], failure: [] };
    const { store } = this.#session;
    using ctx = new OperationContext(store.clock, {}, this.#session);
    const backoff = new Backoff(store.random);
    while (this.#session.check()) {
      try {
        await ctx.race(store.txn(request, ctx.callOptions()));
        return;
      } catch (error) {
        // Nobody renews the lease any more.
        if (hasCode(error, "CLOSED")) this.#session.gone(error);
        // To delete it twice does no harm, so that an unknown outcome is no better or worse than a refusal.
        await ctx.sleep(backoff.next()).catch(() => undefined);
      }
    }
  }

  /**
   * Whether a transaction that was sent after an answer of the revision `before` has left this. The value alone does not
   * say it: who was there already, with the same name, may have put the same.
   */
  #isOwnMarker(found: KeyValue | null, { value }: Mark, before: number): found is KeyValue {
    return found !== null && found.lease === this.#session.id && found.modRevision > before && found.value === value;
  }

  #recordRevision(revision: number): void {
    this.#lastRevision = Math.max(this.#lastRevision, revision);
  }

  /** Puts the gate, so that no transaction that is under way can be applied any more. Shared by all who need it. */
  #advanceGeneration(): Promise<void> {
    this.#advancing ??= this.#putGenerationKey().finally(() => {
      this.#advancing = null;
    });
    return this.#advancing;
  }

  async #putGenerationKey(): Promise<void> {
    const { store, id } = this.#session;
    const reply = await this.#retry((ctx) => store.put(putRequest(this.#generationKey, "", id), ctx.callOptions()));
    this.#generationRevision = reply.header.revision;
    this.#recordRevision(reply.header.revision);
  }

  /** Ends the session if it was its lease that the store did not find. */
  async #checkLease(error: unknown): Promise<void> {
    const { store, id } = this.#session;
    const { ttlSeconds } = await this.#retry((ctx) => store.leaseState(id, false, ctx.callOptions()));
    if (ttlSeconds < 0) this.#session.gone(error);
  }

  async #read(key: ByteString): Promise<KeyValue | null> {
    const { kvs } = await this.#retry((ctx) => this.#session.store.range(rangeRequest(key), ctx.callOptions()));
    return kvs[0] ?? null;
  }

  /** Something that may be done more than once, until it is. @throws QuorateError when the session ends */
  async #retry<T>(run: (ctx: OperationContext) => Promise<T>): Promise<T> {
    const { store } = this.#session;
    using ctx = new OperationContext(store.clock, {}, this.#session);
    const backoff = new Backoff(store.random);
    for (;;) {
      try {
        return await ctx.race(run(ctx));
      } catch (error) {
        ctx.throwIfDone();
        if (hasCode(error, "LEASE_NOT_FOUND")) this.#session.gone(error);
        ctx.throwIfDone();
        if (!isRetryable(error) && !isResponseLost(error)) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }
}
