import { randomUUID } from "node:crypto";
import { encodeBody } from "../../brokers/encoding.ts";
import { type BodyCheck, bodyCheckFor } from "../../brokers/encrypted-names.ts";
import { BROKER_CONSUMER, BROKER_PROCESS } from "../../brokers/option-rules.ts";
import { startProcessor } from "../../brokers/process.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { refuseInReplay } from "../../client/context/replay-guard.ts";
import { type Codec } from "../../client/kv/codec.ts";
import type { Destination } from "../../client/telemetry/attributes.ts";
import { observeDepth } from "../../client/telemetry/meter.ts";
import { needsSendSpan, tracedHandler, traceSend } from "../../client/telemetry/tracing.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type {
  MessageCapabilities,
  MessageConsumerOptions,
  MessageCounts,
  MessageProcessor,
  MessageProcessorOptions,
  MessageQueueOptions,
  SentMessage,
} from "../../work/api/interfaces.ts";
import { rawCodecOf } from "../../work/encryption/message-encryption.ts";
import { type Bodies, encodeInParts } from "./batch.ts";
import { RABBITMQ_CAPABILITIES } from "./capabilities.ts";
import { RabbitConsumer } from "./consumer.ts";
import type { QueueContext } from "./context.ts";
import { RabbitDeadLetters } from "./dead-letters.ts";
import type { RabbitMqMessage, RabbitMqQueue } from "./interfaces.ts";
import { type RabbitMqSendOptions, SEND } from "./options.ts";
import { checkHeaders, delayHeaders, newProperties } from "./properties.ts";

/**
 * The maximum number of unconfirmed batches per `sendAll` call. The second batch is written while the first is being
 * confirmed.
 */
const BATCHES_IN_FLIGHT = 2;

export class RabbitQueue<In, Out> implements RabbitMqQueue<In, Out> {
  readonly name: string;
  readonly capabilities: MessageCapabilities = RABBITMQ_CAPABILITIES;
  readonly deadLetters: RabbitDeadLetters<Out>;
  readonly #destination: Destination;
  readonly #context: QueueContext;
  readonly #checked: BodyCheck;
  readonly #codec: Codec<In, Out>;
  readonly #attempts: number;
  readonly #maxLength: number;

  constructor(context: QueueContext, codec: Codec<In, Out>, options: MessageQueueOptions) {
    this.name = context.name;
    this.#destination = { system: "rabbitmq", kind: "queue", name: context.name };
    this.deadLetters = new RabbitDeadLetters(context, codec);
    this.#context = context;
    this.#checked = bodyCheckFor(context.broker, context.description, codec);
    this.#codec = codec;
    this.#attempts = options.attempts ?? 5;
    this.#maxLength = options.maxLength ?? Infinity;
  }

  async send(value: In, options?: RabbitMqSendOptions): Promise<SentMessage> {
    const call = "queue.send";
    const { broker, description } = this.#context;
    options = checkOptions(call, options, SEND);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.send(value, traced));
    }
    using ctx = broker.callContext(description, options);
    const messageId = randomUUID();
    const send = this.#prepareSend(call, options, ctx, () => messageId);
    const body = this.#checked(encodeBody(this.#codec, value, call, broker.maxMessageBytes));
    await send({ indexes: [0], body: () => body });
    return { messageId };
  }

  async sendAll(values: readonly In[], options?: RabbitMqSendOptions): Promise<readonly SentMessage[]> {
    const call = "queue.sendAll";
    const { broker, description } = this.#context;
    is.arrayOf(is.anything)(values, call, "values");
    options = checkOptions(call, options, SEND);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.sendAll(values, traced));
    }
    using ctx = broker.callContext(description, options);
    const prefix = `${randomUUID()}-`;
    const messageIdAt = (index: number): string => prefix + index;
    const send = this.#prepareSend(call, options, ctx, messageIdAt);
    const { length } = values;
    const remaining = encodeInParts(values, (value) =>
      this.#checked(encodeBody(this.#codec, value, call, broker.maxMessageBytes)),
    ).values();
    const failures: unknown[] = [];
    const sendRemaining = async (): Promise<void> => {
      try {
        for (const part of remaining) {
          await send(part);
          if (failures.length > 0) return;
        }
      } catch (error) {
        failures.push(error);
      }
    };
    await Promise.all(Array.from({ length: BATCHES_IN_FLIGHT }, sendRemaining));
    if (failures.length > 0) throw failures[0];
    return Array.from({ length }, (_, index) => ({ messageId: messageIdAt(index) }));
  }

  consumer(options?: MessageConsumerOptions): RabbitConsumer<Out> {
    refuseInReplay(`a consumer of ${this.#context.description}`);
    const { prefetch = 16 } = checkOptions("queue.consumer", options, BROKER_CONSUMER);
    return this.#consumer(prefetch, null);
  }

  process(
    handle: (message: RabbitMqMessage<Out>) => Promise<unknown>,
    options?: MessageProcessorOptions,
  ): MessageProcessor {
    is.callback(handle, "queue.process", "handle");
    refuseInReplay(`a processor of ${this.#context.description}`);
    options = checkOptions("queue.process", options, BROKER_PROCESS);
    const { concurrency = 1, prefetch = 2 * concurrency } = options;
    const traced = tracedHandler(this.#destination, handle);
    return startProcessor(
      this.#consumer(prefetch, concurrency),
      traced,
      { ...options, attempts: this.#attempts },
      handle,
    );
  }

  async length(options?: CallOptions): Promise<MessageCounts> {
    const { broker, topology, description } = this.#context;
    using ctx = broker.callContext(description, checkOptions("queue.length", options, is.CALL));
    return await broker.request(description, ctx, () => topology.counts());
  }

  raw(): RabbitQueue<Uint8Array, Uint8Array> {
    return new RabbitQueue(this.#context, rawCodecOf(this.#codec, this.#context.description), {
      attempts: this.#attempts,
      maxLength: this.#maxLength,
    });
  }

  #consumer(prefetch: number, concurrency: number | null): RabbitConsumer<Out> {
    observeDepth(this.#context.broker, this.#destination, this);
    return new RabbitConsumer(this.#context, { codec: this.#codec, attempts: this.#attempts, prefetch, concurrency });
  }

  /** Checks the delay and headers once, and returns a function that sends bodies with them. */
  #prepareSend(
    call: string,
    options: RabbitMqSendOptions,
    ctx: OperationContext,
    messageIdAt: (index: number) => string,
  ): (bodies: Bodies) => Promise<void> {
    observeDepth(this.#context.broker, this.#destination, this);
    const { layout, sender, topology } = this.#context;
    const route = layout.route(call, options.delayMs);
    const given = checkHeaders(call, options.headers);
    const headers = route.levels === 0 ? given : { ...given, ...delayHeaders(route, options.delayMs ?? 0) };
    const maxLength = this.#maxLength;
    const limit = maxLength === Infinity ? null : { maxLength, backlog: () => topology.backlog() };
    const waitsForCapacity = options.timeoutMs !== undefined || options.signal !== undefined;
    return ({ indexes, body, isPartial = false }) =>
      sender.send(
        { indexes, body, isPartial, route, properties: (index) => newProperties(messageIdAt(index), headers, options) },
        limit,
        waitsForCapacity,
        ctx,
      );
  }
}
