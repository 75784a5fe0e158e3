/**
 * Eager start: a send claims its message for a consumer of the same client, in the write that stores the message.
 * The consumer learns of its claim from the response, so it needs no watch.
 *
 * The claim compares the consumer's key. If a send's outcome is unknown, the consumer rewrites that key and then reads
 * the claim, so a delayed send cannot create a claim that goes unnoticed.
 */

import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { comparison, getOp, isCreatedAt, putRequest, rangeAt } from "../../../client/kv/requests.ts";
import { isRefusal } from "../../../client/session/errors.ts";
import type { TxnBatcher, WriteResult } from "../../../client/session/txn-batcher.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import { warnIfLasting } from "../../handlers/retried-errors.ts";
import type { Starts } from "../../handlers/starts.ts";
import { type Layout, messageIdOf } from "../../storage/layout.ts";
import type { ClaimedMessage } from "../claims/claimer.ts";
import type { PrefetchWindow } from "../delivery/prefetch-window.ts";
import type { IdlePartitions } from "../fleet/partitions.ts";
import { firstCountOp } from "../store/attempt-count.ts";
import { Claim } from "../store/claim.ts";
import { decodeLenient } from "../store/envelope.ts";
import { handoffOp, idleConditions, type ReadyMessage } from "./handoff-op.ts";

/** Commits a send, with `claimOp` as its last operation. */
type Send = (claimOp: RequestOp) => Promise<WriteResult>;

export interface EagerConsumerOptions {
  readonly batcher: TxnBatcher;
  readonly layout: Layout;
  readonly description: string;
  readonly consumerId: ByteString;
  readonly registeredAt: number;
  readonly modifiedAt: number;
  readonly window: Pick<PrefetchWindow, "acquire" | "release">;
  readonly starts: Starts;
  /** Whether it also takes the messages whose senders do not await their outcomes. */
  readonly takesAll: boolean;
  /** Returns null unless the consumer has nothing to claim, and more than `reserved` free handlers. */
  readonly idle: (reserved: number) => IdlePartitions | null;
  readonly accept: (message: ClaimedMessage) => void;
}

const RETRY_MS = 1_000;
/**
 * A transaction holds one eager start for each partition, because it may put a wake-up key only once. If the sends in
 * progress need more transactions than this, the queue costs less.
 */
const MAX_TRANSACTIONS = 2;

export class EagerConsumer {
  readonly takesAll: boolean;
  readonly #options: EagerConsumerOptions;
  readonly #all: Set<EagerConsumer>;
  /** The writes that have reserved a handler. The promises never reject. */
  readonly #receiving = new Set<Promise<void>>();
  /** This client's sends in progress that have reserved a handler. */
  #sending = 0;
  /** The modification revision of the consumer's key. */
  #revision: number;

  /** @param all the consumers that the client's sends use. It has this one until `close`. */
  constructor(options: EagerConsumerOptions, all: Set<EagerConsumer>) {
    this.takesAll = options.takesAll;
    this.#options = options;
    this.#revision = options.modifiedAt;
    this.#all = all;
    this.#all.add(this);
  }

