/** Creates a topic, within what the cluster's topic policy allows. */
import type { QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { BROKER_TIMEOUT_MS, type Cluster } from "./cluster.ts";
import { failedPrecondition, isKafkaError } from "./errors.ts";
import { DEFAULT_PARTITIONS, type TopicSpec } from "./topic-spec.ts";

const SAFE_REPLICAS = 3;
/** The size limit of Confluent Cloud's shared clusters and of MSK Serverless. */
const HOSTED_MAX_BYTES = 8 * 2 ** 20;
/**
 * The size limit for a dead letter. Dead letters are not compressed, so they can be much larger than the original
 * topic's limit.
 */
const MAX_LETTER_BYTES = 64 * 2 ** 20;
/** Enough for the header that a dead letter adds to a message with an ordinary key. */
const LETTER_MARGIN_BYTES = 64 * 1024;
const SIZE = "max.message.bytes";

type Value = string | number | undefined;
type Config = Readonly<Record<string, Value>>;
/** The acceptable values of some settings, best first. Undefined leaves a setting to the broker. */
type Choices = readonly (readonly [name: string, values: readonly Value[]])[];

/**
 * Returns false if another client created the topic first. Sets `spec.name` to its fallback if the name collides.
 * @param sourceBytes for a dead-letter or replay topic, the size limit of the topic that its messages come from
 */
export async function createTopic(cluster: Cluster, spec: TopicSpec, sourceBytes?: number): Promise<boolean> {
  // Try three replicas first instead of counting brokers: metadata omits stopped brokers, so a topic created during an
  // outage would get too few replicas.
  for (let replicas = spec.replicationFactor ?? SAFE_REPLICAS; ; replicas--) {
    try {
      await createWithinPolicy(cluster, spec, replicas, choicesFor(spec, replicas, sourceBytes));
      return true;
    } catch (error) {
      if (isKafkaError(error, "TOPIC_ALREADY_EXISTS")) return false;
      if (isKafkaError(error, "INVALID_TOPIC_EXCEPTION") && spec.fallbackName && spec.fallbackName !== spec.name) {
        spec.name = spec.fallbackName;
        return await createTopic(cluster, spec, sourceBytes);
      }
      const mayReduce = spec.replicationFactor === undefined && replicas > 1;
      if (!mayReduce || !isKafkaError(error, "INVALID_REPLICATION_FACTOR")) throw error;
    }
  }
}

/** Lists the settings that the application did not ask for, starting with those that policies refuse most often. */
function choicesFor(spec: TopicSpec, replicas: number, sourceBytes: number | undefined): Choices {
  const sizes =
    sourceBytes === undefined
      ? []
      : [MAX_LETTER_BYTES, HOSTED_MAX_BYTES, sourceBytes + LETTER_MARGIN_BYTES, sourceBytes];
  const choices: Choices = [
    [SIZE, [...new Set(sizes.sort((a, b) => b - a)), undefined]],
    ["unclean.leader.election.enable", ["false", undefined]],
    ["retention.bytes", [-1, undefined]],
    ["retention.ms", [-1, undefined]],
    ["min.insync.replicas", [Math.min(2, replicas), undefined]],
  ];
  return choices.filter(([name]) => !(name in spec.config));
}

/**
 * A policy's refusal is free text, so this finds out by trial what it allows: it weakens one setting after the other
 * until the topic is valid, and then restores as much as possible.
 */
async function createWithinPolicy(
  cluster: Cluster,
  spec: TopicSpec,
  replicas: number,
  choices: Choices,
): Promise<void> {
  const { controller } = await cluster.describe();
  const submit = async (config: Config, validateOnly: boolean): Promise<QuorateError | null> => {
    const topic = {
      name: spec.name,
      numPartitions: spec.partitions ?? DEFAULT_PARTITIONS,
      replicationFactor: replicas,
      assignments: [],
      configs: Object.entries(config).flatMap(([name, value]) =>
        value === undefined ? [] : { name, value: String(value) },
      ),
    };
    const { api } = cluster.peer.createTopicsV5;
    const [result] = (await cluster.control.send(controller, api, [topic], BROKER_TIMEOUT_MS, validateOnly)).topics;
    if (result === undefined || result.errorCode === 0) return null;
    const error = cluster.errorOf(result.errorCode, `create the topic ${spec.name}`, result.errorMessage);
    if (isKafkaError(error, "POLICY_VIOLATION", "INVALID_CONFIG", "INVALID_REQUEST")) return error;
    throw error;
  };
  const best: Config = { ...Object.fromEntries(choices.map(([name, [value]]) => [name, value])), ...spec.config };
  const first = await submit(best, false);
  if (first === null) return;
  let config = best;
  let refusal: QuorateError | null = first;
  for (const [name, values] of choices) {
    for (const value of values.slice(1)) {
      if (refusal === null) break;
      config = { ...config, [name]: value };
      refusal = await submit(config, true);
    }
  }
  if (refusal !== null) throw refused(first, refusal);
  for (const [name, values] of choices) {
    for (const value of values.slice(0, values.indexOf(config[name]))) {
      if ((await submit({ ...config, [name]: value }, true)) !== null) continue;
      config = { ...config, [name]: value };
      break;
    }
  }
  refusal = await submit(config, false);
  if (refusal !== null) throw refused(first, refusal);
  const omitted = Object.keys(best).filter((name) => name !== SIZE && config[name] === undefined);
  if (omitted.length === 0) return;
  const settings = omitted.map((name) => `${name}=${best[name]}`).join(", ");
  logOf(cluster.progress.clock).warnOnce(
    `Kafka refused ${settings} for the topic ${spec.name}, so the broker's default applies: check that it keeps messages as you need`,
    "QUORATE_KAFKA_TOPIC_SETTINGS",
  );
}

function refused(first: QuorateError, last: QuorateError): QuorateError {
  const both = first.message === last.message ? "" : `; without optional settings: ${last.message}`;
  const remedy = "change the topic's options, or have an operator create it";
  return failedPrecondition(`${first.message}${both}; ${remedy}`, last.cause);
}
