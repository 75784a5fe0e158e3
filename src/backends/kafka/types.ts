/** The public types of the Kafka backend. They do not depend on the types of `@platformatic/kafka`. */
import type { TlsOptions } from "../../client/connection/grpc/options.ts";
import type { BackendOptions } from "../../client/drivers/connect.ts";
import type { Codec, Encoded } from "../../client/kv/codec.ts";
import type {
  ConsumerGroup,
  DeadLetterQueue,
  GroupMessage,
  MessageConsumer,
  MessageConsumerOptions,
  MessageProcessor,
  MessageProcessorOptions,
  MessageTopic,
  MessageTopicOptions,
  TopicProvider,
} from "../../work/api/interfaces.ts";
import type { Published, PublishOptions, TopicDeadLetter, TopicGroupOptions } from "../../work/api/topic-types.ts";
import type { TopicLoss } from "../../work/topics/loss-reporter.ts";

/** Options of `connect`. They override the URL. */
export interface KafkaOptions extends BackendOptions {
  /**
   * How long an unresponsive consumer keeps its partitions, in ms. Default 10 s. Brokers usually require at least 6 s.
   */
  readonly sessionTtlMs?: number;
  /**
   * The default of `create` for this client's topics. Default true.
   *
   * Consumers recognize a topic that was deleted and created again by its ID, so they can miss the change where topics
   * have none: before Kafka 2.8, on Event Hubs, and on older Redpanda.
   */
  readonly create?: boolean;
  /** Enables TLS, as `kafkas://` does. */
  readonly tls?: TlsOptions;
  /** The SASL username, or a function that is called for each login. */
  readonly username?: string | (() => string | Promise<string>);
  /** The SASL password, or a function that is called for each login. */
  readonly password?: string | (() => string | Promise<string>);
  /** The SASL mechanism. Also the URL parameter `mechanism`. Default: `"OAUTHBEARER"` with a token, or else `"PLAIN"`. */
  readonly mechanism?: "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512" | "OAUTHBEARER";
  /**
   * The OAUTHBEARER access token, or a function that returns a current one. The function is called for every new
   * connection and every re-authentication, so it should cache the token. If it throws, the login is retried.
   */
  readonly token?: string | (() => string | Promise<string>);
  /** SASL extensions to send with the token, such as Confluent Cloud's `logicalCluster`. */
  readonly oauthBearerExtensions?: Readonly<Record<string, string>>;
  /** The compression of published batches, for topics that do not set their own. Default: `"none"`. */
  readonly compression?: KafkaCompression;
}

/** A compression codec for record batches. */
export type KafkaCompression = "none" | "gzip" | "snappy" | "lz4" | "zstd";

/** Settings for creating a topic. An existing topic is not changed; if `partitions` is given, it must match. */
export interface KafkaTopicOptions extends MessageTopicOptions {
  /**
   * If false, neither the topic nor its dead-letter and replay topics are ever created, and using a missing one throws
   * `NOT_FOUND`. Default: the option of `connect`.
   */
  readonly create?: boolean;
  /** Approximate size limit of the topic, divided evenly among its partitions. Default: none. */
  readonly retainBytes?: number;
  /** Number of replicas. Default: 3, or the number of brokers in a smaller cluster. */
  readonly replicationFactor?: number;
  /** The compression of the batches that this client publishes, also to an existing topic. Default: the client's. */
  readonly compression?: KafkaCompression;
}

/** Options of `KafkaGroup.consumer`. */
export interface KafkaConsumerOptions extends MessageConsumerOptions {
  /** Called when retention has deleted unprocessed messages. If omitted, `receive` throws `MESSAGES_LOST`. */
  readonly onLost?: (loss: TopicLoss) => void;
}

/** Options of `KafkaGroup.process`. */
export interface KafkaProcessorOptions extends MessageProcessorOptions, KafkaConsumerOptions {}

/** A message from Kafka. Its `offset` has the form `partition:offset`. */
export interface KafkaMessage<T = unknown> extends GroupMessage<T>, KafkaRawFields {
  /**
   * Whether the record's value is null, which deletes its key in a compacted topic. In that case `value` is the codec's
   * result for an empty body.
   */
  readonly tombstone: boolean;
}

/** A record's key and headers as they are stored. `key` and `headers` read them as UTF-8, which loses binary data. */
interface KafkaRawFields {
  /** The key's bytes, or null if the record has no key. */
  readonly rawKey: Uint8Array | null;
  /** Every header in its stored order, including repeated names and null values. */
  readonly rawHeaders: readonly (readonly [name: string, value: Uint8Array | null])[];
}

/** A dead letter of a Kafka consumer group. Retries and replays keep the members that it adds to `TopicDeadLetter`. */
export interface KafkaDeadLetter<T = unknown> extends TopicDeadLetter<T>, KafkaRawFields {
  /** The original record's timestamp, in Unix milliseconds. */
  readonly publishedAt: number;
  /** Whether the original record's value is null. */
  readonly tombstone: boolean;
}

/** A member of a Kafka consumer group. */
export interface KafkaConsumer<T> extends MessageConsumer<KafkaMessage<T>> {
  /** The partitions that this consumer currently owns. */
  readonly partitions: readonly number[];
}

/** A Kafka consumer group's subscription to one topic. */
export interface KafkaGroup<T> extends ConsumerGroup<T> {
  /**
   * Dead letters outlive their topic. If a recreated topic produces one with the same offset, both are kept, and
   * `list()` gives the earlier one an `offset` such as `"3:1041/<fingerprint>"`, which `replay()` and `drop()`
   * accept.
   */
  readonly deadLetters: DeadLetterQueue<KafkaDeadLetter<T>>;
  consumer(options?: KafkaConsumerOptions): KafkaConsumer<T>;
  process(handle: (message: KafkaMessage<T>) => Promise<unknown>, options?: KafkaProcessorOptions): MessageProcessor;
}

/** Options of `KafkaTopic.publish`. */
export interface KafkaPublishOptions extends Omit<PublishOptions, "key"> {
  /** Partition key, as text or bytes. It selects the same partition as in the Java client. */
  readonly key?: string | Uint8Array | null;
}

/** A Kafka topic. It is created on first use, unless `create` is false. */
export interface KafkaTopic<In, Out = In> extends MessageTopic<In, Out> {
  group(name: string, options?: TopicGroupOptions): KafkaGroup<Out>;
  publish(value: In, options?: KafkaPublishOptions): Promise<Published>;
  publishAll(values: readonly In[], options?: KafkaPublishOptions): Promise<readonly Published[]>;
  /**
   * Publishes a record with a null value, which deletes `key` in a compacted topic.
   * @throws QuorateError `OUTCOME_UNKNOWN`
   */
  tombstone(key: string | Uint8Array, options?: Omit<PublishOptions, "key">): Promise<Published>;
  raw(): KafkaTopic<Uint8Array>;
}

/** A client of a Kafka cluster. */
export interface KafkaConnection extends TopicProvider, AsyncDisposable {
  topic<In, Out = In>(
    name: string,
    options: KafkaTopicOptions & { readonly codec: Codec<In, Out> },
  ): KafkaTopic<In, Out>;
  topic(name: string, options?: KafkaTopicOptions): KafkaTopic<Encoded, string>;
  /** Aborts held messages, waits up to 5 s for pending commits and publishes, and disconnects. */
  close(): Promise<void>;
}
