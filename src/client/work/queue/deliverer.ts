/**
 * Turns a claimed message into a `Delivery` in the receive buffer: reads the chunks of a large payload and decodes it.
 * A message that has no attempts left or cannot be decoded goes to the dead-letter queue instead.
 */

import { PendingMap } from "../../../shared/collections/pending-map.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { reasonOf } from "../../context/error-message.ts";
import { readChunks } from "../chunks.ts";
import type { MessageFailures } from "../message-failures.ts";
import type { ReceiveBuffer } from "../receive-buffer.ts";
import { warnIfLasting } from "../retried-errors.ts";
import type { Starts } from "../starts.ts";
import { AttemptCount, type ClaimedCount } from "./attempt-count.ts";
import { type ConsumerParts, isFatal } from "./consumer-options.ts";
import { Delivery } from "./delivery.ts";
import type { DeliveryParts, Settlement } from "./delivery-parts.ts";
import type { PauseState } from "./pause.ts";

/** A message that is held under its own claim or that of its group. */
export interface HeldMessage extends Pick<DeliveryParts, "claim" | "message" | "fence" | "condition" | "inGroup"> {
  readonly count: ClaimedCount;
}

export interface DelivererOptions<T> {
  readonly queue: Pick<
    ConsumerParts<T>,
    "description" | "sessions" | "layout" | "decode" | "attempts" | "lastAttempt" | "rulesOf"
  >;
  readonly buffer: Pick<ReceiveBuffer<Delivery<T>>, "push" | "isClosed">;
  readonly pause: Pick<PauseState, "isPaused">;
  readonly failures: MessageFailures;
  readonly starts: Starts;
  readonly visibilityMs: number;
  readonly onFatalError: (error: unknown) => void;
}

export class Deliverer<T> {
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
   * Resolves when the message is buffered, dead-lettered or released. Never rejects.
   * @param onSettled called once, when the attempt ends in any way, including the loss of its claim
   */
  async deliver(held: HeldMessage, onSettled: (settlement: Settlement) => void): Promise<void> {
    const { queue, buffer, pause, starts, visibilityMs, onFatalError } = this.#options;
    const { layout, sessions, decode, attempts: maxAttempts, lastAttempt, rulesOf } = queue;
    const { claim, message, fence, condition, inGroup } = held;
    const id = this.#nextId++;
    let isSettled = false;
    let stopListening = (): void => undefined;
    const onEnd = (settlement: Settlement): void => {
      if (isSettled) return;
      isSettled = true;
      stopListening();
      this.#unsettled.delete(id);
      onSettled(settlement);
    };
    stopListening = claim.onEnd(() => onEnd("requeued"));
    const { store } = sessions;
    const countKey = layout.attempts(message.messageId);
    const count = new AttemptCount(countKey, held.count, { lastAttempt, hasStartDeadline: false });
    const source = queue.description;
    const parts = {
      claim,
      message,
      fence,
      condition,
      inGroup,
      store,
      layout,
      source,
      count,
      starts,
      visibilityMs,
      onEnd,
    };
    try {
      if (count.attempt > maxAttempts) {
        await this.#deadLetter(parts, count.attempt - 1, `delivered ${count.attempt - 1} times and never acknowledged`);
        return;
      }
      let payload: ByteString | undefined;
      let value: T;
      try {
        const { decodeError, envelope } = message.stored;
        if (decodeError !== null) throw decodeError;
        const { c: chunks = 0 } = envelope;
        payload =
          chunks === 0
            ? message.stored.payload
            : await readChunks((range) => claim.read(range), layout.chunks(message.messageId), chunks);
        value = decode(payload);
      } catch (error) {
        // A codec's error concerns only this message, whatever its code.
        if (!claim.held || (payload === undefined && isFatal(error))) throw error;
        await this.#deadLetter(parts, count.attempt, `the message cannot be read: ${reasonOf(error)}`, error);
        return;
      }
      if (rulesOf !== undefined) parts.count = new AttemptCount(countKey, held.count, rulesOf(value));
      const delivery = new Delivery(parts, value);
      // The consumer may have closed or paused, and emptied its buffer, since this attempt started.
      if (buffer.isClosed || pause.isPaused) return await delivery.unused();
      if (!isSettled) this.#unsettled.set(id, delivery);
      buffer.push(delivery);
    } catch (error) {
      await claim.drop([layout.wake(message.stored.envelope.l)]);
      if (isFatal(error)) onFatalError(error);
      else warnIfLasting(queue.sessions.store.clock, queue.description, "deliver or dead-letter a message", error);
    }
  }

  async #deadLetter(parts: DeliveryParts, attempts: number, reason: string, error?: unknown): Promise<void> {
    await new Delivery({ ...parts, visibilityMs: Number.POSITIVE_INFINITY }, null).reject(reason);
    this.#options.failures.deadLettered(parts.message.messageId, attempts, reason, error);
  }
}