  /**
   * Calls `send` and returns its result, or returns null if the consumer cannot start the message now.
   * @param onClaim called before the result is returned, if the response shows that the message was claimed
   * @param otherSends the client's other sends in progress. Each must have a free handler too, because it may be more urgent.
   */
  trySend(
    message: ReadyMessage,
    send: Send,
    onClaim: (claim: Claim) => void,
    otherSends: number,
  ): Promise<WriteResult> | null {
    const { batcher, layout, consumerId, starts } = this.#options;
    const { session } = batcher;
    if (otherSends >= MAX_TRANSACTIONS * layout.partitions) return null;
    const idle = this.#options.idle(starts.arriving + Math.max(0, otherSends - this.#sending));
    if (idle === null || !session.check()) return null;
    const compare = [
      comparison(layout.consumer(consumerId), { modRevision: this.#revision }),
      ...idleConditions(layout, idle),
    ];
    const count = firstCountOp(layout.attempts(messageIdOf(message.key)), true);
    const sent = send(handoffOp(layout, message, { consumer: consumerId, lease: session.id, compare }, [count]));
    const claimed = sent.then(
      ({ succeeded, responses, revision }) => {
        if (!succeeded || !session.check()) return null;
        const response = responses?.at(-1);
        if (response?.type !== "txn") return this.#recover(message);
        if (!response.result.succeeded) return null;
        const held = this.#claimedAt(message, revision);
        onClaim(held.claim);
        return held;
      },
      (error: unknown) => (isRefusal(error) || hasCode(error, "NO_SPACE") ? null : this.#recover(message)),
    );
    const receiving = starts.fetch(1, () => this.#receive(claimed)).then(() => void this.#receiving.delete(receiving));
    this.#receiving.add(receiving);
    const onEnd = (): void => void (this.#sending -= 1);
    this.#sending += 1;
    sent.then(onEnd, onEnd);
    return sent;
  }

  /** Takes no more messages, and waits until the claims in flight are accepted. Never rejects. */
  async close(): Promise<void> {
    this.#all.delete(this);
    await Promise.all(this.#receiving);
  }

  async #receive(claimed: Promise<ClaimedMessage | null>): Promise<void> {
    const { batcher, window, accept } = this.#options;
    const { session } = batcher;
    const { clock } = session.store;
    window.acquire(1);
    // The sender's session may outlast the consumer's.
    using ctx = new OperationContext(clock, {}, session);
    const message = await ctx.race(claimed).catch(() => null);
    // Lets the send return before the handler starts.
    if (message !== null) await new Promise<void>((resolve) => clock.soon(resolve));
    window.release();
    if (message?.claim.held === true) accept(message);
  }

  /** Finds out whether a send without a response has claimed its message. Rejects only when the session ends. */
  async #recover(message: ReadyMessage): Promise<ClaimedMessage | null> {
    const { batcher, description } = this.#options;
    const { clock } = batcher.session.store;
    using ctx = new OperationContext(clock, {}, batcher.session);
    for (;;) {
      try {
        await this.#fenceSends();
        return await this.#readClaim(message);
      } catch (error) {
        ctx.throwIfDone();
        warnIfLasting(clock, description, "read the claim of an eager start", error);
        await ctx.sleep(RETRY_MS);
      }
    }
  }

  /** Makes the sends in flight enqueue their messages without a claim. */
  async #fenceSends(): Promise<void> {
    const { batcher, layout, consumerId, registeredAt } = this.#options;
    const key = layout.consumer(consumerId);
    const rewrite: RequestOp = {
      type: "put",
      request: { ...putRequest(key, "", batcher.session.id), ignoreValue: true },
    };
    const request = { compare: [isCreatedAt(key, registeredAt)], success: [rewrite], failure: [] };
    const { revision } = await batcher.add({ request });
    this.#revision = Math.max(this.#revision, revision);
  }

  async #readClaim(message: ReadyMessage): Promise<ClaimedMessage | null> {
    const { batcher, layout, consumerId } = this.#options;
    const claimKey = layout.claim(message.partition, messageIdOf(message.key));
    const responses = await batcher.readAll([getOp(message.key, { keysOnly: true }), getOp(claimKey)]);
    const [sent, claim] = [rangeAt(responses, 0).kvs[0], rangeAt(responses, 1).kvs[0]];
    // A later claim comes from a scan, which delivers the message itself, or from another consumer.
    if (claim?.value !== consumerId || claim.createRevision !== sent?.createRevision) return null;
    return batcher.session.check() ? this.#claimedAt(message, claim.createRevision) : null;
  }

  /** Returns a message that was stored and claimed at `createRevision`. */
  #claimedAt({ partition, key, value }: ReadyMessage, createRevision: number): ClaimedMessage {
    const { batcher, layout } = this.#options;
    const messageId = messageIdOf(key);
    const claim = new Claim(batcher, layout.claim(partition, messageId), createRevision, `the message ${messageId}`);
    const message = { key, createRevision, messageId, stored: decodeLenient(key, value, partition) };
    return { type: "message", claim, message, count: { prior: null, startsAtOnce: true } };
  }
}
