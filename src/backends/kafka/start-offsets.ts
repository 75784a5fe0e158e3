/** Turns a position such as `"latest"` into offsets, and decides where partitions without a committed offset start. */
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { TopicFrom } from "../../work/api/topic-types.ts";
import { EARLIEST, LATEST, listOffsets, type TopicInfo } from "./admin.ts";
import type { Cluster } from "./cluster.ts";
import { type Committed, type Coordinator, indexes, NOT_A_MEMBER, type Position } from "./coordinator.ts";
import { isKafkaError, isRebalance } from "./errors.ts";
import { parseOffset } from "./layout.ts";
import { AT } from "./records.ts";
import { fetchPartition } from "./scan.ts";

export async function resolvePosition(cluster: Cluster, topic: TopicInfo, from: TopicFrom): Promise<Position[]> {
  const list = (timestamp: number): Promise<readonly number[]> => listOffsets(cluster, topic.name, timestamp);
  const each = (offsets: readonly number[]): Position[] =>
    offsets.map((offset, partition) => ({ topic, partition, offset }));
  if (from === "earliest") return each(await list(EARLIEST));
  const ends = await list(LATEST);
  if (from === "latest") return each(ends);
  if ("time" in from) {
    const found = await list(Math.ceil(Number(from.time)));
    return each(found.map((offset, partition) => (offset < 0 ? (ends[partition] ?? 0) : offset)));
  }
  const { partition, offset } = parseOffset(from.offset, "topic position");
  if (offset <= (ends[partition] ?? -1)) return [{ topic, partition, offset }];
  throw invalidArgument(
    `"${from.offset}" is not an offset of the topic ${topic.name}: use one from a message or from publish()`,
  );
}

/**
 * Returns where the partitions without a committed offset start. Those that it omits start at their oldest record.
 *
 * Quorate stores a start for every partition, so in its groups such a partition was added later, and all of it is new.
 * Other clients commit only the partitions from which they have read. If such a group began at the end, the rest start
 * after the newest record that it has processed: that skips their history, but not what arrived during the handover.
 */
export async function missingOffsets(
  cluster: Cluster,
  topic: TopicInfo,
  { offsets, isOurs }: Committed,
  from: TopicFrom,
): Promise<Position[]> {
  if (isOurs || indexes(topic.partitions).every((partition) => offsets.has(partition))) return [];
  if (offsets.size === 0) return await resolvePosition(cluster, topic, from);
  if (from === "latest") {
    const times = [...offsets].map(([partition, offset]) => timeBefore(cluster, topic.name, partition, offset));
    from = { time: Math.max(...(await Promise.all(times))) + 1 };
  } else if (from === "earliest" || "offset" in from) return [];
  return (await resolvePosition(cluster, topic, from)).filter(({ partition }) => !offsets.has(partition));
}

/**
 * Commits the result of `missingOffsets` from outside the group. If the group has members, only they can commit, so
 * this returns the positions instead.
 */
export async function storeStarts(
  cluster: Cluster,
  coordinator: Coordinator,
  topic: TopicInfo,
  from: TopicFrom,
): Promise<Position[]> {
  const starts = await missingOffsets(cluster, topic, await coordinator.committed(topic), from);
  try {
    await coordinator.commit(NOT_A_MEMBER, starts);
    return [];
  } catch (error) {
    if (isRebalance(error)) return starts;
    throw error;
  }
}

/** Returns the time of the batch that precedes `offset`, or -1 if Kafka no longer has it. */
async function timeBefore(cluster: Cluster, topic: string, partition: number, offset: number): Promise<number> {
  if (offset === 0) return -1;
  try {
    const { batches } = await fetchPartition(cluster, topic, { partition, fetchOffset: offset - 1 }, 1);
    const isBefore = batches.length >= AT.records && batches.readBigInt64BE(AT.baseOffset) < offset;
    return isBefore ? Number(batches.readBigInt64BE(AT.maxTimestamp)) : -1;
  } catch (error) {
    if (isKafkaError(error, "OFFSET_OUT_OF_RANGE")) return -1;
    throw error;
  }
}
