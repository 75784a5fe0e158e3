import { checkOptions, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { hasCode } from "../../context/operation-context.ts";
import { BROKER_TOPIC } from "../../drivers/messages/option-rules.ts";
import { type Codec, type Encoded, plain } from "../../kv/codec.ts";
import { DEFAULT_PARTITIONS, type TopicSpec } from "./admin.ts";
import type { Cluster } from "./cluster.ts";
import type { ClientContext } from "./context.ts";
import { clientClosed } from "./errors.ts";
import { derivedName, topicName } from "./layout.ts";
import { Producer } from "./producer.ts";
import { Topic } from "./topic.ts";
import type { KafkaClient, KafkaTopic, KafkaTopicOptions } from "./types.ts";

const TOPIC: Spec<KafkaTopicOptions & { codec: unknown }> = {
  ...BROKER_TOPIC,
  retainBytes: is.positiveLimit,
  replicationFactor: is.integer(1, 2 ** 15 - 1),
};

const CLOSE_TIMEOUT_MS = 5_000;
const FLUSH_POLL_MS = 10;

export class Client implements KafkaClient {
  readonly #context: ClientContext;
  readonly #producers = new Map<string, Producer>();
  #closed: Promise<void> | null = null;

  constructor(cluster: Cluster, sessionTtlMs: number) {
    this.#context = { cluster, sessionTtlMs, consumers: new Set(), producer: (spec) => this.#producer(spec) };
  }

  topic<In, Out = In>(
    name: string,
    options: KafkaTopicOptions & { readonly codec: Codec<In, Out> },
  ): KafkaTopic<In, Out>;
  topic(name: string, options?: KafkaTopicOptions): KafkaTopic<Encoded, string>;
  topic(name: string, options?: KafkaTopicOptions & { readonly codec?: Codec<unknown> }): KafkaTopic<unknown> {
    is.nameOf("topic")(name, "topic", "name");
    const {
      codec = plain,
      partitions,
      replicationFactor,
      retainMs,
      retainBytes = Infinity,
    } = checkOptions("topic", options, TOPIC);
    const config = {
      "cleanup.policy": "delete",
      "retention.ms": limitOf(retainMs),
      "retention.bytes": limitOf(retainBytes / (partitions ?? DEFAULT_PARTITIONS)),
    };
    const spec = {
      name: topicName(name),
      fallbackName: derivedName("name", name),
      partitions,
      replicationFactor,
      config,
    };
    return new Topic<unknown, unknown>(this.#context, name, spec, codec);
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Topic objects with equal settings share a producer, so their records are batched together and stay in order. */
  #producer(spec: TopicSpec): Producer {
    const key = JSON.stringify(spec);
    const producer = this.#producers.get(key) ?? new Producer(this.#context.cluster, spec);
    this.#producers.set(key, producer);
    return producer;
  }

  async #close(): Promise<void> {
    const { cluster, consumers } = this.#context;
    const reason = clientClosed();
    using ctx = cluster.context("close", { timeoutMs: CLOSE_TIMEOUT_MS });
    try {
      await ctx.raceKeepingAlive(Promise.all([...consumers].map((consumer) => consumer.shutDown(reason))));
      for (const producer of this.#producers.values()) while (!producer.isIdle) await ctx.sleep(FLUSH_POLL_MS);
    } catch (error) {
      if (!hasCode(error, "TIMEOUT")) throw error;
    } finally {
      cluster.close(reason);
    }
  }
}

/** Converts a limit to Kafka's format, in which -1 means no limit. */
function limitOf(value = Infinity): number {
  return value > Number.MAX_SAFE_INTEGER ? -1 : Math.ceil(value);
}
