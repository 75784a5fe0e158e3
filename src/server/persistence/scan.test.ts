import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { BatchEncoder, decodeCommit, nextChain } from "./batch.ts";
import { type DecodedRecord, decodeRecord, type LogRecord, RecordType } from "./record.ts";
import { inspectRest, scanBatches } from "./scan.ts";
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
  segmentHeaderBytes,
  segmentName,
  segmentSeed,
  sequenceOf,
} from "./segment.ts";

const header = {
  sequence: 7,
  clusterId: 2n ** 64n - 1n,
  memberId: 2n ** 63n + 5n,
  previousSequence: 6,
  previousEnd: 2 ** 40,
  firstBatch: 65_530,
  previousChain: 0xdeadbeef,
  nonce: 0xffffffff,
};
const seed = segmentSeed(header);
const start = { segmentSeed: seed, offset: segmentHeaderBytes, batch: header.firstBatch, chain: header.previousChain };

/** Encodes a segment with these batches followed by zeros. Also returns the end offset of each batch. */
function segmentOf(batches: readonly (readonly LogRecord[])[], paddingBytes = 1000): { bytes: Buffer; ends: number[] } {
  const encoder = new BatchEncoder();
  const pieces: Buffer[] = [encodeSegmentHeader(header)];
  const ends: number[] = [];
  let offset = segmentHeaderBytes;
  let chain = header.previousChain;
  for (const [at, records] of batches.entries()) {
    encoder.begin(seed, offset, header.firstBatch + at);
    for (const record of records) encoder.add(record);
    const encoded = encoder.finish(chain);
    pieces.push(Buffer.concat(encoded.pieces));
    assert.equal(pieces.at(-1)?.length, encoded.bytes);
    offset += encoded.bytes;
    ends.push(offset);
    chain = encoded.chain;
  }
  return { bytes: Buffer.concat([...pieces, Buffer.alloc(paddingBytes)]), ends };
}

function scan(bytes: Buffer): { batches: string[][]; end: number; batch: number } {
  const batches: string[][] = [];
  const { end, batch } = scanBatches(
    bytes,
    bytes.length,
    start,
    (records) => void batches.push(records.map(formatRecord)),
  );
  return { batches, end, batch };
}

/** Formats a record compactly, to keep test failures readable. */
function formatRecord({ type, kind, group, index, epoch, data }: LogRecord | DecodedRecord): string {
  const content = data.length > 100 ? `${data.length} bytes, crc ${crc32(data)}` : Buffer.from(data).toString("hex");
  return `${type} ${kind} ${group} ${index} ${epoch} ${content}`;
}

function formatBatches(batches: readonly (readonly LogRecord[])[]): string[][] {
  return batches.map((records) => records.map(formatRecord));
}

const anyNumber = fc.oneof(fc.nat(), fc.constantFrom(0, 2 ** 32, 2 ** 53 - 1));
const anyRecord: fc.Arbitrary<LogRecord> = fc.record({
  type: fc.constantFrom(RecordType.entry, RecordType.state, RecordType.truncate, RecordType.checkpoint),
  kind: fc.nat(255),
  group: fc.constantFrom(0, 1, 2 ** 32 - 1),
  index: anyNumber,
  epoch: anyNumber,
  data: fc.oneof(
    { weight: 10, arbitrary: fc.uint8Array({ maxLength: 60 }).map((data) => Buffer.from(data)) },
    { weight: 1, arbitrary: fc.constantFrom(16_383, 16_384, 130_000, 300_001).map((size) => Buffer.alloc(size, size)) },
  ),
});
const anyBatches = fc.array(fc.array(anyRecord, { maxLength: 6 }), { maxLength: 6 });

test("a scan of a zero-padded segment returns exactly the encoded batches, and finds only zeros after them", async () => {
  await fc.assert(
    fc.property(anyBatches, (batches) => {
      const { bytes, ends } = segmentOf(batches);
      const found = scan(bytes);
      assert.deepEqual(found.batches, formatBatches(batches));
      assert.equal(found.end, ends.at(-1) ?? segmentHeaderBytes);
      assert.equal(found.batch, header.firstBatch + batches.length - 1);
      assert.deepEqual(inspectRest(bytes, found.end, bytes.length, seed, found.batch + 1), {
        zeros: true,
        later: false,
      });
    }),
    { numRuns: 60 },
  );
});

