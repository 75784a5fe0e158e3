import { DecodeError } from "../../../../src/server/consensus/bytes.ts";
import * as paxos from "../../../../src/server/consensus/paxos/hard-state.ts";
import * as raft from "../../../../src/server/consensus/raft/hard-state.ts";
import * as zab from "../../../../src/server/consensus/zab/hard-state.ts";
import { crc32 } from "../../../../src/server/peers/checksum.ts";
import { BatchEncoder, commitRecordBytes, nextChain } from "../../../../src/server/persistence/batch.ts";
import { mix } from "../../../../src/server/persistence/checksum.ts";
import { decodeIdentity, encodeIdentity } from "../../../../src/server/persistence/identity.ts";
import {
  type LogRecord,
  RecordType,
  recordBytes,
  recordHeaderBytes,
  seedAtOffset,
} from "../../../../src/server/persistence/record.ts";
import { recoverLog } from "../../../../src/server/persistence/recover.ts";
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
  segmentHeaderBytes,
  segmentName,
  segmentSeed,
} from "../../../../src/server/persistence/segment.ts";
import { decodeSlot, encodeSlot } from "../../../../src/server/persistence/tail.ts";
import { concat, damage, hasCode, type Parser, type Target } from "../target.ts";
import { memoryDisk } from "./memory-disk.ts";
import { MEMBERSHIP } from "./samples.ts";

const identity = { clusterId: 9n, memberId: 1n, engine: "raft" };
const MAGIC = Buffer.from("QUORLOG1");

function record(type: RecordType, index: number, kind = 0, ...data: number[]): LogRecord {
  return { type, kind, group: 0, index, epoch: index === 0 ? 0 : 1, data: Uint8Array.from(data) };
}

/** Encodes consecutive segments, each a list of batches. */
function encodeLog(...segments: LogRecord[][][]): Buffer {
  const encoder = new BatchEncoder();
  let [batch, chain, previousEnd] = [1, 0, 0];
  const files = segments.map((batches, previousSequence) => {
    const header = {
      ...identity,
      sequence: previousSequence + 1,
      previousSequence,
      previousEnd,
      firstBatch: batch,
      previousChain: chain,
      nonce: 0,
    };
    let file = encodeSegmentHeader(header);
    for (const records of batches) {
      encoder.begin(segmentSeed(header), file.length, batch++);
      for (const one of records) encoder.add(one);
      const encoded = encoder.finish(chain);
      chain = encoded.chain;
      file = concat(file, ...encoded.pieces);
    }
    previousEnd = file.length;
    return file;
  });
  return concat(...files);
}

/** Repairs a segment's checksums and commit records. Returns the chain value after its last batch. */
function repair(file: Buffer, previousChain: number): number {
  let chain = previousChain;
  if (file.length < segmentHeaderBytes) return chain;
  const sum = (from: number, length: number, seed: number): number =>
    crc32(new Uint8Array(file.buffer, file.byteOffset + from, Math.min(length, file.length - from)), seed);
  file.writeUInt32LE(chain, 64);
  file.writeUInt32LE(sum(12, segmentHeaderBytes - 12, 0), 8);
  const header = decodeSegmentHeader(file);
  if (header === null) return chain;
  const fileSeed = segmentSeed(header);
  let [number, start, digest, records] = [header.firstBatch, segmentHeaderBytes, 0, 0];
  for (let at = start; at + recordHeaderBytes <= file.length && file[at + 12] !== 0;) {
    const dataAt = at + recordHeaderBytes;
    const length = file.readUInt32LE(at + 8);
    const isCommit = file[at + 12] === RecordType.commit && at + commitRecordBytes <= file.length;
    if (isCommit)
      for (const [n, value] of [digest, chain, records, at - start].entries())
        file.writeUInt32LE(value, dataAt + 4 * n);
    const seed = seedAtOffset(fileSeed, at);
    const dataSum = sum(dataAt, length, seed);
    file.writeUInt32LE(dataSum, at + 4);
    const headerSum = sum(at + 4, recordHeaderBytes - 4, seed);
    file.writeUInt32LE(headerSum, at);
    at += recordBytes(length);
    if (isCommit) [chain, start, digest, records] = [nextChain(chain, digest, number++), at, 0, 0];
    else [digest, records] = [mix(mix(digest, headerSum), dataSum), records + 1];
  }
  return chain;
}

/**
 * Fuzzes log recovery. The input starts with one byte each for the `damage()` position, the snapshot index, the batch
 * number recorded in the tail file, and whether peers exist. Up to three segment files follow.
 */
const recovery: Parser = {
  name: "recovery",
  seeds() {
    const { entry, state, truncate, snapshot, checkpoint, trust } = RecordType;
    return [
      concat([0, 0, 1, 0], encodeLog([[record(entry, 1, 0, 5), record(entry, 2), record(truncate, 2)]])),
      concat([0, 0, 0, 0], encodeLog([[record(state, 0, 0, 5)], [record(trust, 0)]])),
      concat([0, 4, 0, 1], encodeLog([[record(snapshot, 4, 1), record(entry, 5)]])),
      concat([0, 1, 2, 1], encodeLog([[record(entry, 1)]], [[record(checkpoint, 1, 1)]])),
    ];
  },
  async parse(input) {
    const [position, index = 0, batch = 0, hasPeers = 0] = input;
    const bytes = input.subarray(4);
    const files = new Map<string, Buffer>();
    let chain = 0;
    for (let at = 0; at >= 0 && files.size < 3;) {
      const next = bytes.indexOf(MAGIC, at + 1);
      const file = bytes.subarray(at, next < 0 ? undefined : next);
      chain = repair(file, chain);
      files.set(segmentName(files.size + 1), file);
      at = next;
    }
    damage(bytes, position);
    const log = await recoverLog({
      disk: memoryDisk(files),
      directory: "log",
      identity,
      tail: { version: 2, identity, hint: { segment: 1, batch, chain } },
      snapshots: new Map(index === 0 ? [] : [[0, { index, epoch: 1, membership: MEMBERSHIP }]]),
      repairable: hasPeers !== 0,
    });
    return log.groups.size > 0 && !log.emptyGroup.untrusted;
  },
  declares: hasCode("DATA_CORRUPT"),
};

const tail: Parser = {
  name: "tail file",
  seeds: () => [encodeSlot({ version: 2, identity, hint: { segment: 1, batch: 1, chain: 1 } })],
  parse(input) {
    if (input.length >= 4) input.writeUInt32LE(crc32(input.subarray(4), 0));
    return decodeSlot(input, 0);
  },
};

function hardState(name: string, parse: Parser["parse"], seed: Uint8Array): Parser {
  return { name, seeds: () => [seed], parse, declares: (error) => error instanceof DecodeError };
}

export const target: Target = {
  sources: [
    "src/server/persistence/{batch,group-log,identity,record,recover,recovery,replay,salvage,scan,segment,tail}.ts",
    "src/server/consensus/*/hard-state.ts",
  ],
  maxInputBytes: 416,
  parsers: [
    recovery,
    tail,
    { name: "identity file", seeds: () => [encodeIdentity(identity)], parse: decodeIdentity },
    hardState("Raft state", raft.decodeHardState, raft.encodeHardState(raft.emptyHardState)),
    hardState("Zab state", zab.decodeHardState, zab.encodeHardState(zab.emptyHardState)),
    hardState(
      "Paxos state",
      paxos.decodeHardState,
      paxos.encodeHardState({
        ...paxos.emptyHardState,
        round: 2,
        runs: [1, 2].map((n) => ({ startSlot: n, round: n })),
      }),
    ),
  ],
};
