/** The public types of `quorate/rabbitmq`. */
import type { StatusProvider } from "../../client/coordination/interfaces.ts";
import type { Codec, Encoded } from "../../client/kv/codec.ts";
import type {
  DeadLetterQueue,
  MessageCapabilities,
  MessageConsumer,
  MessageConsumerOptions,
  MessageProcessor,
  MessageProcessorOptions,
  MessageQueue,
  QueueDeadLetter,
  QueueMessage,
  QueueProvider,
  SentMessage,
} from "../../work/api/interfaces.ts";
import type {
  RabbitMqExchangeOptions,
  RabbitMqPublishOptions,
  RabbitMqQueueOptions,
  RabbitMqSendOptions,
} from "./options.ts";

/**
 * The AMQP properties that a message's publisher set.
 *
 * A retry or dead letter keeps `userId` only if that is the client's `username`, and that option is not a function.
 */
export interface RabbitMqProperties {
  readonly contentType?: string;
  readonly contentEncoding?: string;
  readonly priority?: number;
  readonly correlationId?: string;
  readonly replyTo?: string;
  readonly expiration?: string;
  readonly messageId?: string;
  /** In Unix seconds. */
  readonly timestamp?: number;
  readonly type?: string;
  readonly userId?: string;
  readonly appId?: string;
}

/**
 * How a message was first published. Retries, dead letters and replays keep it. If its headers exceed 120 KiB, retries
 * have no delay, and a dead letter loses its reason and route.
 */
interface RabbitMqOrigin {
  /** Empty for the default exchange, which `send` uses. */
  readonly exchange: string;
  readonly routingKey: string;
  readonly properties: RabbitMqProperties;
}

/** A message received from RabbitMQ. */
export interface RabbitMqMessage<T = unknown> extends QueueMessage<T>, RabbitMqOrigin {}

/** A dead letter on RabbitMQ. */
export interface RabbitMqDeadLetter<T = unknown> extends QueueDeadLetter<T>, RabbitMqOrigin {
  readonly headers: Readonly<Record<string, string>>;
}

/** A queue on RabbitMQ. */
export interface RabbitMqQueue<In, Out = In> extends MessageQueue<In, Out> {
  readonly deadLetters: DeadLetterQueue<RabbitMqDeadLetter<Out>>;
  /**
   * Resolves when a majority of the queue's replicas has stored the message.
   *
   * Its count for `maxLength` is up to 250 ms old, or 30 s for other clients' delayed messages.
   */
  send(value: In, options?: RabbitMqSendOptions): Promise<SentMessage>;
  /** Sends messages in as few round trips as possible. Not atomic. */
  sendAll(values: readonly In[], options?: RabbitMqSendOptions): Promise<readonly SentMessage[]>;
  consumer(options?: MessageConsumerOptions): MessageConsumer<RabbitMqMessage<Out>>;
  process(
    handle: (message: RabbitMqMessage<Out>) => Promise<unknown>,
    options?: MessageProcessorOptions,
  ): MessageProcessor;
  raw(): RabbitMqQueue<Uint8Array>;
}

/** An existing exchange. It can be the target of a `relay`. */
export interface RabbitMqExchange<In> {
  readonly name: string;
  readonly capabilities: MessageCapabilities;
  /**
   * Resolves when every queue that the message is routed to has stored it.
   * @throws QuorateError `NOT_FOUND` if the exchange is missing or routes the message to no queue; `QUEUE_FULL`,
   * `OUTCOME_UNKNOWN`
   */
  publish(value: In, options?: RabbitMqPublishOptions): Promise<SentMessage>;
  /** Publishes messages in as few round trips as possible. Not atomic. */
  publishAll(values: readonly In[], options?: RabbitMqPublishOptions): Promise<readonly SentMessage[]>;
  /** Returns the same exchange, with the same routing key, without its codec. */
  raw(): RabbitMqExchange<Uint8Array>;
}

/** A Quorate client on RabbitMQ. */
export interface RabbitMqClient extends QueueProvider, StatusProvider, AsyncDisposable {
  queue<In, Out = In>(
    name: string,
    options: RabbitMqQueueOptions & { readonly codec: Codec<In, Out> },
  ): RabbitMqQueue<In, Out>;
  queue(name: string, options?: RabbitMqQueueOptions): RabbitMqQueue<Encoded, string>;
  /** Returns an exchange to publish to. Quorate never declares it. The empty name is the default exchange. */
  exchange<In>(
    name: string,
    options: RabbitMqExchangeOptions & { readonly codec: Codec<In, unknown> },
  ): RabbitMqExchange<In>;
  exchange(name: string, options?: RabbitMqExchangeOptions): RabbitMqExchange<Encoded>;
  /** Stops consumers, waits up to 5 s for pending sends, and disconnects. Unsettled messages are redelivered. */
  close(): Promise<void>;
}
