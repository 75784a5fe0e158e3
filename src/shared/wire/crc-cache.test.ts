import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { cachedCrc32, markImmutable } from "./crc-cache.ts";

const content = (length: number): Uint8Array => Uint8Array.from({ length }, (_, i) => Math.imul(i, i + 7) >>> 9);

test("cached checksums match zlib's for various ranges and seeds", () => {
  for (const size of [30_000, 65_536, 65_537, 1_234_567]) {
    const whole = markImmutable(content(size));
    for (const from of [1, 0, 16_383, 16_384, 16_385]) {
      for (const cut of [0, 1, 2, 8_000]) {
        const part = whole.subarray(from, size - cut);
        for (const seed of [0, 1, 2 ** 31, 2 ** 32 - 1])
          assert.equal(cachedCrc32(crc32, part, seed), crc32(part, seed));
      }
    }
  }
});

test("checksums are cached only for a buffer that is marked immutable", () => {
  const bytes = content(100_000);
  const bytesRead = (): number => {
    let count = 0;
    const counting = (part: Uint8Array, seed: number): number => {
      count += part.length;
      return crc32(part, seed);
    };
    for (const seed of [1, 2, 3]) cachedCrc32(counting, bytes, seed);
    return count;
  };
  assert.equal(bytesRead(), 300_000);
  markImmutable(bytes);
  assert.equal(bytesRead(), 100_000);
});
