import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { KeyIntervals } from "./key-intervals.ts";

const key = fc.integer({ min: 0, max: 40 }).map((n) => String.fromCharCode(40 + n));

test("a key is in the set exactly if one of the added intervals holds it", () => {
  const interval = fc.record({ from: key, to: fc.oneof({ weight: 9, arbitrary: key }, fc.constant(null)) });
  fc.assert(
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

test("a range is in the set exactly if each of its keys is", () => {
  const interval = fc.record({ from: key, to: fc.oneof({ weight: 9, arbitrary: key }, fc.constant(null)) });
  fc.assert(
    fc.property(fc.array(interval, { maxLength: 12 }), interval, (all, { from, to }) => {
      const intervals = new KeyIntervals();
      for (const added of all) intervals.add(added.from, added.to);
      const within = [from];
      // Behind the last key that intervals end at all are alike.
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
