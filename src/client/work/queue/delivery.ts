/**
 * A message in the hands of a consumer.
 *
 *     delivered ──ack──────▶ gone, and what is written with it
 *        ├───────retry─────▶ ready again, now or later
 *        ├───────reject────▶ dead letter
 *        └─(session, visibility over)──▶ somebody else's; ack is FENCED
 *
 * An end that the store refuses, as for what is to be written beside, changes nothing: the message is still held, and its
 * holder may say something else of it.
 */

import type { QuorateError } from "../../../errors.ts";
import { checkOptions } from "../../../shared/arguments/check.ts";
import { delay } from "../../../shared/arguments/times.ts";
import type { ByteString, Compare, RequestOp } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import { reasonOf } from "../../context/error-message.ts";
import { hasCode } from "../../context/operation-context.ts";
import { deleteOp, isCreatedAt, putOp } from "../../kv/requests.ts";
import { fenced } from "../errors.ts";
import { type MessageOperation, toRequests } from "../message-operations.ts";
import { REDELIVER } from "../option-rules.ts";
import type { Claim } from "./claim.ts";
import { type DecodedMessage, encodeStored } from "./envelope.ts";
import type { Layout } from "./layout.ts";
import { cleanupOps, type MessageLocation } from "./sender.ts";

/** What a message is, wherever it is. */
export interface StoredMessage {
  readonly key: ByteString;
  readonly createRevision: number;
  readonly messageId: ByteString;
  readonly stored: DecodedMessage;
}

/** What becomes of it is told to who delivered it. */
export type Settlement = "removed" | "requeued" | { readonly retryInMs: number };

export interface DeliveryParts {
  readonly store: Store;
  readonly layout: Layout;
  readonly claim: Claim;
  readonly message: StoredMessage;
  /** Greater than that of each attempt before. */
  readonly fence: number;
  /** Holds as long as this attempt does. */
  readonly condition: Compare;
  /** How often it was begun, this time included. */
  readonly attempt: number;
  /** Its line is claimed, not the message alone: the claim outlives it. */
  readonly inGroup: boolean;
  readonly visibilityMs: number;
  readonly onEnd: (settlement: Settlement) => void;
}

/** A received queue message. Settle it with `ack`, `retry` or `reject`. */
export class Delivery<T = unknown> {
  readonly value: T;
  readonly attempt: number;
  readonly #parts: DeliveryParts;
  #unsubscribe: () => void = () => undefined;
  #controller: AbortController | null = null;
  /** Why it is held no longer; made when somebody asks. */
  #endReason: (() => QuorateError) | null = null;
  #onLost: ((reason: QuorateError) => void) | null = null;
  #settling = false;
  /** Somebody has it who may say what becomes of it. */
  #isReceived = false;
  #visibilityTimer: { cancel(): void } | null = null;

  /** @internal Consumers make them. */
  constructor(parts: DeliveryParts, value: T) {
    this.#parts = parts;
    this.value = value;
    this.attempt = parts.attempt;
    this.#unsubscribe = parts.claim.onEnd((reason) => this.#lose(() => reason));
    this.extend();
  }

