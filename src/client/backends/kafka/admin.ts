/** Creates, describes and deletes topics, and looks up their offsets. */

import type { OperationContext } from "../../context/operation-context.ts";
import { unavailable } from "../../drivers/errors.ts";
import { mismatch } from "../../work/errors.ts";
import { BROKER_TIMEOUT_MS, type Cluster, noLeader } from "./cluster.ts";
import { isKafkaError } from "./errors.ts";
import { READ_COMMITTED } from "./requests.ts";

export interface TopicSpec {
  /**
   * The topic's name in Kafka. `locateTopic` and `ensureTopic` replace it with `fallbackName` if the topic is stored
   * under that name.
   */
  name: string;
  /** An alternative name for collisions: Kafka refuses to create `a_b` if `a.b` exists. */
  readonly fallbackName?: string;
  /** If undefined, an existing topic may have any number of partitions. */
  readonly partitions: number | undefined;
  readonly replicationFactor: number | undefined;
  /** The topic configuration. It applies only when the topic is created. */
  readonly config: Readonly<Record<string, string | number>>;
}

export const DEFAULT_PARTITIONS = 8;
/** Timestamps with a special meaning in `listOffsets`. */
export const EARLIEST = -2;
export const LATEST = -1;
const SAFE_REPLICAS = 3;
const DEFAULT_MAX_MESSAGE_BYTES = 1_048_588;

/** Returns the topic's number of partitions, or 0 if it does not exist. */
export async function countPartitions(cluster: Cluster, topic: string): Promise<number> {
  try {
    return (await cluster.leaders(topic, 0)).length;
  } catch (error) {
    if (isKafkaError(error, "UNKNOWN_TOPIC_OR_PARTITION")) return 0;
    throw error;
  }
}

/** Like `countPartitions`, but also tries `spec.fallbackName`. If the topic has that name, sets `spec.name` to it. */
export async function locateTopic(cluster: Cluster, spec: TopicSpec): Promise<number> {
  const count = await countPartitions(cluster, spec.name);
  if (count > 0 || spec.fallbackName === undefined) return count;
  const found = await countPartitions(cluster, spec.fallbackName).catch((error: unknown) => {
    if (isKafkaError(error, "TOPIC_AUTHORIZATION_FAILED")) return 0;
    throw error;
  });
  if (found > 0) spec.name = spec.fallbackName;
  return found;
}

/**
 * Creates the topic if needed, and returns its number of partitions.
 * @throws QuorateError `MISMATCH` if `spec.partitions` is set and differs
 */
export async function ensureTopic(cluster: Cluster, spec: TopicSpec): Promise<number> {
  if ((await locateTopic(cluster, spec)) === 0) await createTopic(cluster, spec);
  const { length } = await cluster.leaders(spec.name);
  if (length === (spec.partitions ?? length)) return length;
  throw mismatch(
    `the topic ${spec.name} has ${length} partitions, not ${spec.partitions}: omit partitions, or give ${length}`,
  );
}

async function createTopic(cluster: Cluster, spec: TopicSpec): Promise<void> {
  const { controller } = await cluster.describe();
  // Try three replicas first instead of counting brokers: metadata omits stopped brokers, so a topic created during an
  // outage would get too few replicas.
  for (let replicas = spec.replicationFactor ?? SAFE_REPLICAS; ; replicas--) {
    const config = {
      "min.insync.replicas": Math.min(2, replicas),
      "unclean.leader.election.enable": false,
      ...spec.config,
    };
    const topic = {
      name: spec.name,
      numPartitions: spec.partitions ?? DEFAULT_PARTITIONS,
      replicationFactor: replicas,
      assignments: [],
      configs: Object.entries(config).map(([name, value]) => ({ name, value: String(value) })),
    };
    const { api } = cluster.peer.createTopicsV5;
    const [result] = (await cluster.control.send(controller, api, [topic], BROKER_TIMEOUT_MS, false)).topics;
    if (result === undefined || result.errorCode === 0) return;
    const error = cluster.errorOf(result.errorCode, `create the topic ${spec.name}`, result.errorMessage);
    if (isKafkaError(error, "TOPIC_ALREADY_EXISTS")) return;
    if (isKafkaError(error, "INVALID_TOPIC_EXCEPTION") && spec.fallbackName && spec.fallbackName !== topic.name) {
      spec.name = spec.fallbackName;
      return await createTopic(cluster, spec);
    }
    const mayReduce = spec.replicationFactor === undefined && replicas > 1;
    if (!mayReduce || !isKafkaError(error, "INVALID_REPLICATION_FACTOR")) throw error;
  }
}

