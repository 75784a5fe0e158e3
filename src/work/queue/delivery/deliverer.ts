/**
 * Turns a claimed message into a `Delivery` in the receive buffer: reads the chunks of a large payload and decodes it.
 * A message that has no attempts left or cannot be decoded goes to the dead-letter queue instead.
 */

import { reasonOf } from "../../../client/context/error-message.ts";
import { PendingMap } from "../../../shared/collections/pending-map.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { isKeyMissing, MISSING_KEY_DELAY_MS, warnKeyMissing } from "../../encryption/message-encryption.ts";
import type { MessageFailures } from "../../handlers/message-failures.ts";
import type { ReceiveBuffer } from "../../handlers/receive-buffer.ts";
import { warnIfLasting } from "../../handlers/retried-errors.ts";
import type { Starts } from "../../handlers/starts.ts";
import { readChunks } from "../../storage/chunks.ts";
import { AttemptCount, type AttemptRules, type ClaimedCount } from "../store/attempt-count.ts";
import type { DeliveryParts, Settlement } from "../store/delivery-parts.ts";
import type { PauseState } from "../store/pause.ts";
import { type ConsumerParts, isFatal } from "./consumer-options.ts";
import { Delivery } from "./delivery.ts";

/** A message that is held under its own claim or that of its group. */
export interface HeldMessage extends Pick<DeliveryParts, "claim" | "message" | "fence" | "condition" | "inGroup"> {
  readonly count: ClaimedCount;
}

export interface DelivererOptions<T> {
  readonly queue: Pick<
    ConsumerParts<T>,
    | "description"
    | "sessions"
    | "layout"
    | "decode"
    | "attempts"
    | "lastAttempt"
    | "rulesOf"
    | "encryption"
    | "checkReadable"
  >;
  readonly buffer: Pick<ReceiveBuffer<Delivery<T>>, "push" | "isClosed">;
  readonly pause: Pick<PauseState, "isPaused">;
  readonly failures: MessageFailures;
  readonly starts: Starts;
  readonly visibilityMs: number;
  readonly onFatalError: (error: unknown) => void;
}

type OnSettled = (settlement: Settlement) => void;

/** Settles a message that cannot be read. Resolves with false to have it dead-lettered instead. */
export type OnUnreadable = (delivery: Delivery<null>, reason: string) => Promise<boolean>;

/** Not an object literal, which V8 would come to allocate in its old generation, where it retains the settled message. */
class HeldParts<T> implements DeliveryParts {
  readonly claim: DeliveryParts["claim"];
  readonly message: DeliveryParts["message"];
  readonly fence: DeliveryParts["fence"];
  readonly condition: DeliveryParts["condition"];
  readonly inGroup: DeliveryParts["inGroup"];
  readonly store: DeliveryParts["store"];
  readonly layout: DeliveryParts["layout"];
  readonly source: DeliveryParts["source"];
  readonly encryption: DeliveryParts["encryption"];
  readonly count: DeliveryParts["count"];
  readonly starts: DeliveryParts["starts"];
  readonly visibilityMs: DeliveryParts["visibilityMs"];
  readonly id: number;
  readonly #unsettled: PendingMap<Delivery<T>>;
  readonly #stopListening: (() => void) | undefined;
  #onSettled: OnSettled | null;

  constructor(
    { queue, starts, visibilityMs }: DelivererOptions<T>,
    held: HeldMessage,
    count: AttemptCount,
    id: number,
    unsettled: PendingMap<Delivery<T>>,
    onSettled: OnSettled,
  ) {
    this.claim = held.claim;
    this.message = held.message;
    this.fence = held.fence;
    this.condition = held.condition;
    this.inGroup = held.inGroup;
    this.store = queue.sessions.store;
    this.layout = queue.layout;
    this.source = queue.description;
    this.encryption = queue.encryption;
    this.count = count;
    this.starts = starts;
    this.visibilityMs = visibilityMs;
    this.id = id;
    this.#unsettled = unsettled;
    this.#onSettled = onSettled;
    this.#stopListening = held.claim.onEnd(() => this.onEnd("requeued"));
  }

  readonly onEnd = (settlement: Settlement): void => {
    const onSettled = this.#onSettled;
    if (onSettled === null) return;
    this.#onSettled = null;
    this.#stopListening?.();
    this.#unsettled.delete(this.id);
    onSettled(settlement);
  };
}

export class Deliverer<T> {
  onUnreadable: OnUnreadable | null = null;
  readonly #options: DelivererOptions<T>;
  readonly #unsettled = new PendingMap<Delivery<T>>();
  #nextId = 0;

  constructor(options: DelivererOptions<T>) {
    this.#options = options;
  }

