/**
 * Who has a message, or a line of messages: a key on the holder's lease. Its create revision is the fence: every write for
 * what is held compares it, so that one who lost it can neither acknowledge nor return it.
 */
import type { QuorateError } from "../../../errors.ts";
import type { ByteString, Compare, KeyValue, RangeRequest, RequestOp, ResponseOp } from "../../../shared/wire/kv.ts";
import { Listeners } from "../../context/listeners.ts";
import type { EndSignal } from "../../context/operation-context.ts";
import { deleteOp, isCreatedAt } from "../../kv/requests.ts";
import type { Session } from "../../session/session.ts";
import type { BatchedWrite, TxnBatcher, WriteResult } from "../../session/txn-batcher.ts";
import { fenced } from "../errors.ts";

export class Claim implements EndSignal {
  readonly key: ByteString;
  readonly fence: number;
  /** For people. */
  readonly description: string;
  readonly #batcher: TxnBatcher;
  readonly #unsubscribe: () => void;
  readonly #listeners = new Listeners();
  #reason: (() => QuorateError) | null = null;
  #error: QuorateError | null = null;

  constructor(batcher: TxnBatcher, key: ByteString, fence: number, description: string) {
    this.#batcher = batcher;
    this.key = key;
    this.fence = fence;
    this.description = description;
    this.#unsubscribe = batcher.session.onEnd((reason) => this.end(() => reason));
  }

  /** On whose lease it is. */
  get session(): Session {
    return this.#batcher.session;
  }

  get held(): boolean {
    this.#batcher.session.check();
    return this.#reason === null;
  }

  /** Why it is held no longer. */
  get reason(): QuorateError {
    this.#error ??= (this.#reason ?? (() => fenced(this.description)))();
    return this.#error;
  }

  /** Calls `handle` when it is held no longer, at once if it is not; the result takes that back. */
  onEnd(handle: (reason: QuorateError) => void): () => void {
    if (!this.held) {
      handle(this.reason);
      return () => undefined;
    }
    return this.#listeners.add(handle);
  }

  /** Holds as long as nobody else had it. */
  get condition(): Compare {
    return isCreatedAt(this.key, this.fence);
  }

  /** Lets others have it, as part of a step. */
  get releaseOp(): RequestOp {
    return deleteOp(this.key);
  }

  /** It is over on this side. @param reason default: it is held no longer */
  end(reason: () => QuorateError = () => fenced(this.description)): void {
    if (this.#reason !== null) return;
    this.#reason = reason;
    this.#unsubscribe();
    for (const handle of this.#listeners.take()) handle(this.reason);
  }

  /** Reads, however long it takes while its session lives. */
  read(request: RangeRequest): Promise<readonly KeyValue[]> {
    return this.#batcher.read(request);
  }

  /** `read` of several ranges, all of one revision. */
  readAll(ranges: readonly RequestOp[]): Promise<readonly ResponseOp[]> {
    return this.#batcher.readAll(ranges);
  }

  /**
   * Writes as long as it is held. @throws QuorateError `FENCED` if it is not, or why the store refuses it: then nothing was
   * written
   */
  async write(write: BatchedWrite): Promise<WriteResult> {
    if (!this.held) throw this.reason;
    const { compare, success, failure } = write.request;
    const request = { compare: [this.condition, ...compare], success, failure };
    const result = await this.#batcher.settle({ ...write, request });
    if (!result.succeeded && compare.length === 0) throw this.markLost();
    return result;
  }

  /** Ends it on this side, and then lets others have it. Never rejects. */
  async drop(wakeKeys: readonly ByteString[]): Promise<void> {
    if (!this.held) return;
    this.end();
    await this.#batcher.discard(this.key, this.fence, wakeKeys);
  }

  /** Ends it, because a write said that it is held no longer. */
  markLost(): QuorateError {
    this.end();
    return this.reason;
  }
}
