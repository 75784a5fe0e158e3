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
import { encodeStored, type Readable } from "./envelope.ts";
import type { Layout } from "./layout.ts";
import { type MessagePlace, residueOps } from "./sender.ts";

/** What a message is, wherever it is. */
export interface Found {
  readonly key: ByteString;
  readonly createRevision: number;
  readonly token: ByteString;
  readonly stored: Readable;
}

/** What becomes of it is told to who delivered it. */
export type Ended = "gone" | "back" | { readonly againInMs: number };

export interface DeliveryParts {
  readonly store: Store;
  readonly layout: Layout;
  readonly claim: Claim;
  readonly found: Found;
  /** Greater than that of each attempt before. */
  readonly fence: number;
  /** Holds as long as this attempt does. */
  readonly condition: Compare;
  /** How often it was begun, this time included. */
  readonly attempt: number;
  /** Its line is claimed, not the message alone: the claim outlives it. */
  readonly inLine: boolean;
  readonly visibilityMs: number;
  readonly onEnd: (ended: Ended) => void;
}

/** A received queue message. Settle it with `ack`, `retry` or `reject`. */
export class Delivery<T = unknown> {
  readonly value: T;
  readonly attempt: number;
  readonly #parts: DeliveryParts;
  #forget: () => void = () => undefined;
  #controller: AbortController | null = null;
  /** Why it is held no longer; made when somebody asks. */
  #over: (() => QuorateError) | null = null;
  #lost: ((reason: QuorateError) => void) | null = null;
  #settling = false;
  /** Somebody has it who may say what becomes of it. */
  #isTaken = false;
  #expiry: { cancel(): void } | null = null;

  /** @internal Consumers make them. */
  constructor(parts: DeliveryParts, value: T) {
    this.#parts = parts;
    this.value = value;
    this.attempt = parts.attempt;
    this.#forget = parts.claim.onEnd((reason) => this.#lose(() => reason));
    this.extend();
  }

  /** The message ID, as returned by `send`. */
  get messageId(): string {
    return this.#parts.found.token;
  }
  /** Older name of `messageId`. */
  get token(): string {
    return this.messageId;
  }
  /** The deduplication ID passed to `send`, or null. */
  get id(): string | null {
    return this.#parts.found.stored.envelope.i ?? null;
  }
  /** The message group key passed to `send`, or null. */
  get key(): string | null {
    return this.#parts.found.stored.envelope.k ?? null;
  }
  /** @internal For relays. */
  get priority(): number {
    return this.#parts.found.stored.envelope.p;
  }
  get headers(): Readonly<Record<string, string>> {
    return this.#parts.found.stored.envelope.h ?? {};
  }
  /** When the message was sent, in Unix milliseconds by the sender's clock. */
  get sentAt(): number {
    return this.#parts.found.stored.envelope.at;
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
    return this.#parts.claim.held && this.#over === null;
  }
  /** A comparison for your own transactions that succeeds only while the message is held. */
  get condition(): Compare {
    return this.#parts.condition;
  }