  /** Returns the buffered and received deliveries that are not settled. */
  unsettled(): readonly Delivery<T>[] {
    return [...this.#unsettled.values()];
  }

  /**
   * Buffers, dead-letters or releases the message. Returns a promise, which never rejects, only if that takes a request.
   * @param onSettled called once, when the attempt ends in any way, including the loss of its claim
   */
  deliver(held: HeldMessage, onSettled: OnSettled): Promise<void> | undefined {
    const { attempts: maxAttempts } = this.#options.queue;
    const { payload, envelope, decodeError } = held.message.stored;
    if (maxAttempts !== Number.POSITIVE_INFINITY) {
      const used = this.#countOf(held).attempt - 1;
      if (used >= maxAttempts) return this.#deadLetter(held, onSettled, { used });
    }
    if (decodeError !== null) return this.#deadLetter(held, onSettled, { error: decodeError });
    const { c: chunks = 0 } = envelope;
    return chunks === 0 ? this.#open(held, onSettled, payload) : this.#readChunks(held, onSettled, chunks);
  }

  #readChunks(held: HeldMessage, onSettled: OnSettled, chunks: number): Promise<void> {
    const prefix = this.#options.queue.layout.chunks(held.message.messageId);
    return readChunks((range) => held.claim.read(range), prefix, chunks).then(
      (payload) => this.#open(held, onSettled, payload),
      (error: unknown) =>
        isFatal(error)
          ? this.#giveUp(this.#partsOf(held, onSettled), error)
          : this.#deadLetter(held, onSettled, { error }),
    );
  }

  #open(held: HeldMessage, onSettled: OnSettled, payload: ByteString): Promise<void> | undefined {
    const checking = this.#options.queue.checkReadable?.(payload);
    if (checking === undefined) return this.#decode(held, onSettled, payload);
    return checking.then(
      () => this.#decode(held, onSettled, payload),
      (error: unknown) => this.#awaitKey(held, onSettled, error),
    );
  }

  #decode(held: HeldMessage, onSettled: OnSettled, payload: ByteString): Promise<void> | undefined {
    const { queue, buffer, pause } = this.#options;
    const { decode, rulesOf } = queue;
    let value: T;
    let rules: AttemptRules | undefined;
    try {
      value = decode(payload);
      rules = rulesOf?.(value);
    } catch (error) {
      if (isKeyMissing(error)) return this.#awaitKey(held, onSettled, error);
      // A codec's error concerns only this message, whatever its code.
      return this.#deadLetter(held, onSettled, { error });
    }
    const parts = this.#partsOf(held, onSettled, rules);
    const delivery = new Delivery(parts, value);
    // The consumer may have closed or paused, and emptied its buffer, since this attempt started.
    if (buffer.isClosed || pause.isPaused)
      return delivery.unused().catch((error: unknown) => this.#giveUp(parts, error));
    if (delivery.held) this.#unsettled.set(parts.id, delivery);
    buffer.push(delivery);
    return undefined;
  }

  #countOf({ message, count }: HeldMessage, rules?: AttemptRules): AttemptCount {
    const { layout, lastAttempt } = this.#options.queue;
    return new AttemptCount(
      layout.attempts(message.messageId),
      count,
      rules ?? { lastAttempt, hasStartDeadline: false },
    );
  }

  /** Call it once for each message. From then on, the end of its claim is reported to `onSettled`. */
  #partsOf(held: HeldMessage, onSettled: OnSettled, rules?: AttemptRules): HeldParts<T> {
    const count = this.#countOf(held, rules);
    return new HeldParts(this.#options, held, count, this.#nextId++, this.#unsettled, onSettled);
  }

  async #awaitKey(held: HeldMessage, onSettled: OnSettled, error: unknown): Promise<void> {
    const parts = this.#partsOf(held, onSettled);
    warnKeyMissing(parts.store.clock, parts.source, error);
    await new Delivery(parts, null)
      .snooze(MISSING_KEY_DELAY_MS)
      .catch((refusal: unknown) => this.#giveUp(parts, refusal));
  }

  /** The cause is either the number of attempts that the message has `used` up, or the `error` of reading it. */
  async #deadLetter(
    held: HeldMessage,
    onSettled: OnSettled,
    { used, error }: { readonly used?: number; readonly error?: unknown },
  ): Promise<void> {
    const parts: DeliveryParts = this.#partsOf(held, onSettled);
    const reason =
      used === undefined
        ? `the message cannot be read: ${reasonOf(error)}`
        : `delivered ${used} times and never acknowledged`;
    try {
      const delivery = new Delivery({ ...parts, visibilityMs: Number.POSITIVE_INFINITY }, null);
      if (used === undefined && this.onUnreadable !== null && (await this.onUnreadable(delivery, reason))) return;
      await delivery.reject(reason);
      this.#options.failures.deadLettered(held.message.messageId, used ?? parts.count.attempt, reason, error);
    } catch (refusal) {
      await this.#giveUp(parts, refusal);
    }
  }

  async #giveUp({ claim, layout, message, store, source }: DeliveryParts, error: unknown): Promise<void> {
    await claim.drop([layout.wake(message.stored.envelope.l)]);
    if (isFatal(error)) this.#options.onFatalError(error);
    else warnIfLasting(store.clock, source, "deliver or dead-letter a message", error);
  }
}
