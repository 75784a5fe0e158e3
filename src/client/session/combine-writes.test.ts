import assert from "node:assert/strict";
import { test } from "node:test";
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
