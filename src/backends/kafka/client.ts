import { BROKER_TOPIC } from "../../brokers/option-rules.ts";
import type { StoreState } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import type { StatusProvider } from "../../client/coordination/interfaces.ts";
import { type Codec, type Encoded, plain } from "../../client/kv/codec.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { Cluster } from "./cluster.ts";
import type { ClientContext } from "./context.ts";
import { clientClosed } from "./errors.ts";
import { Producer } from "./producer.ts";
import { compressionCodec } from "./records.ts";
import { Topic } from "./topic.ts";
import { type TopicSpec, topicSpec } from "./topic-spec.ts";
import type { KafkaConnection, KafkaTopic, KafkaTopicOptions } from "./types.ts";

const TOPIC: Spec<KafkaTopicOptions & { codec: unknown }> = {
  ...BROKER_TOPIC,
  create: is.boolean,
  retainBytes: is.positiveLimit,
  compression: compressionCodec,
  replicationFactor: is.integer(1, 2 ** 15 - 1),
};

const CLOSE_TIMEOUT_MS = 5_000;
const FLUSH_POLL_MS = 10;

export class Client implements KafkaConnection, StatusProvider {
  readonly #context: ClientContext;
  readonly #producers = new Map<string, Producer>();
  readonly #mayCreate: boolean;
  #closed: Promise<void> | null = null;

  constructor(cluster: Cluster, sessionTtlMs: number, mayCreate: boolean) {
    this.#mayCreate = mayCreate;
    this.#context = { cluster, sessionTtlMs, consumers: new Set(), producer: (spec) => this.#producer(spec) };
  }

  topic<In, Out = In>(
    name: string,
    options: KafkaTopicOptions & { readonly codec: Codec<In, Out> },
  ): KafkaTopic<In, Out>;
  topic(name: string, options?: KafkaTopicOptions): KafkaTopic<Encoded, string>;
  topic(name: string, options?: KafkaTopicOptions & { readonly codec?: Codec<unknown> }): KafkaTopic<unknown> {
    is.nameOf("topic")(name, "topic", "name");
    const { codec = plain, ...settings } = checkOptions("topic", options, TOPIC);
    return new Topic<unknown, unknown>(this.#context, name, topicSpec(name, settings, this.#mayCreate), codec);
  }

  status(): AsyncIterable<StoreState> {
    return this.#context.cluster.progress.status();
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
