/**
 * A single key whose updates are applied exactly once, even if a response is lost. Latches, atomic values and block
 * IDs are built on it.
 *
 *     <key>                         the value
 *     <prefix>writer/<lease>        marker key on the session's lease: the sequence number of its last write, which
 *                                   shows whether that write was applied (`client/session/exactly-once-writer.ts`)
 *
 *     read ──▶ txn: revision unchanged? ── yes ──▶ write the value and the marker
 *       ▲           │ no: another writer committed first
 *       └───────────┘
 *
 * A client's concurrent updates take turns, whichever handle they use, and each starts from the previous one's result.
 *
 * Guarantees: `update` applies its callback's result exactly once, and only to the value from which it was computed. It
 * rejects with `OUTCOME_UNKNOWN` only if the caller times out or aborts before the response arrives, or if the outcome
 * cannot be read from the store before the session ends. Any other error means that nothing was written.
 */

import type { Random } from "../../environment.ts";
import type { ByteString, KeyValue, TxnRequest } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { clusterGeneration } from "../connection/cluster-change.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { comparison, getOp, putOp, rangeAt, rangeRequest } from "../kv/requests.ts";
import { Turns } from "../kv/turns.ts";
import { clusterContext } from "../session/cluster-context.ts";
import type { Refused, Settled } from "../session/exactly-once-writer.ts";
import { patiently } from "../session/preliminary-request.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { outcomeUnknown } from "./errors.ts";

/** A value and the revision at which it was written. A missing key has the value null and the revision 0. */
export interface Version {
  readonly value: ByteString | null;
  readonly revision: number;
}

/** The new value to store, and the result to return to the caller. */
export interface Update<T> {
  readonly value: ByteString;
  readonly result: T;
}

interface Progress {
  mayBeApplied: boolean;
}

/** The number of conflicting attempts after which an update starts to back off. */
export const ATTEMPTS_BEFORE_BACKOFF = 3;
/**
 * The initial backoff after a conflict. It is short because a successful writer does not back off at all, so a writer
 * that backed off for a long time would starve.
 */
const MIN_BACKOFF_MS = 5;
const MAX_BACKOFF_MS = 50;
/** After this many consecutive turns, the next one reads the key. Other clients can commit in that gap. */
export const WRITES_BETWEEN_READS = 4;

/** The result of the previous turn, and the number of consecutive turns that have written. */
interface LastWrite {
  readonly version: Version;
  readonly generation: number;
  readonly count: number;
}

const turns = new Turns<LastWrite>();

export class ExactlyOnceKey {
  readonly key: ByteString;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #description: string;
  /** The last version that was read or written. An update tries it first, to save a read. */
  #cached: Version | null = null;
  /** The cluster generation of `#cached`. A restored cluster may reuse the same revision for a different value. */
  #cachedGeneration = 0;

  constructor(source: SessionSource, prefix: ByteString, name: ByteString, description: string) {
    this.key = prefix + name;
    this.#source = source;
    this.#prefix = prefix;
    this.#description = description;
  }

