import assert from "node:assert/strict";
import { test } from "node:test";
import { TransferSize } from "./transfer-size.ts";

test("the size follows the link's speed in both directions, within its bounds", () => {
  const size = new TransferSize(1 << 20, 1_000);
  const settle = (bytesPerMs: number): number => {
    for (let n = 0; n < 8; n++) size.record(size.bytes, size.bytes / bytesPerMs);
    return size.bytes;
  };
  assert.deepEqual([64, Infinity, 32, 1].map(settle), [64_000, 1 << 20, 32_000, 16_384]);
});

test("small, quick pieces leave the size as it is", () => {
  const size = new TransferSize(1 << 20, 1_000);
  size.record(50_000, 0);
  for (const ms of [0, 900]) size.record(10, ms);
  assert.equal(size.bytes, 100_000);
});
