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
import type { Combiner, Step, Stepped } from "../../session/txn-batcher.ts";
import { fenced } from "../errors.ts";

export class Claim implements EndSignal {
  readonly key: ByteString;
  readonly fence: number;
  /** For people. */
  readonly what: string;
  readonly #combiner: Combiner;
  readonly #forget: () => void;
  readonly #handlers = new Listeners();
  #reason: (() => QuorateError) | null = null;
  #error: QuorateError | null = null;

  constructor(combiner: Combiner, key: ByteString, fence: number, what: string) {
    this.#combiner = combiner;
    this.key = key;
    this.fence = fence;
    this.what = what;
    this.#forget = combiner.session.onEnd((reason) => this.end(() => reason));
  }

  /** On whose lease it is. */
  get session(): Session {
    return this.#combiner.session;
  }

  get held(): boolean {
    this.#combiner.session.check();
    return this.#reason === null;
  }

  /** Why it is held no longer. */
  get reason(): QuorateError {
    this.#error ??= (this.#reason ?? (() => fenced(this.what)))();
    return this.#error;
  }

  /** Calls `handle` when it is held no longer, at once if it is not; the result takes that back. */
  onEnd(handle: (reason: QuorateError) => void): () => void {
    if (!this.held) {
      handle(this.reason);
      return () => undefined;
    }
    return this.#handlers.add(handle);
  }

  /** Holds as long as nobody else had it. */
  get condition(): Compare {
    return isCreatedAt(this.key, this.fence);
  }

  /** Lets others have it, as part of a step. */
  get release(): RequestOp {
    return deleteOp(this.key);
  }

  /** It is over on this side. @param reason default: it is held no longer */
  end(reason: () => QuorateError = () => fenced(this.what)): void {
    if (this.#reason !== null) return;
    this.#reason = reason;
    this.#forget();
    for (const handle of this.#handlers.take()) handle(this.reason);
  }

  /** Reads, however long it takes while its session lives. */
  read(request: RangeRequest): Promise<readonly KeyValue[]> {
    return this.#combiner.read(request);
  }

  /** `read` of several ranges, all of one revision. */
  readAll(ranges: readonly RequestOp[]): Promise<readonly ResponseOp[]> {
    return this.#combiner.readAll(ranges);
  }

  /**
   * Writes as long as it is held. @throws QuorateError `FENCED` if it is not, or why the store refuses it: then nothing was
   * written
   */
  async write(step: Step): Promise<Stepped> {
    if (!this.held) throw this.reason;
    const { compare, success, failure } = step.request;
    const request = { compare: [this.condition, ...compare], success, failure };
    const stepped = await this.#combiner.settle({ ...step, request });
    if (!stepped.succeeded && compare.length === 0) throw this.lost();
    return stepped;
  }

  /** Ends it on this side, and then lets others have it. Never rejects. */
  async drop(marks: readonly ByteString[]): Promise<void> {
    if (!this.held) return;
    this.end();
    await this.#combiner.discard(this.key, this.fence, marks);
  }

  /** Ends it, because a write said that it is held no longer. */
  lost(): QuorateError {
    this.end();
    return this.reason;
  }
}
