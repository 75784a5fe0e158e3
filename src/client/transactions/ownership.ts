/**
 * Who goes on with something that must not end with its process: a key that hangs on the owner's lease.
 *
 *     free ──claim──▶ owned by a session, fence = the key's create revision ──release, or the lease ends──▶ free
 *                        │
 *                        └─ write: made only while the key is still the one that was created at the fence
 *
 * Promises: one owner at a time; fences grow; nothing that a former owner writes through its ownership is made after
 * another has claimed. Outcomes of claims and writes are known as long as the session lives (`client/session/txn-batcher.ts`).
 *
 * Does not promise: that a former owner has stopped to do other things. It is told by `signal`, before another can claim.
 */

import type { ByteString, Compare, RequestOp } from "../../shared/wire/kv.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { deleteOp, isAbsent, isCreatedAt, putOp } from "../kv/requests.ts";
import { clusterContext } from "../session/cluster-context.ts";
import { outcomeUnknown } from "../session/errors.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { TxnBatcher, type WriteResult } from "../session/txn-batcher.ts";

/** A write and its conditions: created at, modified at, absent. */
export interface GuardedWrite {
  readonly compare?: readonly Compare[];
  readonly success: readonly RequestOp[];
}

/** The way by which all owners of one program write: together, in the name of the session that lives. */
export class SessionWriter {
  readonly store: Store;
  readonly #sessions: SessionSource;
  readonly #prefix: ByteString;
  #batcher: TxnBatcher | null = null;

  /** @param prefix keys that it leaves behind as long as the session lives begin with it */
  constructor(sessions: SessionSource, prefix: ByteString) {
    this.store = sessions.store;
    this.#sessions = sessions;
    this.#prefix = prefix;
  }

  /** Of a session that lives. */
  async current(): Promise<TxnBatcher> {
    const session = await this.#sessions.current();
    if (this.#batcher?.session !== session) this.#batcher = new TxnBatcher(this.store, session, this.#prefix);
    return this.#batcher;
  }

  /** @throws QuorateError `OUTCOME_UNKNOWN` if the session ends meanwhile */
  async write({ compare = [], success }: GuardedWrite): Promise<WriteResult> {
    return await (await this.current()).add({ request: { compare, success, failure: [] } });
  }

  /**
   * What a write gives, for a caller who may give up: it goes on all the same.
   * @throws QuorateError `OUTCOME_UNKNOWN` then
   */
  async orUnknown<T>(description: string, writing: Promise<T>, options: CallOptions): Promise<T> {
    using ctx = clusterContext(this.store, options);
    try {
      return await ctx.race(writing);
    } catch (error) {
      throw ctx.isDone ? outcomeUnknown(description, error) : error;
    }
  }
}

/** Something that this process owns, until its session ends. */
export class Ownership {
  readonly key: ByteString;
  readonly session: Session;
  /** Greater than that of all owners before. */
  readonly fence: number;
  readonly #batcher: TxnBatcher;

  private constructor(batcher: TxnBatcher, key: ByteString, fence: number) {
    this.#batcher = batcher;
    this.session = batcher.session;
    this.key = key;
    this.fence = fence;
  }

  /** With further writes and conditions; null: it is owned, or a condition does not hold, and nothing was written. */
  static async claim(
    writer: SessionWriter,
    key: ByteString,
    { compare = [], success }: GuardedWrite,
  ): Promise<Ownership | null> {
    const batcher = await writer.current();
    const result = await batcher.add({
      request: {
        compare: [isAbsent(key), ...compare],
        success: [putOp(key, "", batcher.session.id), ...success],
        failure: [],
      },
    });
    return result.succeeded ? new Ownership(batcher, key, result.revision) : null;
  }

  /** Returns the write's revision; null: a condition does not hold, or it is owned no longer. Nothing was written then. */
  async write({ compare = [], success }: GuardedWrite): Promise<number | null> {
    const request = { compare: [isCreatedAt(this.key, this.fence), ...compare], success, failure: [] };
    const { succeeded, revision } = await this.#batcher.add({ request });
    return succeeded ? revision : null;
  }

  /** Gives it up, so that others need not wait for the lease's end. Never rejects: then it ends with the lease. */
  async release(): Promise<void> {
    if (this.session.check()) await this.write({ success: [deleteOp(this.key)] }).catch(() => undefined);
  }
}
