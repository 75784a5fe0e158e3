/**
 * Exclusive ownership of work that must outlive a process, such as a saga. The owner holds a key that is attached to
 * its session's lease.
 *
 *     free ──claim──▶ owned by a session, fence = the key's create revision ──release, or the lease expires──▶ free
 *                         │
 *                         └─ write: applied only while the key's create revision equals the fence
 *
 * Guarantees: there is one owner at a time, and fencing tokens increase. No write that a former owner makes through its
 * `Ownership` is applied after another process has claimed the key. The outcomes of claims and writes are known as long
 * as the session is alive (`client/session/txn-batcher.ts`).
 *
 * Not guaranteed: that a former owner has stopped its other work. Unless its process is paused, its session's
 * `signal` is aborted before another process can claim the key.
 */

import type { CallOptions, Store } from "../client/connection/store.ts";
import type { Caller } from "../client/context/caller.ts";
import { OperationContext } from "../client/context/operation-context.ts";
import { deleteOp, isAbsent, isCreatedAt, putOp } from "../client/kv/requests.ts";
import { clusterContext } from "../client/session/cluster-context.ts";
import { outcomeUnknown } from "../client/session/errors.ts";
import type { Session, SessionSource } from "../client/session/session.ts";
import { TxnBatcher, type WriteResult } from "../client/session/txn-batcher.ts";
import type { ByteString, Compare, KeyValue, RangeRequest, RequestOp } from "../shared/wire/kv.ts";

/** Write operations and the comparisons that guard them (create revision, mod revision or absence of a key). */
export interface GuardedWrite {
  readonly compare?: readonly Compare[];
  readonly success: readonly RequestOp[];
}

/** Batches the writes of all owners in one client, and sends them on the current session. */
export class SessionWriter {
  readonly store: Store;
  readonly #sessions: SessionSource;
  readonly #prefix: ByteString;
  #batcher: TxnBatcher | null = null;

  /** @param prefix the prefix of the batcher's marker keys, which remain until the session ends */
  constructor(sessions: SessionSource, prefix: ByteString) {
    this.store = sessions.store;
    this.#sessions = sessions;
    this.#prefix = prefix;
  }

  /** Returns the batcher of the current session. */
  async current(caller?: Caller): Promise<TxnBatcher> {
    const session = await this.#sessions.current(caller instanceof OperationContext ? caller.callOptions() : undefined);
    if (this.#batcher?.session !== session) this.#batcher = new TxnBatcher(this.store, session, this.#prefix);
    return this.#batcher;
  }

  /**
   * Applies a guarded write.
   * @throws QuorateError `OUTCOME_UNKNOWN` if the session ends before the outcome is known
   */
  async write({ compare = [], success }: GuardedWrite, caller?: Caller): Promise<WriteResult> {
    return await (await this.current(caller)).add({ request: { compare, success, failure: [] }, caller });
  }

  /**
   * Waits for a write until the caller's timeout or cancellation. A write in flight is not cancelled.
   * @throws QuorateError `OUTCOME_UNKNOWN` if the caller stops waiting first
   */
  async orUnknown<T>(description: string, write: (caller: Caller) => Promise<T>, options: CallOptions): Promise<T> {
    using ctx = clusterContext(this.store, options);
    try {
      return await ctx.race(write(ctx));
    } catch (error) {
      throw ctx.isDone ? outcomeUnknown(description, error) : error;
    }
  }
}

/** This process's ownership of one key. It lasts until it is released or the session ends. */
export class Ownership {
  readonly key: ByteString;
  readonly session: Session;
  /** The fencing token, which is greater than that of every previous owner. */
  readonly fence: number;
  readonly #batcher: TxnBatcher;

  private constructor(batcher: TxnBatcher, key: ByteString, fence: number) {
    this.#batcher = batcher;
    this.session = batcher.session;
    this.key = key;
    this.fence = fence;
  }

  /**
   * Claims the key, atomically with the given guarded write. Returns null, and writes nothing, if the key is already
   * owned or a comparison fails.
   */
  static async claim(
    writer: SessionWriter,
    key: ByteString,
    { compare = [], success }: GuardedWrite,
    caller?: Caller,
  ): Promise<Ownership | null> {
    const batcher = await writer.current(caller);
    const result = await batcher.add({
      request: {
        compare: [isAbsent(key), ...compare],
        success: [putOp(key, "", batcher.session.id), ...success],
        failure: [],
      },
      caller,
    });
    return result.succeeded ? new Ownership(batcher, key, result.revision) : null;
  }

  /**
   * Applies a guarded write as the owner, and returns its revision. Returns null, and writes nothing, if a comparison
   * fails or ownership has been lost.
   */
  async write({ compare = [], success }: GuardedWrite): Promise<number | null> {
    const request = { compare: [isCreatedAt(this.key, this.fence), ...compare], success, failure: [] };
    const { succeeded, revision } = await this.#batcher.add({ request });
    return succeeded ? revision : null;
  }

  /** Reads a range, retrying transient errors for as long as the session is alive. */
  read(request: RangeRequest): Promise<readonly KeyValue[]> {
    return this.#batcher.read(request);
  }

  /**
   * Deletes the key, so that other processes need not wait for the lease to expire. Never rejects; after a failure the
   * key expires with the lease.
   */
  async release(): Promise<void> {
    if (this.session.check()) await this.write({ success: [deleteOp(this.key)] }).catch(() => undefined);
  }
}
