/**
 * One key whose every change is made exactly once, also when the answer is lost: what counters and the like are made of.
 *
 *     <key>                         the value
 *     <prefix>writer/<lease>        on the session's lease: the number of its last change, so that it is found out
 *                                   whether that was made (`client/session/exactly-once-writer.ts`)
 *
 *     read ──▶ txn: still at that revision? ─▶ value, writer's number
 *       ▲           │ no: somebody else was quicker
 *       └───────────┘
 *
 * Promises: `change` is applied to the value as it was when it was changed, once; or the call is rejected with
 * `OUTCOME_UNKNOWN`: only if the caller gives up before the answer is there, or the store cannot be reached for as long
 * as the session lives. Any other error: nothing was changed.
 */

import type { ByteString, KeyValue, TxnRequest } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { clusterGeneration } from "../connection/cluster-change.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { comparison, getOp, putOp, rangeAt, rangeRequest } from "../kv/requests.ts";
import { clusterContext } from "../session/cluster-context.ts";
import type { Refused, Settled } from "../session/exactly-once-writer.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { outcomeUnknown } from "./errors.ts";

/** A value and the revision that made it; there is none (null) at revision 0. */
export interface Version {
  readonly value: ByteString | null;
  readonly revision: number;
}

/** What a change makes of a value. */
export interface Update<T> {
  readonly value: ByteString;
  readonly result: T;
}

/** From this attempt on somebody else is quicker each time: wait a little. */
const ATTEMPTS_BEFORE_BACKOFF = 3;
/** Short ones: who was quicker does not pause at all, so that one who pauses for long is never quick enough. */
const MIN_BACKOFF_MS = 5;
const MAX_BACKOFF_MS = 50;

export class ExactlyOnceKey {
  readonly key: ByteString;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #description: string;
  /** As it was seen last: what a change is tried on first. */
  #cached: Version | null = null;
  /** The cluster generation of `#seen`: a restored cluster may reuse its revision for another value. */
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
   * Makes one change. `change` may be asked more than once; what it throws for a value that is there now is what the call is
   * rejected with.
   */
  async update<T>(compute: (value: ByteString | null) => Update<T>, options?: CallOptions): Promise<T> {
    const { random } = this.#source.store;
    using ctx = clusterContext(this.#source.store, { ...options, label: this.#description });
    const backoff = new Backoff(random, MIN_BACKOFF_MS, MAX_BACKOFF_MS);
    const cached = this.#validCached;
    let version = cached ?? (await this.#readInContext(ctx));
    for (let attempt = 1; ; attempt++) {
      let updated: Update<T>;
      try {
        updated = compute(version.value);
      } catch (error) {
        // What it is no longer is no reason to refuse.
        if (version !== cached) throw error;
        version = await this.#readInContext(ctx);
        continue;
      }
      const { value, result } = updated;
      const settled = await this.#swap(version.revision, value, ctx);
      if (settled.applied) {
        this.#cache({ value, revision: settled.revision });
        return result;
      }
      if (attempt < ATTEMPTS_BEFORE_BACKOFF) {
        version = versionOf(rangeAt(settled.responses, 0).kvs[0]);
      } else {
        // What is seen before a sleep is old after it: who slept so would always be too late.
        await ctx.sleep(backoff.next());
        version = await this.#readInContext(ctx);
      }
    }
  }

  /** Sets the value if it is of this revision still. Returns the new revision, or null. */
  async compareAndSet(revision: number, value: ByteString, options?: CallOptions): Promise<number | null> {
    using ctx = clusterContext(this.#source.store, { ...options, label: this.#description });
    const settled = await this.#swap(revision, value, ctx);
    return settled.applied ? settled.revision : null;
  }

  get #validCached(): Version | null {
    return this.#cachedGeneration === clusterGeneration(this.#source.store) ? this.#cached : null;
  }

  #cache(version: Version): void {
    this.#cached = version;
    this.#cachedGeneration = clusterGeneration(this.#source.store);
  }

  #readInContext(ctx: OperationContext): Promise<Version> {
    return ctx.race(this.read(ctx.callOptions()));
  }

  async #swap(revision: number, value: ByteString, ctx: OperationContext): Promise<Settled> {
    const generation = clusterGeneration(this.#source.store);
    for (;;) {
      const session = await this.#source.current(ctx.callOptions());
      // Opening a session may reveal a restored cluster. The comparison must then fail, so that the value is read again.
      const modRevision = generation === clusterGeneration(this.#source.store) ? revision : Number.MAX_SAFE_INTEGER;
      const request = {
        compare: [comparison(this.key, { modRevision })],
        success: [putOp(this.key, value)],
        failure: [getOp(this.key)],
      };
      const settled = await this.#attempt(session, request, ctx);
      if (!("refused" in settled)) return settled;
      // A machine that was suspended finds its lease gone: nothing was changed, and there is another session.
      if (!this.#source.replaces) throw settled.refused;
    }
  }

  async #attempt(session: Session, request: TxnRequest, ctx: OperationContext): Promise<Settled | Refused> {
    ctx.throwIfDone();
    const marker = { key: `${this.#prefix}writer/${session.id.toString(16)}`, value: `${session.nextNumber()}` };
    try {
      return await ctx.race(session.writes.attempt(request, marker, ctx));
    } catch (error) {
      // Its time may be over without a timer having told of it, while the transaction is under way.
      if (ctx.isDone || !session.check()) throw outcomeUnknown(this.#description, error);
      throw error;
    }
  }
}

function versionOf(kv: KeyValue | undefined): Version {
  return kv === undefined ? { value: null, revision: 0 } : { value: kv.value, revision: kv.modRevision };
}
