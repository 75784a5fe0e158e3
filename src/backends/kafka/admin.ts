/** Describes and deletes topics, and looks up their offsets. */

import { hasCode } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { BROKER_TIMEOUT_MS, type Cluster, noLeader } from "./cluster.ts";
import { isKafkaError } from "./errors.ts";
import { NO_TOPIC_ID, READ_COMMITTED } from "./requests.ts";

export interface TopicInfo {
  readonly name: string;
  /** Distinguishes a topic from a deleted one of the same name. `NO_TOPIC_ID` before Kafka 2.8. */
  readonly id: string;
  readonly clusterId: string;
  readonly partitions: number;
  readonly replicas: number;
}

/** Timestamps with a special meaning in `listOffsets`. */
export const EARLIEST = -2;
export const LATEST = -1;
export const DEFAULT_MAX_MESSAGE_BYTES = 1_048_588;

/** Whether `topic` exists and may be the one with this ID. A topic gets an ID when its brokers are upgraded. */
export function isSameTopic(topic: TopicInfo | null, id: string): boolean {
  return topic !== null && (topic.id === id || topic.id === NO_TOPIC_ID || id === NO_TOPIC_ID);
}

/** Returns null if the topic does not exist. Never makes the broker create it. */
export async function describeTopic(cluster: Cluster, name: string): Promise<TopicInfo | null> {
  const { topics, clusterId } = await cluster.any(cluster.peer.metadataV10.api, [name], false);
  const [topic] = topics;
  if (topic === undefined) return null;
  if (topic.errorCode !== 0) {
    const error = cluster.errorOf(topic.errorCode, `describe the topic ${name}`);
    if (isKafkaError(error, "UNKNOWN_TOPIC_OR_PARTITION")) return null;
    throw error;
  }
  const { topicId: id, partitions } = topic;
  const replicas = partitions[0]?.replicaNodes.length ?? 0;
  return { name, id, clusterId: clusterId ?? "", partitions: partitions.length, replicas };
}

export async function deleteTopic(cluster: Cluster, name: string): Promise<void> {
  if ((await describeTopic(cluster, name)) === null) return;
  const { controller } = await cluster.describe();
  const { responses } = await cluster.control.send(
    controller,
    cluster.peer.deleteTopicsV3.api,
    [{ name }],
    BROKER_TIMEOUT_MS,
  );
  for (const { errorCode } of responses) cluster.check(errorCode, `delete the topic ${name}`);
  if ((await describeTopic(cluster, name)) !== null) throw unavailable(`the topic ${name} is still being deleted`);
}

/** Returns the named settings of a topic, or none if the broker does not disclose them. */
export async function readConfig(
  cluster: Cluster,
  topic: string,
  names: string[],
): Promise<Map<string, string | null | undefined>> {
  const { describeConfigsV2, ConfigResourceTypes } = cluster.peer;
  const resource = { resourceType: ConfigResourceTypes.TOPIC, resourceName: topic, configurationKeys: names };
  try {
    const [result] = (await cluster.any(describeConfigsV2.api, [resource], false)).results;
    cluster.check(result?.errorCode ?? 0, `read the configuration of the topic ${topic}`);
    return new Map(result?.configs.map(({ name, value }) => [name, value]));
  } catch (error) {
    // Hosted services may deny the request, or not implement it.
    if (hasCode(error, "PERMISSION_DENIED", "FAILED_PRECONDITION")) return new Map();
    throw error;
  }
}

/** Returns the topic's batch size limit, or Kafka's default if this user may not read the configuration. */
export async function maxBatchBytes(cluster: Cluster, topic: string): Promise<number> {
  const config = await readConfig(cluster, topic, ["max.message.bytes"]);
  return Number(config.get("max.message.bytes") ?? DEFAULT_MAX_MESSAGE_BYTES);
}

/**
 * Returns the first offset at or after `timestamp` (-1 if none), indexed by partition. `only` selects the partitions.
 */
export async function listOffsets(
  cluster: Cluster,
  name: string,
  timestamp: number,
  only?: readonly number[],
): Promise<readonly number[]> {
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
}