test("a corrupt byte is harmless or stops the scan at its batch, in which case inspectRest() detects any later batch", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.array(anyRecord, { minLength: 1, maxLength: 3 }), { minLength: 2, maxLength: 5 }),
      fc.nat(),
      fc.integer({ min: 1, max: 255 }),
      (batches, position, change) => {
        const { bytes, ends } = segmentOf(batches);
        const at = segmentHeaderBytes + (position % ((ends.at(-1) ?? 0) - segmentHeaderBytes));
        bytes[at] = (bytes[at] ?? 0) ^ change;
        const hit = ends.findIndex((end) => at < end);
        const found = scan(bytes);
        // A record's padding is not checksummed, so a corrupt byte in it does not stop the scan.
        if (found.batches.length === batches.length) assert.deepEqual(found.batches, formatBatches(batches));
        else {
          assert.deepEqual(found.batches, formatBatches(batches.slice(0, hit)));
          const rest = inspectRest(bytes, found.end, bytes.length, seed, found.batch + 1);
          assert.deepEqual(rest, { zeros: false, later: hit < batches.length - 1 });
        }
      },
    ),
    { numRuns: 150 },
  );
});

test("a batch assembled from valid records of different batches is rejected", () => {
  const record = (index: number): LogRecord => {
    return { type: RecordType.entry, kind: 1, group: 0, index, epoch: 1, data: Buffer.from("same length") };
  };
  const one = segmentOf([[record(1), record(2)]]);
  const other = segmentOf([[record(1), record(3)]]);
  // Replace the second record with that of the other batch, which is valid at this offset but does not match the commit
  // record.
  const second = segmentHeaderBytes + 56;
  other.bytes.copy(one.bytes, second, second, second + 56);
  const found = decodeRecord(one.bytes, second, one.bytes.length, seed);
  assert.ok(found.type === "record" && found.record.index === 3, "the record is valid on its own");
  assert.deepEqual(scan(one.bytes).batches, []);
});

test("a batch with the wrong offset, segment seed, chain hash or number is rejected", () => {
  const batches = [[], []] as LogRecord[][];
  const { bytes, ends } = segmentOf(batches);
  const [first = 0, second = 0] = ends;
  const moved = Buffer.concat([
    bytes.subarray(0, first),
    Buffer.alloc(8),
    bytes.subarray(first, second),
    Buffer.alloc(64),
  ]);
  assert.equal(scan(moved).batches.length, 1);
  const others = [
    { ...start, segmentSeed: segmentSeed({ ...header, nonce: 1 }) },
    { ...start, chain: 1 },
    { ...start, batch: 5 },
  ];
  for (const other of others) {
    const { end } = scanBatches(bytes, bytes.length, other, () => assert.fail("the scan must not return a batch"));
    assert.equal(end, segmentHeaderBytes);
  }
});

test("random bytes yield no batches and do not throw", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 2000 }), (noise) => {
      const bytes = Buffer.concat([encodeSegmentHeader(header), noise]);
      const found = scan(bytes);
      assert.deepEqual(found, { batches: [], end: segmentHeaderBytes, batch: header.firstBatch - 1 });
      const rest = inspectRest(bytes, found.end, bytes.length, seed, header.firstBatch);
      assert.equal(
        rest.zeros,
        noise.every((byte) => byte === 0),
      );
      assert.equal(rest.later, false);
    }),
  );
});

test("a later batch is detected when the 16-bit batch number wraps around", () => {
  const batches = Array.from({ length: 12 }, () => []) as LogRecord[][];
  const { bytes, ends } = segmentOf(batches);
  assert.ok(header.firstBatch + batches.length > 65_536);
  assert.equal(scan(bytes).batches.length, batches.length);
  const [first = 0] = ends;
  bytes.fill(0, segmentHeaderBytes, first);
  assert.deepEqual(inspectRest(bytes, segmentHeaderBytes, bytes.length, seed, header.firstBatch), {
    zeros: false,
    later: true,
  });
});

test("segment headers and names round-trip, and invalid ones are rejected", () => {
  const bytes = encodeSegmentHeader(header);
  assert.equal(bytes.length, segmentHeaderBytes);
  assert.deepEqual(decodeSegmentHeader(bytes), header);
  for (let at = 0; at < bytes.length; at++) {
    const changed = Buffer.from(bytes);
    changed[at] = (changed[at] ?? 0) ^ 1;
    assert.equal(decodeSegmentHeader(changed), null, `byte ${at}`);
  }
  assert.equal(decodeSegmentHeader(bytes.subarray(0, 71)), null);
  assert.equal(sequenceOf(segmentName(12)), 12);
  for (const name of ["spare", "12.log", "0000000000000012.log.old"]) assert.equal(sequenceOf(name), null);
});

test("a short commit record is rejected, and the chain hash depends on its inputs and their order", () => {
  assert.equal(decodeCommit(Buffer.alloc(15)), null);
  assert.notEqual(nextChain(1, 2, 3), nextChain(1, 2, 4));
  assert.notEqual(nextChain(1, 2, 3), nextChain(1, 2, 3 + 2 ** 32));
  assert.notEqual(nextChain(1, 2, 3), nextChain(2, 1, 3));
});
