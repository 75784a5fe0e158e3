import { BrokerMessage, type Settlement } from "../../brokers/message.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { fenced } from "../../work/checks/errors.ts";
import type { RabbitMqMessage, RabbitMqProperties } from "./interfaces.ts";
import type { Delivered } from "./mover.ts";
import { attemptOf, headersOf, messageIdOf, originOf, propertiesOf, sentAtOf } from "./properties.ts";

export class RabbitMessage<T> extends BrokerMessage<T> implements RabbitMqMessage<T> {
  readonly #delivered: Delivered;
  readonly #receivedAt = nodeClock.now();
  #headers: Record<string, string> | undefined;

  constructor(delivered: Delivered, value: T) {
    super(value, attemptOf(delivered.raw));
    this.#delivered = delivered;
  }

  get delivered(): Delivered {
    return this.#delivered;
  }

  get receivedAt(): number {
    return this.#receivedAt;
  }

  get exchange(): string {
    return originOf(this.#delivered.raw, this.#delivered.context.layout).exchange;
  }

  get routingKey(): string {
    return originOf(this.#delivered.raw, this.#delivered.context.layout).routingKey;
  }

  get properties(): RabbitMqProperties {
    return propertiesOf(this.#delivered.raw);
  }

  get messageId(): string {
    return messageIdOf(this.#delivered.raw);
  }

  get sentAt(): number {
    return sentAtOf(this.#delivered.raw);
  }

  get headers(): Readonly<Record<string, string>> {
    this.#headers ??= headersOf(this.#delivered.raw);
    return this.#headers;
  }

  get description(): string {
    return `the message ${this.messageId}`;
  }

  protected settle(how: Settlement): Promise<void> | void {
    const { context, subscription, raw, consumer, sealReason } = this.#delivered;
    if (!subscription.isOpen) throw fenced(this.description);
    if (how.type === "ack") return subscription.ack(raw);
    if (how.type === "reject") {
      return context.mover.deadLetter(this.#delivered, this.attempt, sealReason(how.reason), !consumer.isProcessor);
    }
    const attempts = how.isUncounted === true ? this.attempt - 1 : this.attempt;
    return context.mover.retry(this.#delivered, { attempts }, how.delayMs);
  }
}
