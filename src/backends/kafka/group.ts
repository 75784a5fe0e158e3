import { BROKER_CONSUMER, BROKER_PROCESS, topicPosition } from "../../brokers/option-rules.ts";
import { startProcessor } from "../../brokers/process.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { refuseInReplay } from "../../client/context/replay-guard.ts";
import { tracedHandler } from "../../client/telemetry/tracing.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { MessageProcessor } from "../../work/api/interfaces.ts";
import type { TopicFrom, TopicLag } from "../../work/api/topic-types.ts";
import { deleteTopic, type TopicInfo } from "./admin.ts";
import { Consumer } from "./consumer.ts";
import type { GroupContext } from "./context.ts";
import { DeadLetters } from "./dead-letters.ts";
import { ensureTopic, locateTopic, missingTopic } from "./ensure-topic.ts";
import { checkPosition, GroupOffsets } from "./group-offsets.ts";
import { DEFAULT_PARTITIONS } from "./topic-spec.ts";
import type { KafkaConsumer, KafkaConsumerOptions, KafkaGroup, KafkaMessage, KafkaProcessorOptions } from "./types.ts";

const CONSUMER: Spec<KafkaConsumerOptions> = { ...BROKER_CONSUMER, onLost: is.callback };
const PROCESS: Spec<KafkaProcessorOptions> = { ...BROKER_PROCESS, onLost: is.callback };

export class Group<T> implements KafkaGroup<T> {
  readonly name: string;
  readonly deadLetters: DeadLetters<T>;
  readonly #context: GroupContext<T>;
  readonly #from: TopicFrom;

  constructor(name: string, context: GroupContext<T>, from: TopicFrom) {
    checkPosition(from, "topic.group");
    this.name = name;
    this.#context = context;
    this.#from = from;
    this.deadLetters = new DeadLetters(context);
  }

  consumer(options?: KafkaConsumerOptions): KafkaConsumer<T> {
    refuseInReplay(`a consumer of ${this.#context.description}`);
    options = checkOptions("group.consumer", options, CONSUMER);
    const { prefetch = 64 } = options;
    const { deadLetters } = this;
    return new Consumer(this.#context, { ...options, prefetch, awaitsCommits: true, from: this.#from, deadLetters });
  }

  process(handle: (message: KafkaMessage<T>) => Promise<unknown>, options?: KafkaProcessorOptions): MessageProcessor {
    is.callback(handle, "group.process", "handle");
    refuseInReplay(`a processor of ${this.#context.description}`);
    options = checkOptions("group.process", options, PROCESS);
    const { concurrency = 1, prefetch = 2 * concurrency } = options;
    const consumer = new Consumer(this.#context, {
      ...options,
      prefetch,
      awaitsCommits: false,
      from: this.#from,
      deadLetters: this.deadLetters,
    });
    const { topic, groupId, attempts } = this.#context;
    const traced = tracedHandler({ system: "kafka", kind: "topic", name: topic.name, group: groupId }, handle);
    return startProcessor<KafkaMessage<T>>(consumer, traced, { ...options, attempts }, handle);
  }

  async create(options?: CallOptions): Promise<void> {
    using ctx = this.#callContext("group.create", options);
    await using offsets = new GroupOffsets(this.#context, ctx);
    await offsets.create(await this.#ensureTopic(ctx), this.#from);
  }

  async lag(options?: CallOptions): Promise<TopicLag> {
    using ctx = this.#callContext("group.lag", options);
    await using offsets = new GroupOffsets(this.#context, ctx);
    const topic = await this.#locateTopic(ctx);
    const { create, partitions: length = DEFAULT_PARTITIONS } = this.#context.topic;
    if (topic === null && !create) throw missingTopic(this.#context.topic);
    const partitions = topic === null ? Array.from({ length }, () => 0) : await offsets.lag(topic, this.#from);
    const messages = partitions.reduce((sum, lag) => sum + lag, 0);
    return { messages, partitions, dead: await this.deadLetters.count(ctx) };
  }

  async seek(to: TopicFrom, options?: CallOptions): Promise<void> {
    to = topicPosition(to, "group.seek", "to");
    checkPosition(to, "group.seek");
    using ctx = this.#callContext("group.seek", options);
    const topic = await this.#ensureTopic(ctx);
    await using offsets = new GroupOffsets(this.#context, ctx);
    if (this.#from !== "earliest") await offsets.create(topic, this.#from);
    await offsets.seek(topic, to);
  }

  async drop(options?: CallOptions): Promise<void> {
    const { cluster, deadTopic, replayTopic } = this.#context;
    using ctx = this.#callContext("group.drop", options);
    await using offsets = new GroupOffsets(this.#context, ctx);
    const topic = await this.#locateTopic(ctx);
    if (topic !== null) await offsets.delete(topic.partitions);
    if (deadTopic.create) {
      for (const { name } of [deadTopic, replayTopic]) await cluster.retry(ctx, () => deleteTopic(cluster, name));
    } else await this.deadLetters.purge(ctx.callOptions());
  }

  #ensureTopic(ctx: OperationContext): Promise<TopicInfo> {
    const { cluster, topic } = this.#context;
    return cluster.retry(ctx, () => ensureTopic(cluster, topic));
  }

  #locateTopic(ctx: OperationContext): Promise<TopicInfo | null> {
    const { cluster, topic } = this.#context;
    return cluster.retry(ctx, () => locateTopic(cluster, topic));
  }

  #callContext(call: string, options: CallOptions | undefined): OperationContext {
    return this.#context.cluster.context(call, checkOptions(call, options, is.CALL));
  }
}
