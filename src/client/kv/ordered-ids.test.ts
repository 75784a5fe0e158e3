import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../environment.ts";
import { OrderedIds, STAMP_LENGTH, TOKEN_LENGTH } from "./ordered-ids.ts";

/** A program whose chance is counted on. */
function program(draw: bigint) {
  let drawn = 0;
  const clock = { wallClock: () => 1_700_000_000_000 } as Clock;
  const random = {
    uint32: () => Number(draw & 0xffff_ffffn),
    uint64: () => {
      drawn += 1;
      return draw;
    },
  };
  return { orderedIds: new OrderedIds({ clock, random }), drawn: () => drawn };
}

test("tokens of programs that send in the same millisecond differ by 64 bits, which each draws once", () => {
  const [one, two] = [program(7n), program(7n + 2n ** 40n)];
  for (let at = 0; at < 1_000; at++) {
    const [a, b] = [one.orderedIds.next(), two.orderedIds.next()];
    assert.equal(a.slice(0, STAMP_LENGTH), b.slice(0, STAMP_LENGTH));
    assert.notEqual(a, b);
    assert.equal(a.length, TOKEN_LENGTH);
  }
  assert.deepEqual([one.drawn(), two.drawn()], [1, 1]);
  assert.equal(program(2n ** 64n - 1n).orderedIds.next().length, TOKEN_LENGTH);
});
