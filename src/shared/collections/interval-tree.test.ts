import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { type IntervalEnd, IntervalTree } from "./interval-tree.ts";

interface Item {
  readonly name: number;
}

const key = fc.string({ unit: fc.constantFrom("a", "b", "c", "\0", "\xff"), maxLength: 3 });

test("stab() finds exactly the values whose interval contains the key", async () => {
  const items = Array.from({ length: 4 }, (_, name): Item => ({ name }));
  const step = fc.record({
    insert: fc.boolean(),
    from: key,
    to: fc.option(key, { nil: null }),
    itemIndex: fc.nat(3),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 120 }), fc.array(key, { minLength: 1, maxLength: 10 }), (steps, probes) => {
      const tree = new IntervalTree<Item>();
      let model: { from: string; to: IntervalEnd; item: Item }[] = [];
      for (const { insert, from, to, itemIndex } of steps) {
        const item = items[itemIndex];
        assert.ok(item !== undefined);
        const same = (other: (typeof model)[number]): boolean =>
          other.from === from && other.to === to && other.item === item;
        const isPresent = model.some(same);
        if (insert) {
          tree.insert(from, to, item);
          if (!isPresent) model.push({ from, to, item });
        } else {
          assert.equal(tree.remove(from, to, item), isPresent);
          model = model.filter((other) => !same(other));
        }
        assert.equal(tree.intervals, new Set(model.map((each) => JSON.stringify([each.from, each.to]))).size);
      }
      for (const probe of probes) {
        const found: number[] = [];
        tree.stab(probe, (item) => found.push(item.name));
        const expected = model.filter(({ from, to }) => from <= probe && (to === null || probe < to));
        const byNumber = (a: number, b: number): number => a - b;
        assert.deepEqual(found.sort(byNumber), expected.map(({ item }) => item.name).sort(byNumber));
      }
    }),
  );
});

test("finding the intervals that contain a key visits only a few dozen nodes in a tree of 100,000 intervals", () => {
  const tree = new IntervalTree<Item>();
  const count = 100_000;
  const name = (n: number): string => `key/${String(n).padStart(8, "0")}`;
  // Insert in ascending order, the worst case for an unbalanced tree.
  for (let n = 0; n < count; n++) tree.insert(name(2 * n), name(2 * n + 1), { name: n });
  for (const n of [0, 1, 777, 50_000, count - 1]) {
    const found: number[] = [];
    const visited = tree.stab(name(2 * n), (item) => found.push(item.name));
    assert.deepEqual(found, [n]);
    assert.ok(visited <= 2 * Math.ceil(Math.log2(count)) + 2, `visited ${visited} nodes`);
    assert.ok(tree.stab(name(2 * n + 1), () => assert.fail("no interval contains this key")) <= 40);
  }
});
