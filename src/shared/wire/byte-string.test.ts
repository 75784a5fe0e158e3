import assert from "node:assert/strict";
import { suite, test } from "node:test";
import * as fc from "fast-check";
import { byteString, byteStringOfText, bytesOf, conversion, portableConversion, textOf } from "./byte-string.ts";

const everyByte = Uint8Array.from({ length: 256 }, (_, i) => i);

suite("byte strings", () => {
  for (const [name, converter] of [
    ["the host's conversion", conversion],
    ["the portable conversion", portableConversion],
  ] as const) {
    test(`${name} preserves every byte, at any offset`, async () => {
      await fc.assert(
        fc.property(fc.uint8Array({ maxLength: 60 }), fc.nat(5), (bytes, offset) => {
          const string = converter.slice(bytes, 0, bytes.length);
          assert.deepEqual(
            Array.from(string, (character) => character.charCodeAt(0)),
            Array.from(bytes),
          );
          const target = new Uint8Array(offset + bytes.length + 1).fill(7);
          converter.write(target, offset, string);
          assert.deepEqual(target.subarray(offset, offset + bytes.length), bytes);
          assert.equal(target[offset + bytes.length], 7);
          if (offset > 0) assert.equal(target[offset - 1], 7);
        }),
      );
      assert.equal(converter.allocate(10).length, 10);
    });

    test(`${name} handles values of several megabytes`, () => {
      const bytes = new Uint8Array(3_000_001);
      for (let i = 0; i < bytes.length; i++) bytes[i] = (i * 7) & 0xff;
      const string = converter.slice(bytes, 0, bytes.length);
      assert.equal(string.length, bytes.length);
      const target = new Uint8Array(bytes.length);
      converter.write(target, 0, string);
      assert.equal(Buffer.compare(target, bytes), 0);
    });
  }

  test("the host's conversion and the portable conversion produce the same byte string", () => {
    assert.equal(portableConversion.slice(everyByte, 3, 250), conversion.slice(everyByte, 3, 250));
  });

  test("byte strings sort in the same order as their bytes", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 6 }), fc.uint8Array({ maxLength: 6 }), (a, b) => {
        const order = Buffer.compare(a, b);
        assert.equal(byteString(a) < byteString(b), order < 0);
        assert.equal(byteString(a) === byteString(b), order === 0);
      }),
    );
  });

  test("bytesOf() restores the bytes that byteString() converted", () => {
    assert.deepEqual(bytesOf(byteString(everyByte)), everyByte);
    assert.equal(byteString(everyByte, 65, 68), "ABC");
    assert.equal(byteString(everyByte, 256), "");
  });

  test("byteString() rejects out-of-range bounds", () => {
    assert.throws(() => byteString(everyByte, 0, 257), /do not lie within 256 bytes/);
    assert.throws(() => byteString(everyByte, 5, 4), RangeError);
    assert.throws(() => byteString(everyByte, Number.NaN), RangeError);
  });

  test("bytesOf() rejects characters above U+00FF", () => {
    assert.throws(() => bytesOf("caf\u00e9 \u20ac"), /character 5 is U\+20ac, not a byte/);
  });

  test("text round-trips through UTF-8, including a byte order mark", async () => {
    assert.equal(byteStringOfText("\u20ac"), "\u00e2\u0082\u00ac");
    await fc.assert(
      fc.property(fc.string({ unit: "grapheme" }), (text) => {
        assert.equal(textOf(byteStringOfText(text)), text);
      }),
    );
    assert.equal(textOf(byteStringOfText("\ufeffx")), "\ufeffx");
    assert.equal(textOf("\u00ff"), "\ufffd");
  });
});