  async read(options?: ReadOptions): Promise<Version> {
    const { kvs } = await this.#source.store.range(rangeRequest(this.key), options);
    const version = versionOf(kvs[0]);
    if (version.revision > (this.#validCached?.revision ?? -1)) this.#cache(version);
    return version;
  }

  /**
   * Atomically replaces the value with the one that `compute` returns. `compute` may be called more than once. If it
   * throws for a freshly read value, the call rejects with that error.
   */
  async update<T>(compute: (value: ByteString | null) => Update<T>, options?: CallOptions): Promise<T> {
    using ctx = clusterContext(this.#source.store, { ...options, label: this.#description });
    return await this.updateInContext(compute, ctx);
  }

  /**
   * Like `update`, as one step of a longer operation.
   * @param progress tells the callers of a batch, which can give up before `ctx` ends, whether a write is in doubt
   */
  async updateInContext<T>(
    compute: (value: ByteString | null) => Update<T>,
    ctx: OperationContext,
    progress?: Progress,
  ): Promise<T> {
    const source = this.#source;
    const backoff = conflictBackoff(source.store.random);
    let cached = this.#validCached;
    let version = cached ?? (await this.#readInContext(ctx));
    let generation = clusterGeneration(source.store);
    // Waiting calls end with their session, instead of each waiting through an outage in turn.
    let session = turns.isTaken(source, this.key) ? await source.current(ctx.callOptions()) : undefined;
    using turn = await turns.take(source, this.key, ctx);
    const last = turn.shared.note;
    if (last !== undefined) ({ version, generation } = last);
    if (last !== undefined || session !== undefined) cached = version;
    const isReadDue = last?.count === WRITES_BETWEEN_READS;
    if (isReadDue) turn.shared.note = { ...last, count: 0 };
    if (isReadDue || generation !== clusterGeneration(source.store)) version = await this.#readInContext(ctx);
    for (let attempt = 1; ; attempt++) {
      let updated: Update<T>;
      try {
        updated = compute(version.value);
      } catch (error) {
        // The cached value may be stale, so read the current value before rejecting.
        if (version !== cached) throw error;
        version = await this.#readInContext(ctx);
        continue;
      }
      const { value, result } = updated;
      const settled = await this.#swap(version.revision, value, ctx, session, progress);
      session = undefined;
      if (settled.applied) {
        version = { value, revision: settled.revision };
        this.#cache(version);
        turn.shared.note = { version, generation: this.#cachedGeneration, count: (turn.shared.note?.count ?? 0) + 1 };
        return result;
      }
      if (attempt < ATTEMPTS_BEFORE_BACKOFF) {
        version = versionOf(rangeAt(settled.responses, 0).kvs[0]);
      } else {
        // Read again after the sleep. The value from the failed transaction would be stale by then, and the retry would
        // keep failing.
        await ctx.sleep(backoff.next());
        version = await this.#readInContext(ctx);
      }
    }
  }

  /** Sets the value if the key is still at `revision`. Returns the new revision, or null if the key has changed. */
  async compareAndSet(revision: number, value: ByteString, options?: CallOptions): Promise<number | null> {
    using ctx = clusterContext(this.#source.store, { ...options, label: this.#description });
    const settled = await this.#swap(revision, value, ctx);
    return settled.applied ? settled.revision : null;
  }

  /** Makes the next update read the key first. */
  forget(): void {
    this.#cached = null;
  }

  get #validCached(): Version | null {
    return this.#cachedGeneration === clusterGeneration(this.#source.store) ? this.#cached : null;
  }

  #cache(version: Version): void {
    this.#cached = version;
    this.#cachedGeneration = clusterGeneration(this.#source.store);
  }

  #readInContext(ctx: OperationContext): Promise<Version> {
    return patiently(this.#source.store, ctx, () => this.read(ctx.callOptions()));
  }

  async #swap(
    revision: number,
    value: ByteString,
    ctx: OperationContext,
    first?: Session,
    progress?: Progress,
  ): Promise<Settled> {
    const generation = clusterGeneration(this.#source.store);
    for (let session = first; ; session = undefined) {
      session ??= await this.#source.current(ctx.callOptions());
      // Opening a session may reveal a restored cluster. The comparison must then fail, so that the value is read again.
      const modRevision = generation === clusterGeneration(this.#source.store) ? revision : Number.MAX_SAFE_INTEGER;
      const request = {
        compare: [comparison(this.key, { modRevision })],
        success: [putOp(this.key, value)],
        failure: [getOp(this.key)],
      };
      if (progress !== undefined) progress.mayBeApplied = true;
      const settled = await attemptOnce(session, this.#prefix, request, ctx);
      if (progress !== undefined) progress.mayBeApplied = !("refused" in settled) && settled.applied;
      if (!("refused" in settled)) return settled;
      // The lease had already expired, for example while the machine was suspended, so nothing was written. Retry if
      // the source can provide a new session.
      if (!this.#source.replaces) throw settled.refused;
    }
  }
}

/**
 * Applies a transaction at most once, with the session's marker under `prefix`.
 * @param ctx its label names the object in errors
 */
export async function attemptOnce(
  session: Session,
  prefix: ByteString,
  request: TxnRequest,
  ctx: OperationContext,
): Promise<Settled | Refused> {
  ctx.throwIfDone();
  const marker = { key: `${prefix}writer/${session.id.toString(16)}`, value: `${session.nextNumber()}` };
  try {
    return await ctx.race(session.writes.attempt(request, marker, ctx));
  } catch (error) {
    // The deadline may have passed while the transaction was in flight, even if its timer has not fired yet.
    if (ctx.isDone || !session.check()) throw outcomeUnknown(ctx.what, error);
    throw error;
  }
}

export function conflictBackoff(random: Random): Backoff {
  return new Backoff(random, MIN_BACKOFF_MS, MAX_BACKOFF_MS);
}

function versionOf(kv: KeyValue | undefined): Version {
  return kv === undefined ? { value: null, revision: 0 } : { value: kv.value, revision: kv.modRevision };
}
