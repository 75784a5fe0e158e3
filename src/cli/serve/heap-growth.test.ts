import assert from "node:assert/strict";
import { test } from "node:test";
import { GrowthPolicy } from "./heap-growth.ts";

/** Returns the changes of the setting for a heap that has each size for ten checks. */
function changes(...sizesMib: number[]): number[] {
  const policy = new GrowthPolicy();
  return sizesMib.flatMap((mib) => Array.from({ length: 10 }, () => policy.nextPercent(mib * 2 ** 20) ?? []).flat());
}

test("a large heap that grows slowly may grow by half, also after a collection", () => {
  assert.deepEqual(changes(500, 515, 530, 400, 415), [50]);
});

test("a small heap, and one that grows fast, are left to V8", () => {
  assert.deepEqual(changes(100, 101, 102), []);
  assert.deepEqual(changes(300, 400, 500, 300, 400), []);
});

test("V8 decides again once the heap grows fast or is small", () => {
  assert.deepEqual(changes(500, 500, 600, 600, 100), [50, 0, 50, 0]);
});
