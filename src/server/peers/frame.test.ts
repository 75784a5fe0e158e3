import assert from "node:assert/strict";
import { suite, test } from "node:test";
import * as fc from "fast-check";
import { crc32 } from "./checksum.ts";
import { FRAME_HEADER_BYTES, FrameReader, frameHeader, PING } from "./frame.ts";

interface Received {
  readonly kind: number;
  readonly group: number;
  readonly payload: readonly number[];
}

function readerInto(received: Received[], maxFrameBytes = 1000): FrameReader {
  return new FrameReader(maxFrameBytes, crc32, (kind, group, payload) => {
    received.push({ kind, group, payload: [...payload] });
  });
}

function frame(kind: number, group: number, sequence: number, ...pieces: Uint8Array[]): Uint8Array {
  const payload = Buffer.concat(pieces);
  return Buffer.concat([frameHeader(kind, group, sequence, pieces, payload.length, crc32), payload]);
}

const anyFrames = fc.array(
  fc.record({
    kind: fc.constantFrom(1, 2, 3, 4, 5, 6, PING),
    group: fc.nat(0xffffffff),
    pieces: fc.array(fc.uint8Array({ maxLength: 60 }), { maxLength: 3 }),
  }),
  { maxLength: 8 },
);

/** Splits `bytes` at the given offsets, which may be unsorted or repeated and wrap around at the end. */
function split(bytes: Uint8Array, offsets: readonly number[]): Uint8Array[] {
  const ends = [...offsets.map((offset) => offset % (bytes.length + 1)), bytes.length].sort((a, b) => a - b);
  let from = 0;
  return ends.map((end) => {
    const piece = bytes.subarray(from, end);
    from = end;
    return piece;
  });
}

suite("frames", () => {
  test("round-trip regardless of how the stream is split into chunks", async () => {
    await fc.assert(
      fc.property(anyFrames, fc.array(fc.nat(), { maxLength: 20 }), (frames, offsets) => {
        const received: Received[] = [];
        const reader = readerInto(received);
        const stream = Buffer.concat(frames.map((input, i) => frame(input.kind, input.group, i, ...input.pieces)));
        for (const chunk of split(stream, offsets)) assert.equal(reader.push(chunk), null);
        assert.deepEqual(
          received,
          frames.map(({ kind, group, pieces }) => ({ kind, group, payload: Array.from(Buffer.concat(pieces)) })),
        );
      }),
    );
  });

  test("are parsed when the stream arrives one byte at a time", () => {
    const received: Received[] = [];
    const reader = readerInto(received);
    const stream = Buffer.concat([frame(1, 7, 0, Uint8Array.of(1, 2, 3)), frame(2, 8, 1)]);
    for (const byte of stream) assert.equal(reader.push(Uint8Array.of(byte)), null);
    assert.deepEqual(received, [
      { kind: 1, group: 7, payload: [1, 2, 3] },
      { kind: 2, group: 8, payload: [] },
    ]);
  });

  test("a payload within one chunk is not copied", () => {
    const stream = frame(1, 0, 0, Uint8Array.of(9, 9));
    let payload: Uint8Array | null = null;
    new FrameReader(100, crc32, (_kind, _group, given) => {
      payload = given;
    }).push(stream);
    assert.equal((payload as Uint8Array | null)?.buffer, stream.buffer);
  });

  test("any single bit flip prevents delivery of that frame and all later ones", () => {
    const good = Buffer.concat([frame(1, 7, 0, Uint8Array.of(1, 2, 3, 4)), frame(1, 7, 1, Uint8Array.of(5))]);
    const firstLength = FRAME_HEADER_BYTES + 4;
    for (let bit = 0; bit < good.length * 8; bit++) {
      const damaged = Uint8Array.from(good);
      damaged[bit >> 3] = (damaged[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      const received: Received[] = [];
      const reader = readerInto(received);
      const problem = reader.push(damaged);
      const undamaged = bit >> 3 < firstLength ? 0 : 1;
      assert.equal(received.length, undamaged, `bit ${bit}`);
      // A corrupt length can leave the reader waiting for more bytes. Any other corruption is detected immediately.
      if (problem === null) assert.ok((bit >> 3) % firstLength < 4, `bit ${bit}`);
      const more = frame(1, 7, 2, new Uint8Array(600));
      reader.push(more);
      reader.push(more);
      assert.equal(received.length, undamaged, `bit ${bit}, then more frames`);
    }
  });

  test("duplicate and missing frames are detected", () => {
    const received: Received[] = [];
    const reader = readerInto(received);
    assert.equal(reader.push(frame(1, 0, 0)), null);
    assert.match(reader.push(frame(1, 0, 0)) ?? "", /frame 0 when 1 was expected: frames were lost or repeated/);
    assert.match(readerInto(received).push(frame(1, 0, 1)) ?? "", /frame 1 when 0 was expected/);
    assert.equal(received.length, 1);
  });

  test("an oversized frame is rejected from its header, before the payload arrives", () => {
    const received: Received[] = [];
    const header = frame(1, 0, 0, new Uint8Array(1001)).subarray(0, FRAME_HEADER_BYTES);
    assert.match(readerInto(received).push(header) ?? "", /a frame of 1001 bytes, above the limit of 1000/);
    assert.equal(readerInto(received).push(frame(1, 0, 0, new Uint8Array(1000))), null);
    assert.equal(received.length, 1);
  });

  test("unknown kinds and flags are refused", () => {
    assert.match(readerInto([]).push(frame(77, 0, 0)) ?? "", /unknown kind 77/);
    for (const offset of [5, 6, 7]) {
      const bytes = frame(1, 0, 0);
      bytes[offset] = 1;
      assert.match(readerInto([]).push(bytes) ?? "", /unknown flags/);
    }
  });

  test("the reader delivers no frames after an error or stop()", () => {
    const received: Received[] = [];
    const broken = readerInto(received);
    assert.notEqual(broken.push(frame(77, 0, 0)), null);
    broken.push(frame(1, 0, 0));
    const stopped: FrameReader = new FrameReader(1000, crc32, (kind, group, payload) => {
      received.push({ kind, group, payload: [...payload] });
      stopped.stop();
    });
    assert.equal(stopped.push(Buffer.concat([frame(1, 1, 0), frame(1, 2, 1)])), null);
    assert.deepEqual(received, [{ kind: 1, group: 1, payload: [] }]);
  });

  test("parsing arbitrary bytes does not throw", async () => {
    await fc.assert(
      fc.property(fc.array(fc.uint8Array({ maxLength: 80 }), { maxLength: 5 }), (chunks) => {
        const reader = readerInto([]);
        for (const chunk of chunks) reader.push(chunk);
      }),
    );
  });
});

test("payloads from borrowed chunks stay valid after the chunk is reused, and corruption of a large payload is detected", () => {
  const payloads = [10, 0, 50_000, 20_000].map((size) => Uint8Array.from({ length: size }, (_, i) => i % 251));
  const stream = Buffer.concat(payloads.map((payload, i) => frame(1, 0, i, payload)));
  stream[stream.length - 9_000] = 255;
  const received: Uint8Array[] = [];
  const reader = new FrameReader(1 << 20, crc32, (_kind, _group, payload) => received.push(payload));
  const problems = split(stream, [30_000]).map((chunk) => {
    const problem = reader.push(chunk, true);
    chunk.fill(0);
    return problem;
  });
  assert.deepEqual(received, payloads.slice(0, 3));
  assert.deepEqual(problems, [null, "frame 3 is damaged: its checksum does not match"]);
});
