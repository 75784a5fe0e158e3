import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../environment.ts";
import { hex, ORDERED_ID_LENGTH, OrderedIds, STAMP_LENGTH } from "./ordered-ids.ts";

/** Creates a generator with a fixed clock and a fixed random value, and counts its calls to `uint64`. */
function createGenerator(randomValue: bigint) {
  let randomCalls = 0;
  const clock = { wallClock: () => 1_700_000_000_000 } as Clock;
  const random = {
    uint32: () => Number(randomValue & 0xffff_ffffn),
    uint64: () => {
      randomCalls += 1;
      return randomValue;
    },
  };
  return { orderedIds: new OrderedIds({ clock, random }), randomCalls: () => randomCalls };
}

test("two generators produce different IDs in the same millisecond, and each generates its random suffix only once", () => {
  const [one, two] = [createGenerator(7n), createGenerator(7n + 2n ** 40n)];
  for (let i = 0; i < 1_000; i++) {
    const [a, b] = [one.orderedIds.next(), two.orderedIds.next()];
    assert.equal(a.slice(0, STAMP_LENGTH), b.slice(0, STAMP_LENGTH));
    assert.notEqual(a, b);
    assert.equal(a.length, ORDERED_ID_LENGTH);
  }
  assert.deepEqual([one.randomCalls(), two.randomCalls()], [1, 1]);
  assert.equal(createGenerator(2n ** 64n - 1n).orderedIds.next().length, ORDERED_ID_LENGTH);
});

test("hex formats numbers of every size", () => {
  for (let bits = 0; bits <= 60; bits++) {
    for (const number of [2 ** bits - 1, 2 ** bits, 2 ** bits + 1]) {
      for (const digits of [2, 8, 14]) assert.equal(hex(number, digits), number.toString(16).padStart(digits, "0"));
    }
  }
});
