/** The queue and topic interfaces that every backend implements. Code written against them runs on any backend. */

import type { CallOptions } from "../../client/connection/store.ts";
import type { Codec, Encoded } from "../../client/kv/codec.ts";
import type { ShutdownPolicy } from "../handlers/attempts/life-cycle.ts";
import type { HandlerRetry } from "../handlers/handler-retry.ts";
import type { MessageFailed } from "../handlers/message-failures.ts";
import type { BulkOptions } from "../storage/bulk.ts";
import type { MessageCapabilities } from "./capabilities.ts";
import type {
  Published,
  PublishOptions,
  TopicDeadLetter,
  TopicFrom,
  TopicGroupOptions,
  TopicLag,
} from "./topic-types.ts";

export type { BulkOptions, MessageCapabilities };

/** A message that a consumer holds. Settle it once; settling it again throws `FENCED`. */
export interface ReceivedMessage<T = unknown> {
  readonly value: T;
  readonly headers: Readonly<Record<string, string>>;
  /** Attempt number, starting at 1. */
  readonly attempt: number;
  /** False once the message is settled or known to be lost to another consumer. */
  readonly held: boolean;
  /** Aborted when `held` becomes false. */
  readonly signal: AbortSignal;
  /** Acknowledges the message. */
  ack(): Promise<void>;
  /** Releases the message for redelivery. */
  retry(options?: { readonly delayMs?: number }): Promise<void>;
  /** Moves the message to the dead-letter queue. */
  reject(reason: string): Promise<void>;
}

/** A message received from a queue. */
export interface QueueMessage<T = unknown> extends ReceivedMessage<T> {
  /** The message ID, as returned by `send`. */
  readonly messageId: string;
  /** When the message was sent, in Unix milliseconds by the sender's clock. */
  readonly sentAt: number;
}

/** A message received by a consumer group of a topic. */
export interface GroupMessage<T = unknown> extends ReceivedMessage<T> {
  /** The message's position in the topic, which `seek` accepts. Its format depends on the backend. */
  readonly offset: string;
  readonly partition: number;
  readonly key: string | null;
  /** When the message was published, in Unix milliseconds. */
  readonly publishedAt: number;
}

/** Receives messages singly or in batches. Disposal closes it and releases unsettled messages. */
export interface MessageConsumer<Message> extends AsyncIterable<Message>, AsyncDisposable {
  /**
   * Waits for a message, then returns up to `max` messages. Returns an empty array once the consumer is closed.
   * @throws QuorateError `TIMEOUT`, `ABORTED`
   */
  receive(options?: ReceiveOptions): Promise<readonly Message[]>;
  /** Stops receiving and releases prefetched messages. Messages already received can still be settled. */
  close(): Promise<void>;
}

/** A member of a consumer group. */
export interface GroupConsumer<T> extends MessageConsumer<GroupMessage<T>> {
  /** The partitions that this consumer currently owns. */
  readonly partitions: readonly number[];
}

/** Runs a handler for each message until `drain()` is called. */
export interface MessageProcessor extends AsyncDisposable {
  /** Resolves when the processor has stopped, and rejects with the error that stopped it. */
  readonly ended: Promise<void>;
  /** Stops receiving, waits for running handlers and releases prefetched messages. */
  drain(options?: CallOptions): Promise<void>;
  /** Adds a listener for failed messages. Without one, dead-lettered messages are logged to standard error. */
  on(event: "failed", listener: (event: MessageFailed) => unknown): this;
  /** Removes a listener that was added with `on`. */
  off(event: "failed", listener: (event: MessageFailed) => unknown): this;
}

/** The options of `consumer` on every backend. */
export interface MessageConsumerOptions {
  /** Maximum number of delivered but unsettled messages, 1 to 1000; default 16 for queues and 64 for topics. */
  readonly prefetch?: number;
}

/** The options of `process` on every backend. */
export interface MessageProcessorOptions extends MessageConsumerOptions {
  /** Maximum number of concurrent handlers; default 1. */
  readonly concurrency?: number;
  /** The backoff between attempts: a policy, or a function that returns each delay. */
  readonly retry?: HandlerRetry;
  /** Drains this client's earlier processors of the queue or group, such as one that a hot reload left running. */
  readonly replace?: boolean;
  /** What a shutdown does to a running attempt. By default, that depends on whether the handler has read its signal. */
  readonly onShutdown?: ShutdownPolicy;
}

/** Messages that were rejected, could not be decoded, or used up their attempts. */
export interface DeadLetterQueue<Letter> {
  list(options?: CallOptions): AsyncGenerator<Letter, void, undefined>;
  /** Redelivers the dead letter with this `messageId` or `offset`, with its attempts reset. Returns false if not found. */
  replay(id: string): Promise<boolean>;
  /** Deletes the dead letter with this `messageId` or `offset`. Returns false if not found. */
  drop(id: string): Promise<boolean>;
  /** Replays the dead letters that exist when the call begins, and returns their number. Not atomic. */
  replayAll(options?: BulkOptions): Promise<number>;
  /** Deletes the dead letters that exist when the call begins, and returns their number. Not atomic. */
  purge(options?: BulkOptions): Promise<number>;
}