  /** The message ID, as returned by `send`. */
  get messageId(): string {
    return this.#parts.message.messageId;
  }
  /** Older name of `messageId`. */
  get token(): string {
    return this.messageId;
  }
  /** The deduplication ID passed to `send`, or null. */
  get id(): string | null {
    return this.#parts.message.stored.envelope.i ?? null;
  }
  /** The message group key passed to `send`, or null. */
  get key(): string | null {
    return this.#parts.message.stored.envelope.k ?? null;
  }
  /** @internal For relays. */
  get priority(): number {
    return this.#parts.message.stored.envelope.p;
  }
  get headers(): Readonly<Record<string, string>> {
    return this.#parts.message.stored.envelope.h ?? {};
  }
  /** When the message was sent, in Unix milliseconds by the sender's clock. */
  get sentAt(): number {
    return this.#parts.message.stored.envelope.at;
  }
  /** Fencing token, greater than that of every previous holder of the message. */
  get fence(): bigint {
    return BigInt(this.#parts.fence);
  }
  /** Aborted when the message is no longer held, before another consumer can receive it. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (!this.held && !this.#controller.signal.aborted) this.#controller.abort(this.#reason);
    return this.#controller.signal;
  }
  get held(): boolean {
    return this.#parts.claim.held && this.#endReason === null;
  }
  /** A comparison for your own transactions that succeeds only while the message is held. */
  get condition(): Compare {
    return this.#parts.condition;
  }

  /** Restarts the visibility timeout. */
  extend(): void {
    const { store, visibilityMs } = this.#parts;
    this.#visibilityTimer?.cancel();
    if (visibilityMs === Number.POSITIVE_INFINITY || this.#endReason !== null) return;
    this.#visibilityTimer = store.clock.after(visibilityMs, () => {
      const requeued = this.#isReceived ? this.#expire() : this.unused();
      requeued.catch(() => undefined);
    });
  }

  /** @internal For the consumer: somebody receives it, and has all its visibility time. */
  markReceived(): void {
    this.#isReceived = true;
    this.extend();
  }

