/**
 * Finds a topic, and decides whether a missing one is created. A client never creates a topic that it has seen before,
 * unless it created that topic itself: an operator's topic would return with other settings.
 */

import { unavailable } from "../../client/drivers/errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { mismatch } from "../../work/checks/errors.ts";
import {
  DEFAULT_MAX_MESSAGE_BYTES,
  describeTopic,
  isSameTopic,
  maxBatchBytes,
  readConfig,
  type TopicInfo,
} from "./admin.ts";
import type { Cluster } from "./cluster.ts";
import { createTopic } from "./create-topic.ts";
import { isKafkaError, notFound } from "./errors.ts";
import { shareOf, type TopicSpec } from "./topic-spec.ts";

/** A broker learns of a new topic shortly after its creation has been confirmed. */
const PROPAGATION_MS = 2_000;
const PROPAGATION_POLL_MS = 100;

/** The topic ID that each specification was last compared with. */
const compared = new WeakMap<TopicSpec, string>();

/** Like `describeTopic`, but also tries `spec.fallbackName`. If the topic has that name, sets `spec.name` to it. */
export async function locateTopic(cluster: Cluster, spec: TopicSpec): Promise<TopicInfo | null> {
  let topic = await describeTopic(cluster, spec.name);
  if (topic === null && spec.fallbackName !== undefined) {
    topic = await describeTopic(cluster, spec.fallbackName).catch((error: unknown) => {
      if (isKafkaError(error, "TOPIC_AUTHORIZATION_FAILED")) return null;
      throw error;
    });
  }
  if (topic === null) return null;
  spec.name = topic.name;
  // The cached leaders may be those of fewer partitions, or of a deleted topic.
  cluster.forget(topic.name);
  const known = cluster.origins.get(topic.name);
  const created = known !== undefined && isSameTopic(topic, known.id ?? topic.id) ? known.created : null;
  cluster.origins.set(topic.name, { id: topic.id, created });
  return topic;
}

/**
 * Returns the topic, after creating it if that is needed and allowed.
 * @throws QuorateError `NOT_FOUND`; `MISMATCH` if `spec.partitions` is set and differs on first use
 */
export async function ensureTopic(cluster: Cluster, spec: TopicSpec): Promise<TopicInfo> {
  const topic = (await locateTopic(cluster, spec)) ?? (await provide(cluster, spec));
  if (topic.partitions !== (spec.partitions ?? topic.partitions)) {
    const difference = `the topic ${topic.name} has ${topic.partitions} partitions, not ${spec.partitions}`;
    if (spec.source !== undefined) throw mismatch(`${difference}: create it again with one partition`);
    const message = `${difference}: omit partitions, or give ${topic.partitions}`;
    if (!compared.has(spec)) throw mismatch(message);
    // An operator changed the topic of running work, which adapts to any number of partitions.
    logOf(cluster.progress.clock).warnOnce(message, "QUORATE_KAFKA_TOPIC_SETTINGS");
  }
  if (compared.get(spec) !== topic.id) await warnOfDifferences(cluster, spec, topic);
  compared.set(spec, topic.id);
  return topic;
}

/** The error for a missing topic that must not be created. */
export function missingTopic({ name, create, source, config }: TopicSpec): Error {
  if (create) {
    return notFound(`the topic ${name} was deleted, and this client did not create it: create it again, or reconnect`);
  }
  const settings = source === undefined ? "" : ` with one partition and cleanup.policy=${config["cleanup.policy"]}`;
  return notFound(`the topic ${name} does not exist, and the option create is false: create it${settings}`);
}

async function provide(cluster: Cluster, spec: TopicSpec): Promise<TopicInfo> {
  const known = cluster.origins.get(spec.name) ?? cluster.origins.get(spec.fallbackName ?? spec.name);
  // Dead-letter and replay topics belong to Quorate, whichever client created them.
  const settings = known === undefined || spec.source !== undefined ? spec : known.created;
  const mayCreate = spec.create && settings !== null;
  if (mayCreate) {
    const created = { ...settings };
    const source = spec.source && (await locateTopic(cluster, spec.source));
    const sourceBytes = spec.source && (source ? await maxBatchBytes(cluster, source.name) : DEFAULT_MAX_MESSAGE_BYTES);
    if (await createTopic(cluster, created, sourceBytes)) cluster.origins.set(created.name, { id: null, created });
  }
  for (const deadline = nodeClock.now() + PROPAGATION_MS; ; await cluster.lifetimeCtx.sleep(PROPAGATION_POLL_MS)) {
    const isLast = nodeClock.now() > deadline;
    const topic = await locateTopic(cluster, spec);
    if (topic !== null) return topic;
    if (isLast) throw mayCreate ? unavailable(`the topic ${spec.name} is still being created`) : missingTopic(spec);
  }
}

/** Warns if an existing topic lacks the replication or retention that the application asked for. */
async function warnOfDifferences(cluster: Cluster, spec: TopicSpec, topic: TopicInfo): Promise<void> {
  const { replicationFactor = topic.replicas, retainMs, retainBytes } = spec;
  const differences: string[] = [];
  if (replicationFactor !== topic.replicas) differences.push(`${topic.replicas} replicas, not ${replicationFactor}`);
  if (retainMs !== undefined || retainBytes !== undefined) {
    const config = await readConfig(cluster, topic.name, ["cleanup.policy", "retention.ms", "retention.bytes"]);
    const wanted = {
      "retention.ms": retainMs,
      "retention.bytes": retainBytes && shareOf(retainBytes, topic.partitions),
    };
    // Retention does not apply to a topic that is only compacted.
    const isCompacted = config.get("cleanup.policy") === "compact";
    for (const [name, value] of Object.entries(wanted)) {
      const actual = isCompacted ? -1 : Number(config.get(name) ?? value);
      if (value === undefined || value === actual) continue;
      differences.push(`${isCompacted ? "cleanup.policy=compact" : `${name}=${actual}`}, not ${name}=${value}`);
    }
  }
  if (differences.length === 0) return;
  logOf(cluster.progress.clock).warnOnce(
    `the topic ${topic.name} has ${differences.join("; ")}: an existing topic keeps its settings, so change them in Kafka or change the options`,
    "QUORATE_KAFKA_TOPIC_SETTINGS",
  );
}
