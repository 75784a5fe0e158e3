/**
 * A consumer's exclusive claim on a message or message group, stored as a key on the consumer's lease. The key's create
 * revision is the fencing token. Every write under the claim compares it, so a consumer that has lost the claim can
 * neither acknowledge nor release the message.
 */

import { Listeners } from "../../../client/context/listeners.ts";
import type { EndSignal } from "../../../client/context/operation-context.ts";
import { deleteOp, isCreatedAt, putOp } from "../../../client/kv/requests.ts";
import type { Session } from "../../../client/session/session.ts";
import type { BatchedWrite, TxnBatcher, WriteResult } from "../../../client/session/txn-batcher.ts";
import type { QuorateError } from "../../../errors.ts";
import type { ByteString, Compare, KeyValue, RangeRequest, RequestOp, ResponseOp } from "../../../shared/wire/kv.ts";
import { fenced } from "../../checks/errors.ts";

export class Claim implements EndSignal {
  readonly key: ByteString;
  readonly fence: number;
  /** A comparison that succeeds only while this claim's key exists with its original create revision. */
  readonly condition: Compare;
  /** Names the message or message group in error messages. */
  readonly description: string;
  /** Whether a transaction outside the store may depend on the key, so that only its deletion ends the attempt safely. */
  isGuarded = false;
  readonly #batcher: TxnBatcher;
  readonly #holder: ByteString;
  readonly #unsubscribe: () => void;
  readonly #listeners = new Listeners();
  #hasEnded = false;
  #reason: (() => QuorateError) | undefined;
  #error: QuorateError | null = null;

  /** @param holder the key's value, if `backoffOp` is used */
  constructor(batcher: TxnBatcher, key: ByteString, fence: number, description: string, holder: ByteString = "") {
    this.#holder = holder;
    this.#batcher = batcher;
    this.key = key;
    this.fence = fence;
    this.condition = isCreatedAt(key, fence);
    this.description = description;
    this.#unsubscribe = batcher.session.onEnd((reason) => this.end(() => reason));
  }

  /** The session whose lease the claim key is attached to. */
  get session(): Session {
    return this.#batcher.session;
  }

  /** See `TxnBatcher.beforeBatch`. */
  get beforeBatch(): Set<() => void> {
    return this.#batcher.beforeBatch;
  }

  get held(): boolean {
    this.#batcher.session.check();
    return !this.#hasEnded;
  }

  /** The error that explains why the claim is no longer held. */
  get reason(): QuorateError {
    this.#error ??= this.#reason?.() ?? fenced(this.description);
    return this.#error;
  }

  /**
   * Calls `handle` when the claim ends, or immediately if it has already ended. Returns a function that unsubscribes.
   */
  onEnd(handle: (reason: QuorateError) => void): () => void {
    if (!this.held) {
      handle(this.reason);
      return () => undefined;
    }
    return this.#listeners.add(handle);
  }

  /** An operation that deletes the claim key, for use in a larger write. */
  get releaseOp(): RequestOp {
    return deleteOp(this.key);
  }

  /**
   * An operation that rewrites a group's claim key unchanged when a retry delay starts. An attempt is running only if
   * its count was written after the claim key, which is how `purge()` tells the two apart.
   */
  get backoffOp(): RequestOp {
    return putOp(this.key, this.#holder, this.session.id);
  }

  /**
   * Ends the claim locally, without deleting its key.
   * @param reason creates the error for listeners; default `FENCED`
   */
  end(reason?: () => QuorateError): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#reason = reason;
    this.#unsubscribe();
    for (const handle of this.#listeners.take()) handle(this.reason);
  }

  /** Reads a range, retrying until the session ends. */
  read(request: RangeRequest): Promise<readonly KeyValue[]> {
    return this.#batcher.read(request);
  }

  /** Like `read`, but reads several ranges at the same revision. */
  readAll(ranges: readonly RequestOp[]): Promise<readonly ResponseOp[]> {
    return this.#batcher.readAll(ranges);
  }

  /**
   * Applies a write on condition that the claim is still held. If the write has comparisons of its own, a claim that
   * the store no longer has is reported as `succeeded: false` instead of an error.
   * @throws QuorateError `FENCED` if the claim is lost, or the store's error if it rejects the write. Nothing is
   * written in either case.
   */
  write(write: BatchedWrite): Promise<WriteResult> {
    if (!this.held) return Promise.reject(this.reason);
    const { compare, success, failure } = write.request;
    const request = { compare: [this.condition].concat(compare), success, failure };
    let settling: Promise<WriteResult>;
    try {
      settling = this.#batcher.settle({ ...write, request });
    } catch (error) {
      // An application's raw request may lack a field.
      return Promise.reject(error);
    }
    return settling.then((result) => {
      if (!result.succeeded && compare.length === 0) throw this.markLost();
      return result;
    });
  }

  /** Ends the claim locally, then deletes its key and puts `wakeKeys` to notify other consumers. Never rejects. */
  async drop(wakeKeys: readonly ByteString[]): Promise<void> {
    if (!this.held) return;
    this.end();
    await this.#batcher.discard(this.key, this.fence, wakeKeys);
  }

  /** Ends the claim after a failed write has shown that it is lost. Returns the error to throw. */
  markLost(): QuorateError {
    this.end();
    return this.reason;
  }
}
