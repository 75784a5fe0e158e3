import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { KeyIntervals } from "./key-intervals.ts";

const key = fc.integer({ min: 0, max: 40 }).map((n) => String.fromCharCode(40 + n));

test("has() is true if and only if an added interval contains the key", async () => {
  const interval = fc.record({ from: key, to: fc.oneof({ weight: 9, arbitrary: key }, fc.constant(null)) });
  await fc.assert(
    fc.property(fc.array(interval, { maxLength: 12 }), fc.array(interval, { maxLength: 6 }), (own, others) => {
      const intervals = new KeyIntervals();
      for (const { from, to } of own) intervals.add(from, to);
      const other = new KeyIntervals();
      for (const { from, to } of others) other.add(from, to);
      intervals.addAll(other);
      for (let n = 39; n < 83; n++) {
        const probe = String.fromCharCode(n);
        const expected = [...own, ...others].some(({ from, to }) => probe >= from && (to === null || probe < to));
        assert.equal(intervals.has(probe), expected, probe);
      }
    }),
  );
});

test("hasAll() is true if and only if every key of the range is in the set", async () => {
  const interval = fc.record({ from: key, to: fc.oneof({ weight: 9, arbitrary: key }, fc.constant(null)) });
  await fc.assert(
    fc.property(fc.array(interval, { maxLength: 12 }), interval, (all, { from, to }) => {
      const intervals = new KeyIntervals();
      for (const added of all) intervals.add(added.from, added.to);
      const within = [from];
      // All keys past the largest possible interval end behave the same, so checking a few of them is enough.
      for (let n = 40; n < 83; n++) {
        const probe = String.fromCharCode(n);
        if (probe >= from && (to === null || probe < to)) within.push(probe);
      }
      assert.equal(
        intervals.hasAll(from, to),
        within.every((probe) => intervals.has(probe)),
      );
    }),
  );
});
