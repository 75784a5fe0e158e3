/** Describes the topics that a client uses, and how it creates them. */
import { derivedName, topicName } from "./layout.ts";
import type { KafkaCompression, KafkaTopicOptions } from "./types.ts";

export const DEFAULT_PARTITIONS = 8;

export interface TopicSpec {
  /**
   * The topic's name in Kafka. `locateTopic` and `ensureTopic` replace it with `fallbackName` if the topic is stored
   * under that name.
   */
  name: string;
  /** An alternative name for collisions: Kafka refuses to create `a_b` if `a.b` exists. */
  readonly fallbackName?: string;
  /** Whether a missing topic may be created. */
  readonly create: boolean;
  /** If undefined, an existing topic may have any number of partitions. */
  readonly partitions: number | undefined;
  readonly replicationFactor: number | undefined;
  /** The retention that an existing topic should have, with -1 for no limit. If undefined, any is accepted. */
  readonly retainMs: number | undefined;
  readonly retainBytes: number | undefined;
  /** The producer's compression. If undefined, it is the client's. */
  readonly compression: KafkaCompression | undefined;
  /** The settings without which the topic must not be created. */
  readonly config: Readonly<Record<string, string | number>>;
  /** Set for a dead-letter or replay topic: the topic that its messages come from. */
  readonly source?: TopicSpec;
}

/** What a client remembers of a topic that it has seen or created. */
export interface TopicOrigin {
  /** Null until a topic that this client has created becomes visible. */
  readonly id: string | null;
  /** The settings with which this client created the topic, or null if it did not. */
  readonly created: TopicSpec | null;
}

export function topicSpec(name: string, options: KafkaTopicOptions, mayCreate: boolean): TopicSpec {
  const { create = mayCreate, partitions, replicationFactor, compression } = options;
  const [retainMs, retainBytes] = [limitOf(options.retainMs), limitOf(options.retainBytes)];
  const config = {
    "cleanup.policy": "delete",
    ...(retainMs !== undefined && { "retention.ms": retainMs }),
    ...(retainBytes !== undefined && { "retention.bytes": shareOf(retainBytes, partitions ?? DEFAULT_PARTITIONS) }),
  };
  const names = { name: topicName(name), fallbackName: derivedName("name", name) };
  return { ...names, create, partitions, replicationFactor, retainMs, retainBytes, compression, config };
}

/** Returns the specifications of the three topics of a consumer group. */
export function groupTopics(
  spec: TopicSpec,
  groupId: string,
): Record<"topic" | "deadTopic" | "replayTopic", TopicSpec> {
  const topic = { ...spec };
  const derived = (kind: "dead" | "replay", policy: string): TopicSpec => ({
    name: derivedName(kind, spec.name, groupId),
    create: spec.create,
    partitions: 1,
    replicationFactor: spec.replicationFactor,
    retainMs: -1,
    retainBytes: -1,
    compression: spec.compression,
    config: { "cleanup.policy": policy },
    source: topic,
  });
  return { topic, deadTopic: derived("dead", "compact"), replayTopic: derived("replay", "delete") };
}

/** Converts a topic's size limit to that of one partition. */
export function shareOf(retainBytes: number, partitions: number): number {
  return retainBytes < 0 ? retainBytes : Math.ceil(retainBytes / partitions);
}

/** Converts a limit to Kafka's format, in which -1 means no limit. */
function limitOf(value: number | undefined): number | undefined {
  if (value === undefined) return undefined;
  return value > Number.MAX_SAFE_INTEGER ? -1 : Math.ceil(value);
}
