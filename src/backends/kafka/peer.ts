/**
 * Loads `@platformatic/kafka`, which supplies connections, SASL, compression and request encoding.
 *
 * Its `Producer` retries a request at the leader of the request's first partition, which fails when a dead broker's
 * partitions move to different brokers. Its `Consumer` is a single stream, whereas retries need backpressure per
 * partition. This backend therefore uses neither.
 */
import type * as Kafka from "@platformatic/kafka";
import type * as Codecs from "@platformatic/kafka/apis";
import { loadPeer } from "../../shared/node/peer-dependency.ts";
import { failedPrecondition } from "./errors.ts";

export type Peer = Omit<typeof Kafka, keyof typeof Codecs> & typeof Codecs;

const PACKAGE = "@platformatic/kafka";
const REQUIRED: readonly (keyof Peer)[] = [
  "apiVersionsV0",
  "createTopicsV5",
  "decodeConsumerProtocolAssignment",
  "describeConfigsV2",
  "deleteTopicsV3",
  "fetchV11",
  "fetchV13",
  "findCoordinatorV3",
  "findErrorBy",
  "heartbeatV3",
  "initProducerIdV4",
  "joinGroupV5",
  "leaveGroupV3",
  "listOffsetsV5",
  "metadataV10",
  "offsetCommitV7",
  "offsetFetchV5",
  "produceV7",
  "syncGroupV3",
];

export async function loadKafka(): Promise<Peer> {
  const main = await loadPeer<typeof Kafka>(PACKAGE);
  // Versions without this entry point have the codecs in the main one. In the others, using them there is deprecated.
  const codecs = await loadPeer<typeof Codecs>(`${PACKAGE}/apis`).catch(() => undefined);
  const peer = { ...main, ...codecs };
  checkPeer(peer);
  return peer;
}

/**
 * Checks that the installed version is supported. Inspects the exports, because the package does not export its version
 * number.
 */
export function checkPeer(peer: object): void {
  const absent = REQUIRED.find((name) => !(name in peer));
  if (absent === undefined) return;
  throw failedPrecondition(`the installed ${PACKAGE} is too old (it lacks ${absent}): run npm install ${PACKAGE}@2`);
}
