/** Sends Produce and Fetch requests that carry record batches as raw bytes. */
import type { API, Reader, Writer } from "@platformatic/kafka";
import type { fetchV11, produceV7 } from "@platformatic/kafka/apis";
import { BROKER_TIMEOUT_MS, type Cluster } from "./cluster.ts";
import type { Broker, Connections } from "./connections.ts";
import { failedPrecondition } from "./errors.ts";
import type { Peer } from "./peer.ts";
import type { KafkaCompression } from "./types.ts";
import type { Versions } from "./versions.ts";

export const READ_COMMITTED = 1;
export const NO_TOPIC_ID = "00000000-0000-0000-0000-000000000000";
const FETCH_BY_ID_VERSION = 13;
const ALL_ACKS = -1;
const FIRST_ZSTD_VERSION = 7;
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
  /** Makes Kafka 3.1 and later refuse the request if the topic has been replaced by another of the same name. */
  readonly topicId?: string;
  readonly partitions: readonly { readonly partition: number; readonly fetchOffset: number }[];
  readonly partitionMaxBytes: number;
  readonly maxWaitMs: number;
}

/**
 * Returns the Produce API of a connection.
 * @throws QuorateError `FAILED_PRECONDITION` if the broker cannot accept the batches
 */
export function produceApi(peer: Peer, versions: Versions, compression: KafkaCompression): typeof produceV7.api {
  const api = versions.choose(peer.produceV7.api);
  if (compression !== "zstd" || api.version >= FIRST_ZSTD_VERSION) return api;
  throw failedPrecondition(
    'this broker does not support zstd, which needs Kafka 2.1 or later: use compression: "gzip"',
  );
}

/** @param onOverdue called if the request is repeated, after which the broker may have stored the batches in any case */
export async function produce(
  { peer, producing }: Cluster,
  broker: Broker,
  topic: string,
  batches: readonly { readonly partition: number; readonly bytes: Buffer }[],
  onOverdue: () => void,
): Promise<readonly produceV7.ProduceResponsePartition[]> {
  const encode = (): Writer => {
    const request = peer.Writer.create().appendString(null, false); // No transactional ID.
    request.appendInt16(ALL_ACKS).appendInt32(BROKER_TIMEOUT_MS);
    request.appendInt32(1).appendString(topic, false).appendInt32(batches.length);
    for (const { partition, bytes } of batches) request.appendInt32(partition).appendBytes(bytes, false);
    return request;
  };
  const build = (versions: Versions): API<[], produceV7.ProduceResponse> => {
    const { key, version } = versions.choose(peer.produceV7.api);
    const { parseResponse } = Reflect.get(peer, `produceV${version}`) as typeof produceV7;
    return peer.createAPI(key, version, encode, parseResponse, false, false);
  };
  return (await producing.overlap(broker, build, [], onOverdue)).responses[0]?.partitionResponses ?? [];
}

export async function fetchRecords(
  cluster: Cluster,
  connections: Connections,
  broker: Broker,
  { topic, topicId = NO_TOPIC_ID, partitions, partitionMaxBytes, maxWaitMs }: FetchRequest,
): Promise<readonly Fetched[]> {
  const { peer } = cluster;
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
  const build = (versions: Versions): API<[], FetchResponse> => {
    const byId = topicId !== NO_TOPIC_ID && versions.offers(peer.fetchV13.api);
    const { key, version } = byId ? peer.fetchV13.api : versions.choose(peer.fetchV11.api);
    const topics = [byId ? { ...wanted, topicId } : wanted];
    const { createRequest } = Reflect.get(peer, `fetchV${version}`) as typeof fetchV11;
    const request = createRequest(maxWaitMs, 1, MAX_FETCH_BYTES, READ_COMMITTED, 0, -1, topics, [], "");
    return peer.createAPI(key, version, () => request, parseFetch, byId, byId);
  };
  const { errorCode, fetched } = await connections.sendAs(broker, build);
  cluster.check(errorCode, `read the topic ${topic}`);
  return fetched;
}

interface FetchResponse {
  readonly errorCode: number;
  readonly fetched: readonly Fetched[];
}

function parseFetch(_id: number, _key: number, version: number, reader: Reader): FetchResponse {
  const isCompact = version >= FETCH_BY_ID_VERSION;
  const array = <T>(item: () => T): T[] => reader.readNullableArray(item, isCompact, isCompact) ?? [];
  const readPartition = (): Fetched => {
    const partition = reader.readInt32();
    const errorCode = reader.readInt16();
    reader.skip(version >= 5 ? 24 : 16); // High watermark, last stable offset, log start offset.
    const aborted = array(() => ({ producerId: reader.readInt64(), firstOffset: reader.readInt64() }));
    if (version >= 11) reader.skip(4); // Preferred read replica.
    return { partition, errorCode, aborted, batches: reader.readNullableBytes(isCompact) ?? Buffer.alloc(0) };
  };
  reader.skip(4); // Throttle time.
  const errorCode = version >= 7 ? reader.readInt16() : 0;
  if (version >= 7) reader.skip(4); // Session ID.
  const topics = array(() => {
    if (isCompact) reader.readUUID();
    else reader.readString(false);
    return array(readPartition);
  });
  return { errorCode, fetched: topics.flat() };
}
