/**
 * Claims a message for a consumer of this client, in the write that stores the message: a direct handoff (`handoff.ts`) whose
 * offer is in memory. The consumer learns of its claim from the response, so it needs no watch.
 *
 * The claim compares the consumer's key. If a send's outcome is unknown, the consumer rewrites that key and then reads
 * the claim, so a delayed send cannot create a claim that goes unnoticed.
 */
import type { ByteString, Compare, RequestOp, ResponseOp } from "../../../../shared/wire/kv.ts";
import { hasCode, OperationContext } from "../../../context/operation-context.ts";
import { comparison, getOp, isCreatedAt, putRequest, rangeAt } from "../../../kv/requests.ts";
import { isRefusal } from "../../../session/errors.ts";
import type { TxnBatcher, WriteResult } from "../../../session/txn-batcher.ts";
import { warnIfLasting } from "../../handlers/retried-errors.ts";
import type { Starts } from "../../handlers/starts.ts";
import type { ClaimedMessage } from "../claims/claimer.ts";
import type { PrefetchWindow } from "../delivery/prefetch-window.ts";
import type { IdlePartitions } from "../fleet/partitions.ts";
import type { ClaimedCount } from "../store/attempt-count.ts";
import type { Claim } from "../store/claim.ts";
import { type Layout, messageIdOf } from "../store/layout.ts";
import { handoffOp, idleConditions, type ReadyMessage } from "./handoff.ts";
import { handedOff } from "./inbox.ts";

/** Commits a send, with `claimOp` as its last operation. */
export type Send = (claimOp: RequestOp) => Promise<WriteResult>;

export interface LocalClaimsOptions {
  readonly batcher: TxnBatcher;
  readonly layout: Layout;
  readonly description: string;
  readonly consumerId: ByteString;
  readonly registeredAt: number;
  readonly modifiedAt: number;
  readonly window: Pick<PrefetchWindow, "acquire" | "release">;
  readonly starts: Starts;
  /** Returns null unless the consumer has nothing to claim, and more than `reserved` free handlers. */
  readonly idle: (reserved: number) => IdlePartitions | null;
  readonly accept: (message: ClaimedMessage) => void;
}

/** What a claim requires and does, besides what every local claim does. */
export interface ClaimTerms {
  readonly compare: readonly Compare[];
  readonly operations: readonly RequestOp[];
  readonly count: ClaimedCount;
  /** Gets the responses to the claim's operations. */
  readonly onClaim: (claim: Claim, responses: readonly ResponseOp[]) => void;
}

const RETRY_MS = 1_000;

export class LocalClaims {
  readonly batcher: TxnBatcher;
  readonly layout: Layout;
  readonly #options: LocalClaimsOptions;
  /** The writes that have reserved a handler. The promises never reject. */
  readonly #receiving = new Set<Promise<void>>();
  /** The modification revision of the consumer's key. */
  #revision: number;
  #isClosed = false;

  constructor(options: LocalClaimsOptions) {
    this.batcher = options.batcher;
    this.layout = options.layout;
    this.#options = options;
    this.#revision = options.modifiedAt;
  }

  /**
   * Calls `send` and returns its result, or returns null if the consumer cannot start the message now.
   * @param unreserved how many other messages need a handler, besides those that are being claimed
   */
  tryClaim(message: ReadyMessage, send: Send, terms: ClaimTerms, unreserved = 0): Promise<WriteResult> | null {
    const { batcher, layout, consumerId, starts } = this.#options;
    const { session } = batcher;
    const idle = this.#options.idle(starts.arriving + unreserved);
    if (idle === null || this.#isClosed || !session.check()) return null;
    const compare = [
      comparison(layout.consumer(consumerId), { modRevision: this.#revision }),
      ...idleConditions(layout, idle),
      ...terms.compare,
    ];
    const sent = send(
      handoffOp(layout, message, { consumer: consumerId, lease: session.id, compare }, terms.operations),
    );
    const claimed = sent.then(
      ({ succeeded, responses, revision }) => {
        if (!succeeded || !session.check()) return null;
        const response = responses?.at(-1);
        if (response?.type !== "txn") return this.#recover(message);
        if (!response.result.succeeded) return null;
        const held = handedOff(batcher, layout, message, revision, true);
        terms.onClaim(held.claim, response.result.responses);
        return held;
      },
      (error: unknown) => (isRefusal(error) || hasCode(error, "NO_SPACE") ? null : this.#recover(message)),
    );
    const receiving = starts
      .fetch(1, () => this.#receive(claimed, terms.count))
      .then(() => void this.#receiving.delete(receiving));
    this.#receiving.add(receiving);
    return sent;
  }

  /** Takes no more messages, and waits until the claims in flight are accepted. Never rejects. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#receiving);
  }

  async #receive(claimed: Promise<ClaimedMessage | null>, count: ClaimedCount): Promise<void> {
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
    if (message?.claim.held === true) accept({ ...message, count });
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
    return batcher.session.check() ? handedOff(batcher, layout, message, claim.createRevision, true) : null;
  }
}