  /** Calls `handle` if the claim is lost before the message is settled, or immediately if it is no longer held. */
  onLost(handle: (reason: QuorateError) => void): void {
    if (this.held) this.#onLost = handle;
    else handle(this.#reason);
  }

  /** Writes without settling the message. @throws QuorateError `FENCED` if it is no longer held; nothing is written */
  async write(operations: readonly MessageOperation[]): Promise<void> {
    const requests = toRequests(operations, "message.write", "operations");
    if (!this.held) throw this.#reason;
    const { claim, condition, inGroup } = this.#parts;
    // A line's claim may outlive the attempt, also while the write is under way.
    const compare = inGroup ? [condition] : [];
    const { succeeded } = await claim.write({ request: { compare, success: requests, failure: [] } });
    if (!succeeded) throw this.#endReason === null ? claim.markLost() : fenced(this.#description);
  }

  /** Acknowledges and deletes the message. @param beside committed atomically with the ack: once, if still held */
  async ack(operations: readonly MessageOperation[] = []): Promise<void> {
    const requests = toRequests(operations, "message.ack", "operations");
    const { layout, message } = this.#parts;
    await this.#settle([...cleanupOps(layout, message.stored.envelope, message.messageId), ...requests]);
  }

  /** Releases the message for redelivery. Later messages with the same key wait for it. */
  async retry(options: { readonly delayMs?: number } = {}): Promise<void> {
    const { delayMs = 0 } = checkOptions("message.retry", options, REDELIVER);
    return await this.retryWith(delayMs, () => []);
  }

  /**
   * @internal `retry`, with writes in the same transaction by where it is until then. They are made only of one that is in no
   * line.
   */
  async retryWith(delayMs: number, extraOps: (location: MessageLocation) => readonly RequestOp[]): Promise<void> {
    delayMs = delay(delayMs, "message.retryWith", "delayMs");
    this.#beginSettlement();
    await this.#requeue(delayMs, extraOps);
  }

  /** Moves the message to the dead-letter queue without retrying. @param beside additional operations, as in `ack` */
  async reject(reason: string, operations: readonly MessageOperation[] = []): Promise<void> {
    const requests = toRequests(operations, "message.reject", "operations");
    // Callers often pass what they caught, and JSON would store an Error as {}.
    if (typeof reason !== "string") reason = reasonOf(reason);
    const { layout, message, store } = this.#parts;
    const dead = { reason, at: store.clock.wallClock(), attempts: this.attempt };
    const value = encodeStored({ ...message.stored, envelope: { ...message.stored.envelope, dead } });
    await this.#settle([
      deleteOp(layout.attempts(message.messageId)),
      putOp(layout.dead(message.messageId), value),
      ...requests,
    ]);
  }

  /** Used by the consumer to release a prefetched message without counting an attempt. */
  async unused(): Promise<void> {
    this.#beginSettlement();
    this.#finish();
    const attemptsKey = this.#parts.layout.attempts(this.#parts.message.messageId);
    await this.#commitSettlement("requeued", [
      this.attempt === 1 ? deleteOp(attemptsKey) : putOp(attemptsKey, `${this.attempt - 1}`),
    ]);
  }

  get #description(): string {
    return `the message ${this.#parts.message.messageId}`;
  }

  #settle(success: readonly RequestOp[]): Promise<void> {
    this.#beginSettlement();
    const { message, inGroup } = this.#parts;
    // A claim of the message is deleted with it, and nobody deletes a message that is claimed; a line's claim stays.
    const compare = inGroup ? [isCreatedAt(message.key, message.createRevision)] : [];
    return this.#commitSettlement("removed", [deleteOp(message.key), ...success], compare);
  }

  async #requeue(delayMs: number, extraOps: (location: MessageLocation) => readonly RequestOp[]): Promise<void> {
    const { store, layout, message, inGroup, onEnd } = this.#parts;
    const { stored, messageId } = message;
    if (inGroup) {
      // Order: the line stands still until it is tried again, here or by who has the line then.
      this.#finish();
      return onEnd({ retryInMs: delayMs });
    }
    const { l: partition, p: priority } = stored.envelope;
    if (delayMs === 0)
      return await this.#commitSettlement("requeued", extraOps({ lane: partition, priority, token: messageId }));
    const dueMs = store.clock.wallClock() + delayMs;
    const putDelayed = putOp(layout.delayed(dueMs, messageId), encodeStored(stored));
    const location = { lane: partition, priority, token: messageId, dueMs };
    await this.#commitSettlement("requeued", [deleteOp(message.key), putDelayed, ...extraOps(location)]);
  }

  /** Its time is over. */
  async #expire(): Promise<void> {
    this.#lose();
    await this.#requeue(0, () => []);
  }

  async #commitSettlement(
    settlement: Settlement,
    success: readonly RequestOp[],
    compare: readonly Compare[] = [],
  ): Promise<void> {
    const { claim, layout, message, inGroup, onEnd } = this.#parts;
    const wakeKeys = inGroup || settlement === "removed" ? [] : [layout.wake(message.stored.envelope.l)];
    const request = { compare, success: inGroup ? success : [claim.releaseOp, ...success], failure: [] };
    try {
      const { succeeded } = await claim.write({ request, marks: wakeKeys });
      // In a line it may be the message alone that is gone. If it is the line, its next write says so.
      if (!succeeded) throw inGroup ? fenced(this.#description) : claim.markLost();
    } catch (error) {
      const isRefused = claim.held && !hasCode(error, "FENCED", "OUTCOME_UNKNOWN");
      if (isRefused && this.#endReason === null) {
        this.#settling = false;
        this.extend();
      } else {
        // Nobody is left to say anything else of it: if it is still there, it comes again.
        this.#finish();
        if (!inGroup) await claim.drop([layout.wake(message.stored.envelope.l)]);
        onEnd(hasCode(error, "FENCED") ? "removed" : { retryInMs: 0 });
      }
      throw error;
    }
    // Nobody hears of the end of the claim then: it is no news to anybody.
    this.#finish();
    onEnd(settlement);
    if (!inGroup) claim.end();
  }

  /** @throws QuorateError if it is held no longer, or its end is under way */
  #beginSettlement(): void {
    if (!this.held) throw this.#reason;
    if (this.#settling) throw fenced(this.#description);
    this.#settling = true;
    this.#visibilityTimer?.cancel();
  }

  get #reason(): QuorateError {
    return this.#endReason === null ? fenced(this.#description) : this.#endReason();
  }

  #lose(reason?: () => QuorateError): void {
    if (this.#endReason !== null) return;
    this.#finish(reason);
    this.#onLost?.(this.#reason);
  }

  #finish(reason: () => QuorateError = () => fenced(this.#description)): void {
    if (this.#endReason !== null) return;
    this.#endReason = reason;
    this.#unsubscribe();
    this.#visibilityTimer?.cancel();
    this.#controller?.abort(reason());
  }
}
