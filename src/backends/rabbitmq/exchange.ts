/** Publishes to an exchange that another program or an operator has declared. */
import { randomUUID } from "node:crypto";
import { encodeBody } from "../../brokers/encoding.ts";
import { type BodyCheck, bodyCheckFor } from "../../brokers/encrypted-names.ts";
import { type Codec } from "../../client/kv/codec.ts";
import type { Destination } from "../../client/telemetry/attributes.ts";
import { needsSendSpan, traceSend } from "../../client/telemetry/tracing.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { MessageCapabilities, SentMessage } from "../../work/api/interfaces.ts";
import { rawCodecOf } from "../../work/encryption/message-encryption.ts";
import { encodeInParts } from "./batch.ts";
import type { Broker } from "./broker.ts";
import { RABBITMQ_CAPABILITIES } from "./capabilities.ts";
import { notFound } from "./errors.ts";
import type { RabbitMqExchange } from "./interfaces.ts";
import { EXCHANGE_PUBLISH, type RabbitMqPublishOptions } from "./options.ts";
import { checkHeaders, newProperties } from "./properties.ts";
import { Publisher } from "./publisher.ts";
import { Sender } from "./sender.ts";

const CAPABILITIES: MessageCapabilities = Object.freeze({ ...RABBITMQ_CAPABILITIES, delays: false });

/** The state that a client's handles on one exchange share. */
export interface ExchangeContext {
  readonly name: string;
  readonly description: string;
  readonly broker: Broker;
  readonly sender: Sender;
}

export function exchangeContext(broker: Broker, name: string): ExchangeContext {
  const description = `exchange ${JSON.stringify(name)}`;
  const publisher = new Publisher(broker, description, {
    has: () => true,
    ensure: async () => undefined,
    invalidate: () => false,
    unroutable: ({ routingKey }, isExchangeMissing) =>
      notFound(
        isExchangeMissing
          ? `${description} does not exist: declare it on the broker`
          : `${description} routes the key ${JSON.stringify(routingKey)} to no queue, so the message was not stored: bind a queue, or correct the key`,
      ),
  });
  return { name, description, broker, sender: new Sender(broker, description, () => publisher) };
}

export class RabbitExchange<In> implements RabbitMqExchange<In> {
  readonly name: string;
  readonly capabilities: MessageCapabilities = CAPABILITIES;
  readonly #context: ExchangeContext;
  readonly #destination: Destination;
  readonly #checked: BodyCheck;
  readonly #codec: Codec<In, unknown>;
  readonly #routingKey: string;

  constructor(context: ExchangeContext, codec: Codec<In, unknown>, routingKey: string) {
    this.name = context.name;
    this.#context = context;
    this.#destination = { system: "rabbitmq", kind: "topic", name: context.name };
    this.#checked = bodyCheckFor(context.broker, context.description, codec);
    this.#codec = codec;
    this.#routingKey = routingKey;
  }

  async publish(value: In, options?: RabbitMqPublishOptions): Promise<SentMessage> {
    options = checkOptions("exchange.publish", options, EXCHANGE_PUBLISH);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.publish(value, traced));
    }
    const messageId = randomUUID();
    await this.#publish("exchange.publish", [value], options, () => messageId);
    return { messageId };
  }

  async publishAll(values: readonly In[], options?: RabbitMqPublishOptions): Promise<readonly SentMessage[]> {
    const call = "exchange.publishAll";
    is.arrayOf(is.anything)(values, call, "values");
    options = checkOptions(call, options, EXCHANGE_PUBLISH);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.publishAll(values, traced));
    }
    const [prefix, { length }] = [`${randomUUID()}-`, values];
    await this.#publish(call, values, options, (index) => prefix + index);
    return Array.from({ length }, (_, index) => ({ messageId: prefix + index }));
  }

  raw(): RabbitExchange<Uint8Array> {
    return new RabbitExchange(this.#context, rawCodecOf(this.#codec, this.#context.description), this.#routingKey);
  }

  async #publish(
    call: string,
    values: readonly In[],
    options: RabbitMqPublishOptions,
    messageIdAt: (index: number) => string,
  ): Promise<void> {
    const { broker, sender, description } = this.#context;
    using ctx = broker.callContext(description, options);
    const route = { exchange: this.name, routingKey: options.routingKey ?? this.#routingKey, levels: 0 };
    const headers = checkHeaders(call, options.headers);
    const properties = (index: number) => newProperties(messageIdAt(index), headers, options);
    for (const part of encodeInParts(values, (value) =>
      this.#checked(encodeBody(this.#codec, value, call, broker.maxMessageBytes)),
    )) {
      // A rejected message is not sent again, because the exchange's other queues have stored it.
      await sender.send({ ...part, route, properties }, null, false, ctx);
    }
  }
}
