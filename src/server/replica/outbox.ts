/** Holds each outgoing message until the disk write that it depends on is durable. */

import { InvariantViolation } from "../../errors.ts";
import type { Outbound } from "../consensus/engine.ts";

export class Outbox {
  #held: Outbound[] = [];
  #durable = 0;
  readonly #send: (message: Outbound) => void;

  constructor(send: (message: Outbound) => void) {
    this.#send = send;
  }

  /** Sends the messages whose writes are already durable, and holds the rest. */
  post(messages: readonly Outbound[]): void {
    for (const message of messages) {
      if (message.requiredWrite <= this.#durable) this.#send(message);
      else this.#held.push(message);
    }
  }

  /** Records that all writes up to number `write` are durable, and sends the messages that were waiting for them. */
  written(write: number): void {
    if (write < this.#durable)
      throw new InvariantViolation(`write ${write} reported durable after write ${this.#durable}`);
    if (write === this.#durable) return;
    this.#durable = write;
    if (this.#held.length === 0) return;
    const remaining: Outbound[] = [];
    for (const message of this.#held) {
      if (message.requiredWrite <= write) this.#send(message);
      else remaining.push(message);
    }
    this.#held = remaining;
  }
}