  /** Restarts the visibility timeout. */
  extend(): void {
    const { store, visibilityMs } = this.#parts;
    this.#expiry?.cancel();
    if (visibilityMs === Number.POSITIVE_INFINITY || this.#over !== null) return;
    this.#expiry = store.clock.after(visibilityMs, () => {
      const givenBack = this.#isTaken ? this.#expire() : this.unused();
      givenBack.catch(() => undefined);
    });
  }

  /** @internal For the consumer: somebody receives it, and has all its visibility time. */
  taken(): void {
    this.#isTaken = true;
    this.extend();
  }

  /** Calls `handle` if the claim is lost before the message is settled, or immediately if it is no longer held. */
  onLost(handle: (reason: QuorateError) => void): void {
    if (this.held) this.#lost = handle;
    else handle(this.#reason);
  }

  /** Writes without settling the message. @throws QuorateError `FENCED` if it is no longer held; nothing is written */
  async write(operations: readonly MessageOperation[]): Promise<void> {
    const requests = toRequests(operations, "message.write", "operations");
    if (!this.held) throw this.#reason;
    const { claim, condition, inLine } = this.#parts;
    // A line's claim may outlive the attempt, also while the write is under way.
    const compare = inLine ? [condition] : [];
    const { succeeded } = await claim.write({ request: { compare, success: requests, failure: [] } });
    if (!succeeded) throw this.#over === null ? claim.lost() : fenced(this.#what);
  }

  /** Acknowledges and deletes the message. @param beside committed atomically with the ack: once, if still held */
  async ack(operations: readonly MessageOperation[] = []): Promise<void> {
    const requests = toRequests(operations, "message.ack", "operations");
    const { layout, found } = this.#parts;
    await this.#settle([...residueOps(layout, found.stored.envelope, found.token), ...requests]);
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
  async retryWith(delayMs: number, beside: (place: MessagePlace) => readonly RequestOp[]): Promise<void> {
    delayMs = delay(delayMs, "message.retryWith", "delayMs");
    this.#begin();
    await this.#giveBack(delayMs, beside);
  }

  /** Moves the message to the dead-letter queue without retrying. @param beside additional operations, as in `ack` */
  async reject(reason: string, operations: readonly MessageOperation[] = []): Promise<void> {
    const requests = toRequests(operations, "message.reject", "operations");
    // Callers often pass what they caught, and JSON would store an Error as {}.
    if (typeof reason !== "string") reason = reasonOf(reason);
    const { layout, found, store } = this.#parts;
    const dead = { reason, at: store.clock.wallClock(), attempts: this.attempt };
    const value = encodeStored({ ...found.stored, envelope: { ...found.stored.envelope, dead } });
    await this.#settle([deleteOp(layout.begun(found.token)), putOp(layout.dead(found.token), value), ...requests]);
  }

  /** Used by the consumer to release a prefetched message without counting an attempt. */
  async unused(): Promise<void> {
    this.#begin();
    this.#finish();
    const begun = this.#parts.layout.begun(this.#parts.found.token);
    await this.#end("back", [this.attempt === 1 ? deleteOp(begun) : putOp(begun, `${this.attempt - 1}`)]);
  }

  get #what(): string {
    return `the message ${this.#parts.found.token}`;
  }

  #settle(success: readonly RequestOp[]): Promise<void> {
    this.#begin();
    const { found, inLine } = this.#parts;
    // A claim of the message is deleted with it, and nobody deletes a message that is claimed; a line's claim stays.
    const compare = inLine ? [isCreatedAt(found.key, found.createRevision)] : [];
    return this.#end("gone", [deleteOp(found.key), ...success], compare);
  }

  async #giveBack(delayMs: number, beside: (place: MessagePlace) => readonly RequestOp[]): Promise<void> {
    const { store, layout, found, inLine, onEnd } = this.#parts;
    const { stored, token } = found;
    if (inLine) {
      // Order: the line stands still until it is tried again, here or by who has the line then.
      this.#finish();
      return onEnd({ againInMs: delayMs });
    }
    const { l: lane, p: priority } = stored.envelope;
    if (delayMs === 0) return await this.#end("back", beside({ lane, priority, token }));
    const dueMs = store.clock.wallClock() + delayMs;
    const later = putOp(layout.delayed(dueMs, token), encodeStored(stored));
    const place = { lane, priority, token, dueMs };
    await this.#end("back", [deleteOp(found.key), later, ...beside(place)]);
  }

  /** Its time is over. */
  async #expire(): Promise<void> {
    this.#lose();
    await this.#giveBack(0, () => []);
  }

  async #end(ended: Ended, success: readonly RequestOp[], compare: readonly Compare[] = []): Promise<void> {
    const { claim, layout, found, inLine, onEnd } = this.#parts;
    const marks = inLine || ended === "gone" ? [] : [layout.wake(found.stored.envelope.l)];
    const request = { compare, success: inLine ? success : [claim.release, ...success], failure: [] };
    try {
      const { succeeded } = await claim.write({ request, marks });
      // In a line it may be the message alone that is gone. If it is the line, its next write says so.
      if (!succeeded) throw inLine ? fenced(this.#what) : claim.lost();
    } catch (error) {
      const isRefused = claim.held && !hasCode(error, "FENCED", "OUTCOME_UNKNOWN");
      if (isRefused && this.#over === null) {
        this.#settling = false;
        this.extend();
      } else {
        // Nobody is left to say anything else of it: if it is still there, it comes again.
        this.#finish();
        if (!inLine) await claim.drop([layout.wake(found.stored.envelope.l)]);
        onEnd(hasCode(error, "FENCED") ? "gone" : { againInMs: 0 });
      }
      throw error;
    }
    // Nobody hears of the end of the claim then: it is no news to anybody.
    this.#finish();
    onEnd(ended);
    if (!inLine) claim.end();
  }

  /** @throws QuorateError if it is held no longer, or its end is under way */
  #begin(): void {
    if (!this.held) throw this.#reason;
    if (this.#settling) throw fenced(this.#what);
    this.#settling = true;
    this.#expiry?.cancel();
  }

  get #reason(): QuorateError {
    return this.#over === null ? fenced(this.#what) : this.#over();
  }

  #lose(reason?: () => QuorateError): void {
    if (this.#over !== null) return;
    this.#finish(reason);
    this.#lost?.(this.#reason);
  }

  #finish(reason: () => QuorateError = () => fenced(this.#what)): void {
    if (this.#over !== null) return;
    this.#over = reason;
    this.#forget();
    this.#expiry?.cancel();
    this.#controller?.abort(reason());
  }
}