export async function deleteTopic(cluster: Cluster, name: string): Promise<void> {
  if ((await countPartitions(cluster, name)) === 0) return;
  const { controller } = await cluster.describe();
  const { responses } = await cluster.control.send(
    controller,
    cluster.peer.deleteTopicsV3.api,
    [{ name }],
    BROKER_TIMEOUT_MS,
  );
  for (const { errorCode } of responses) cluster.check(errorCode, `delete the topic ${name}`);
  if ((await countPartitions(cluster, name)) > 0) throw unavailable(`the topic ${name} is still being deleted`);
}

/**
 * Returns the ID that distinguishes a topic from a deleted one of the same name, or null if the topic does not exist.
 */
export async function topicId(cluster: Cluster, name: string): Promise<string | null> {
  const [topic] = (await cluster.any(cluster.peer.metadataV10.api, [name], false)).topics;
  if (!topic?.errorCode) return topic?.topicId ?? null;
  const error = cluster.errorOf(topic.errorCode, `describe the topic ${name}`);
  if (isKafkaError(error, "UNKNOWN_TOPIC_OR_PARTITION")) return null;
  throw error;
}

/** Returns the topic's batch size limit, or Kafka's default if this user may not read the configuration. */
export async function maxBatchBytes(cluster: Cluster, topic: string): Promise<number> {
  const { describeConfigsV2, ConfigResourceTypes } = cluster.peer;
  const resource = {
    resourceType: ConfigResourceTypes.TOPIC,
    resourceName: topic,
    configurationKeys: ["max.message.bytes"],
  };
  const [result] = (await cluster.any(describeConfigsV2.api, [resource], false)).results;
  if (result?.errorCode) {
    const error = cluster.errorOf(result.errorCode, `read the configuration of the topic ${topic}`);
    if (error.code !== "PERMISSION_DENIED") throw error;
  }
  return Number(result?.configs[0]?.value ?? DEFAULT_MAX_MESSAGE_BYTES);
}

/**
 * Returns the first offset at or after `timestamp` (-1 if none), indexed by partition. `only` selects the partitions.
 */
export function listOffsets(
  cluster: Cluster,
  name: string,
  timestamp: number,
  ctx: OperationContext,
  only?: readonly number[],
): Promise<readonly number[]> {
  return cluster.retry(ctx, async () => {
    const leaders = await cluster.leaders(name);
    const offsets: number[] = [];
    const byLeader = Map.groupBy(only ?? leaders.keys(), (partition) => leaders[partition]);
    const requests = [...byLeader].map(async ([leader, indexes]) => {
      if (leader === undefined) throw noLeader(name);
      const partitions = indexes.map((partitionIndex) => ({
        partitionIndex,
        currentLeaderEpoch: -1,
        timestamp: BigInt(timestamp),
      }));
      const { api } = cluster.peer.listOffsetsV5;
      const { topics } = await cluster.control.send(leader, api, -1, READ_COMMITTED, [{ name, partitions }]);
      for (const { errorCode, partitionIndex, offset } of topics[0]?.partitions ?? []) {
        cluster.check(errorCode, `read the offsets of the topic ${name}`);
        offsets[partitionIndex] = Number(offset);
      }
    });
    await Promise.all(requests);
    return offsets;
  });
}