/** A dead letter of a queue. */
export interface QueueDeadLetter<T> {
  /** The message ID, which `replay` and `drop` accept. */
  readonly messageId: string;
  /** Null if the value cannot be decoded. */
  readonly value: T | null;
  readonly reason: string;
  /** When the message was dead-lettered, in Unix milliseconds. */
  readonly at: number;
  readonly attempts: number;
}

/** The options of `send` on every backend. */
export interface MessageSendOptions extends CallOptions {
  /** Minimum delay before delivery, in ms. */
  readonly delayMs?: number;
  readonly headers?: Readonly<Record<string, string>>;
}

/** The result of `send` on every backend. */
export interface SentMessage {
  readonly messageId: string;
}

/** The message counts that every backend reports. */
export interface MessageCounts {
  /** The number of messages that are due. On RabbitMQ, it excludes messages that consumers hold. */
  readonly ready: number;
  readonly delayed: number;
  readonly dead: number;
}

/** A durable queue with at-least-once delivery. */
export interface MessageQueue<In, Out = In> {
  readonly name: string;
  readonly capabilities: MessageCapabilities;
  readonly deadLetters: DeadLetterQueue<QueueDeadLetter<Out>>;
  /**
   * Resolves when the message is stored durably.
   * @throws QuorateError `QUEUE_FULL`, `OUTCOME_UNKNOWN`
   */
  send(value: In, options?: MessageSendOptions): Promise<SentMessage>;
  /** Sends messages in as few round trips as possible. Not atomic. */
  sendAll(values: readonly In[], options?: MessageSendOptions): Promise<readonly SentMessage[]>;
  consumer(options?: MessageConsumerOptions): MessageConsumer<QueueMessage<Out>>;
  /**
   * Runs `handle` for each message. If `handle` returns, the message is acknowledged. If it throws, the message is
   * retried later, or dead-lettered after its last attempt.
   */
  process(
    handle: (message: QueueMessage<Out>) => Promise<unknown>,
    options?: MessageProcessorOptions,
  ): MessageProcessor;
  length(options?: CallOptions): Promise<MessageCounts>;
  /** Returns the same queue, with the same settings, without its codec. */
  raw(): MessageQueue<Uint8Array>;
}

/** A consumer group. Each message of the topic is delivered to one member of every group. */
export interface ConsumerGroup<T> {
  readonly name: string;
  readonly deadLetters: DeadLetterQueue<TopicDeadLetter<T>>;
  consumer(options?: MessageConsumerOptions): GroupConsumer<T>;
  /**
   * Runs `handle` for each message. If `handle` returns, the message is acknowledged. If it throws, the message is
   * retried later, or dead-lettered after its last attempt.
   */
  process(handle: (message: GroupMessage<T>) => Promise<unknown>, options?: MessageProcessorOptions): MessageProcessor;
  /** Creates the group if needed, which fixes its start position. Consumers do this automatically. */
  create(options?: CallOptions): Promise<void>;
  lag(options?: CallOptions): Promise<TopicLag>;
  /** Moves the group's position. Stop its members first unless the topic has the `liveSeek` capability. */
  seek(to: TopicFrom, options?: CallOptions): Promise<void>;
  /** Deletes the group's position and dead letters. Stop its members first. */
  drop(options?: CallOptions): Promise<void>;
}

/** A durable publish/subscribe topic, ordered per key. */
export interface MessageTopic<In, Out = In> {
  readonly name: string;
  readonly capabilities: MessageCapabilities;
  /**
   * Resolves when the message is stored durably.
   * @throws QuorateError `OUTCOME_UNKNOWN`
   */
  publish(value: In, options?: PublishOptions): Promise<Published>;
  /** Publishes messages in as few round trips as possible. Not atomic. */
  publishAll(values: readonly In[], options?: PublishOptions): Promise<readonly Published[]>;
  group(name: string, options?: TopicGroupOptions): ConsumerGroup<Out>;
  /** Returns the same topic, with the same settings, without its codec. */
  raw(): MessageTopic<Uint8Array>;
}

/** The settings of a queue on every backend. */
export interface MessageQueueOptions {
  /** Queue length at which `send` waits or fails with `QUEUE_FULL`; default: no limit. */
  readonly maxLength?: number;
  /** Maximum number of delivery attempts before a message is dead-lettered; default 5. */
  readonly attempts?: number;
}

/** The settings of a topic on every backend. */
export interface MessageTopicOptions {
  /** Number of partitions; default 8. Fixed by the first client that uses the topic. */
  readonly partitions?: number;
  /** How long messages are retained, in ms. */
  readonly retainMs?: number;
}

/** A client that has queues. */
export interface QueueProvider {
  queue<In, Out = In>(
    name: string,
    options: MessageQueueOptions & { readonly codec: Codec<In, Out> },
  ): MessageQueue<In, Out>;
  queue(name: string, options?: MessageQueueOptions): MessageQueue<Encoded, string>;
}

/** A client that has topics. */
export interface TopicProvider {
  topic<In, Out = In>(
    name: string,
    options: MessageTopicOptions & { readonly codec: Codec<In, Out> },
  ): MessageTopic<In, Out>;
  topic(name: string, options?: MessageTopicOptions): MessageTopic<Encoded, string>;
}

/** Options of `Consumer.receive`. `timeoutMs` limits the wait for the first message. */
export interface ReceiveOptions extends CallOptions {
  /** Maximum number of messages to return; default 1. */
  readonly max?: number;
}
