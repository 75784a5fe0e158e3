/** Reads records outside a consumer group. */
import type { OperationContext } from "../../client/context/operation-context.ts";
import { type Cluster, noLeader } from "./cluster.ts";
import { PartitionReader } from "./partition-reader.ts";
import type { StoredRecord } from "./records.ts";
import { type Fetched, type FetchRequest, fetchRecords } from "./requests.ts";

const SCAN_BYTES = 256 * 1024;

/** Fetches once. The response contains a whole batch even if that exceeds `maxBytes`. */
export async function fetchPartition(
  cluster: Cluster,
  topic: string,
  from: FetchRequest["partitions"][number],
  maxBytes: number,
): Promise<Fetched> {
  const leader = (await cluster.leaders(topic))[from.partition];
  if (leader === undefined) throw noLeader(topic);
  const request = { topic, partitions: [from], partitionMaxBytes: maxBytes, maxWaitMs: 100 };
  const [fetched] = await fetchRecords(cluster, cluster.control, leader, request);
  if (fetched === undefined) throw noLeader(topic);
  cluster.check(fetched.errorCode, `read the topic ${topic}`);
  return fetched;
}

/** Yields the records of a topic's first partition from `start` up to `end`. */
export async function* scan(
  cluster: Cluster,
  topic: string,
  start: number,
  end: number,
  ctx: OperationContext,
): AsyncGenerator<StoredRecord, void, undefined> {
  const reader = new PartitionReader(cluster.peer, topic, 0, start);
  while (reader.position < end) {
    const record = reader.read();
    if (record !== undefined) yield record;
    else reader.add(await cluster.retry(ctx, () => fetchPartition(cluster, topic, reader, SCAN_BYTES)));
  }
}
