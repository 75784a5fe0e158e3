import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { deletePrefixOp, putOp } from "../kv/requests.ts";
import { TxnCapacity, wakeOps } from "./combine-writes.ts";
import { footprintOf } from "./write-footprint.ts";

function fits(...writes) {
  const capacity = new TxnCapacity();
  return writes.every(({ success = [], wakeKeys }, at) =>
    capacity.add(footprintOf({ compare: [], success, failure: [] }), { wakeKeys }, at + 1),
  );
}

test("writes may share a wake-up key, but no other use of a key, in either order", () => {
  const [put, wake, clear] = [
    { success: [putOp("a/1", "")] },
    { wakeKeys: ["a/1"] },
    { success: [deletePrefixOp("a/")] },
  ];
  assert.ok(fits(wake, wake, { success: [putOp("b", "")] }));
  for (const [a, b] of [
    [put, put],
    [put, wake],
    [put, clear],
    [wake, clear],
  ])
    assert.deepEqual([fits(a, b), fits(b, a)], [false, false]);
});

test("a write is refused exactly if a comparison with each accepted write finds an overlap", () => {
  const key = fc.string({ unit: fc.constantFrom("\0", "a", "b", "c", "\xff"), minLength: 1, maxLength: 3 });
  const few = (item, maxLength) => fc.array(item, { maxLength });
  // Ranges can be empty, reversed, nested or adjacent.
  const range = fc.oneof(
    fc.record({ key, rangeEnd: key }),
    fc.tuple(key, key).map(([start, suffix]) => ({ key: start, rangeEnd: start + suffix })),
  );
  const write = fc.record({ keys: few(key, 1), wakeKeys: few(key, 1), ranges: few(range, 2) });
  const affects = (a, b) =>
    [...b.keys, ...b.wakeKeys].some(
      (each) => a.keys.includes(each) || a.ranges.some((deleted) => each >= deleted.key && each < deleted.rangeEnd),
    );
  const property = fc.property(fc.array(write, { maxLength: 40, size: "max" }), (writes) => {
    const [capacity, accepted] = [new TxnCapacity(), []];
    for (const each of writes) {
      const expected = !accepted.some((other) => affects(each, other) || affects(other, each));
      assert.equal(capacity.add({ ...each, bytes: 0, ops: 1 }, each, 1), expected);
      if (expected) accepted.push(each);
    }
  });
  void fc.assert(property, { seed: 1, numRuns: 500 });
});

test("wake-ups count as operations, and only a first write may exceed the limit of bytes", () => {
  const writes = Array.from({ length: 64 }, (_, n) => ({ success: [putOp(`a${n}`, "")], wakeKeys: [`w${n}`] }));
  assert.deepEqual([fits(...writes.slice(1)), fits(...writes)], [true, false]);
  const large = { success: [putOp("large", "x".repeat(1_100_000))] };
  assert.deepEqual([fits(large), fits(writes[0], large)], [true, false]);
});

test("a wake-up names all of its messages or none", () => {
  const hinted = (messageName) => ({ wakeKeys: ["w"], wakeHint: { key: "w", messageName } });
  assert.deepEqual(wakeOps([hinted("a"), hinted("b")]), [putOp("w", "a b")]);
  assert.deepEqual(wakeOps([{ wakeKeys: ["w"] }, hinted("b")]), [putOp("w", "")]);
});
