/** Sends Produce and Fetch requests that carry record batches as raw bytes. */
import type { fetchV11, produceV7, Reader } from "@platformatic/kafka";
import { BROKER_TIMEOUT_MS, type Cluster } from "./cluster.ts";
import type { Broker, Connections } from "./connections.ts";

export const READ_COMMITTED = 1;
const ALL_ACKS = -1;
const MAX_FETCH_BYTES = 4 * 2 ** 20;

export interface Fetched {
  readonly partition: number;
  readonly errorCode: number;
  readonly aborted: readonly { readonly producerId: bigint; readonly firstOffset: bigint }[];
  /** The last batch may be truncated. */
  readonly batches: Buffer;
}

export interface FetchRequest {
  readonly topic: string;
  readonly partitions: readonly { readonly partition: number; readonly fetchOffset: number }[];
  readonly partitionMaxBytes: number;
  readonly maxWaitMs: number;
}

export async function produce(
  { peer, producing }: Cluster,
  broker: Broker,
  topic: string,
  batches: readonly { readonly partition: number; readonly bytes: Buffer }[],
): Promise<readonly produceV7.ProduceResponsePartition[]> {
  const request = peer.Writer.create().appendString(null, false); // No transactional ID.
  request.appendInt16(ALL_ACKS).appendInt32(BROKER_TIMEOUT_MS);
  request.appendInt32(1).appendString(topic, false).appendInt32(batches.length);
  for (const { partition, bytes } of batches) request.appendInt32(partition).appendBytes(bytes, false);
  const { api, parseResponse } = peer.produceV7;
  const raw = peer.createAPI<[], produceV7.ProduceResponse>(
    api.key,
    api.version,
    () => request,
    parseResponse,
    false,
    false,
  );
  return (await producing.send(broker, raw)).responses[0]?.partitionResponses ?? [];
}

export async function fetchRecords(
  cluster: Cluster,
  connections: Connections,
  broker: Broker,
  { topic, partitions, partitionMaxBytes, maxWaitMs }: FetchRequest,
): Promise<readonly Fetched[]> {
  const { api, createRequest } = cluster.peer.fetchV11;
  const wanted: fetchV11.FetchRequestTopic = {
    topicId: topic,
    partitions: partitions.map(({ partition, fetchOffset }) => ({
      partition,
      fetchOffset: BigInt(fetchOffset),
      partitionMaxBytes,
      currentLeaderEpoch: -1,
      lastFetchedEpoch: -1,
    })),
  };
  const request = createRequest(maxWaitMs, 1, MAX_FETCH_BYTES, READ_COMMITTED, 0, -1, [wanted], [], "");
  const raw = cluster.peer.createAPI<[], FetchResponse>(api.key, api.version, () => request, parseFetch, false, false);
  const { errorCode, fetched } = await connections.send(broker, raw);
  cluster.check(errorCode, `read the topic ${topic}`);
  return fetched;
}

interface FetchResponse {
  readonly errorCode: number;
  readonly fetched: readonly Fetched[];
}

function parseFetch(_id: number, _key: number, _version: number, reader: Reader): FetchResponse {
  const array = <T>(item: () => T): T[] => reader.readNullableArray(item, false, false) ?? [];
  const readPartition = (): Fetched => {
    const partition = reader.readInt32();
    const errorCode = reader.readInt16();
    reader.skip(24); // High watermark, last stable offset, log start offset.
    const aborted = array(() => ({ producerId: reader.readInt64(), firstOffset: reader.readInt64() }));
    reader.skip(4); // Preferred read replica.
    return { partition, errorCode, aborted, batches: reader.readBytes(false) };
  };
  reader.skip(4); // Throttle time.
  const errorCode = reader.readInt16();
  reader.skip(4); // Session ID.
  const topics = array(() => {
    reader.readString(false);
    return array(readPartition);
  });
  return { errorCode, fetched: topics.flat() };
}
