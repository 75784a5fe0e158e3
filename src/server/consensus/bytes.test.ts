import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { ByteReader, ByteWriter, DecodeError } from "./bytes.ts";

describe("bytes", () => {
  it("round-trips every field type", () => {
    const writer = new ByteWriter(1 + 2 + 4 + 4 + 8 + 8 + 8 + 2);
    writer.u8(250);
    writer.u16(65000);
    writer.u32(4000000000);
    writer.i32(-5);
    writer.u53(2 ** 40 + 3);
    writer.f64(-1.5);
    writer.memberId(0xfedcba9876543210n);
    writer.raw(new Uint8Array([1, 2]));
    const reader = new ByteReader(writer.finish());
    assert.equal(reader.u8(), 250);
    assert.equal(reader.u16(), 65000);
    assert.equal(reader.u32(), 4000000000);
    assert.equal(reader.i32(), -5);
    assert.equal(reader.u53(), 2 ** 40 + 3);
    assert.equal(reader.f64(), -1.5);
    assert.equal(reader.memberId(), 0xfedcba9876543210n);
    assert.deepEqual([...reader.raw(2)], [1, 2]);
    reader.end();
  });

  it("round-trips integers below 2^53", async () => {
    await fc.assert(
      fc.property(fc.maxSafeNat(), (value) => {
        const writer = new ByteWriter(8);
        writer.u53(value);
        assert.equal(new ByteReader(writer.finish()).u53(), value);
      }),
    );
  });

  it("throws on a read past the end, and on trailing bytes", () => {
    const reader = new ByteReader(new Uint8Array(3));
    assert.throws(() => reader.u32(), new DecodeError("4 bytes expected at offset 0, 3 left"));
    reader.u16();
    assert.throws(() => reader.end(), /1 unexpected trailing bytes/);
  });

  it("rejects out-of-range integers and infinity", () => {
    assert.throws(() => new ByteReader(new Uint8Array(8).fill(255)).u53(), DecodeError);
    const writer = new ByteWriter(8);
    writer.f64(Number.POSITIVE_INFINITY);
    assert.throws(() => new ByteReader(writer.finish()).f64(), DecodeError);
    assert.throws(() => new ByteWriter(8).u53(-1), /cannot encode -1/);
    assert.throws(() => new ByteWriter(8).u53(2 ** 53), /cannot encode/);
  });

  it("throws on finish if the buffer is not completely filled", () => {
    assert.throws(() => new ByteWriter(2).finish(), /encoded 0 bytes into a buffer of 2/);
  });
});
