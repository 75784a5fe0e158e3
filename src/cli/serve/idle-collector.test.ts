import assert from "node:assert/strict";
import { test } from "node:test";
import { GarbagePolicy, IdlePolicy } from "./idle-collector.ts";

function collections(policy: IdlePolicy, utilizations: readonly number[], heapMib: number): number {
  return utilizations.filter((utilization) => policy.shouldCollect(utilization, heapMib * 2 ** 20)).length;
}

const IDLE: readonly number[] = Array.from({ length: 20 }, () => 0.01);

test("an idle member runs two garbage collections, and runs more only after its heap has grown enough", () => {
  const policy = new IdlePolicy();
  assert.deepEqual(
    [70, 90, 110].map((mib) => collections(policy, IDLE, mib)),
    [2, 0, 2],
  );
});

test("a small heap is collected only at startup", () => {
  const policy = new IdlePolicy();
  assert.deepEqual(
    [15, 30].map((mib) => collections(policy, IDLE, mib)),
    [2, 0],
  );
});

test("does not collect if the member is busy or the heap is large", () => {
  assert.equal(collections(new IdlePolicy(), [0.5, 0, 0.2, 0, 0.9], 90), 0);
  assert.equal(collections(new IdlePolicy(), IDLE, 500), 0);
});

/** Returns the checks at which a heap is collected whose usage at each check is `usedMib(check)`. */
function garbageCollections(usedMib: (check: number) => number): number[] {
  const policy = new GarbagePolicy();
  return Array.from({ length: 200 }, (_, check) => check).filter((at) => policy.shouldCollect(usedMib(at) * 2 ** 20));
}

test("a small heap is collected after every 16 MiB of growth, but at most once in 40 checks", () => {
  assert.deepEqual(
    garbageCollections((check) => 50 + check / 4),
    [64, 128, 192],
  );
  assert.deepEqual(
    garbageCollections((check) => 50 + check / 2),
    [39, 79, 119, 159, 199],
  );
});

test("a heap is left alone if it is level, large, or collected often by V8", () => {
  assert.deepEqual(
    garbageCollections((check) => 50 + (check % 8)),
    [],
  );
  assert.deepEqual(
    garbageCollections((check) => 200 + check),
    [],
  );
  assert.deepEqual(
    garbageCollections((check) => 50 + 4 * (check % 20)),
    [],
  );
});
