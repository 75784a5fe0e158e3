import type { Message, Options } from "amqplib";
import { hasCode } from "../../context/operation-context.ts";
import { BrokerMessage, type Settlement } from "../../drivers/messages/message.ts";
import { fenced } from "../../work/errors.ts";
import type { QueueMessage } from "../../work/interfaces.ts";
import { single } from "./batch.ts";
import type { QueueContext } from "./context.ts";
import type { Route } from "./layout.ts";
import { attemptOf, deadProperties, headersOf, messageIdOf, requeuedProperties, sentAtOf } from "./properties.ts";
import type { Subscription } from "./subscription.ts";

/** A message as the broker delivered it, with its queue and subscription. */
export interface Delivered {
  readonly context: QueueContext;
  readonly subscription: Subscription;
  readonly raw: Message;
}

export class RabbitMessage<T> extends BrokerMessage<T> implements QueueMessage<T> {
  readonly #delivered: Delivered;
  #headers: Record<string, string> | undefined;

  constructor(delivered: Delivered, value: T) {
    super(value, attemptOf(delivered.raw));
    this.#delivered = delivered;
  }

  get delivered(): Delivered {
    return this.#delivered;
  }

  get messageId(): string {
    return messageIdOf(this.#delivered.raw);
  }

  get token(): string {
    return this.messageId;
  }

  get sentAt(): number {
    return sentAtOf(this.#delivered.raw);
  }

  get headers(): Readonly<Record<string, string>> {
    this.#headers ??= headersOf(this.#delivered.raw);
    return this.#headers;
  }

  protected get description(): string {
    return `the message ${this.messageId}`;
  }

  protected settle(how: Settlement): Promise<void> | void {
    const { context, subscription, raw } = this.#delivered;
    if (!subscription.isOpen) throw fenced(this.description);
    if (how.type === "ack") return subscription.ack(raw);
    if (how.type === "reject") return deadLetter(this.#delivered, this.attempt, how.reason);
    const route = context.layout.route("message.retry", how.delayMs);
    return move(
      this.#delivered,
      route,
      requeuedProperties(raw, how.isUncounted === true ? this.attempt - 1 : this.attempt),
    );
  }
}

export function deadLetter(delivered: Delivered, attempts: number, reason: string): Promise<void> {
  return move(delivered, delivered.context.layout.toDead, deadProperties(delivered.raw, attempts, reason));
}

/**
 * Publishes a copy, and acknowledges the original once the copy is confirmed. A failure in between leaves both. If the
 * broker refuses the copy, falls back to a delay queue or to rejecting the original, where possible.
 */
export async function move(delivered: Delivered, route: Route, properties: Options.Publish): Promise<void> {
  const { context, subscription, raw } = delivered;
  using ctx = context.broker.context(context.description);
  while (subscription.isOpen) {
    try {
      await context.publisher.publish(single(route, raw.content, properties), ctx);
      return subscription.ack(raw);
    } catch (error) {
      if (hasCode(error, "CLOSED")) break;
      if (hasCode(error, "UNAVAILABLE")) continue;
      if (hasCode(error, "OUTCOME_UNKNOWN")) {
        subscription.reject(raw, true);
        throw error;
      }
      if (hasCode(error, "QUEUE_FULL") && route === context.layout.toMain && raw.fields.redelivered) {
        // Requeueing the message repeatedly could reach a delivery limit, so park it in a delay queue until there is
        // capacity.
        return await move(delivered, context.layout.route("message.retry", 1), properties);
      }
      // If the broker does not accept a copy, it can still requeue or dead-letter the original.
      const requeue = route !== context.layout.toDead;
      if (!hasCode(error, "QUEUE_FULL", "INVALID_ARGUMENT") || !(requeue || context.topology.keepsRejected))
        throw error;
      return subscription.reject(raw, requeue);
    }
  }
  throw fenced(`the message ${messageIdOf(raw)}`);
}
