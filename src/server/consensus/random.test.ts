import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { SeededRandom } from "./random.ts";

const generate = (seed: number, count: number): number[] => {
  const random = new SeededRandom(seed);
  return Array.from({ length: count }, () => random.uint32());
};

describe("SeededRandom", () => {
  it("yields the same sequence for the same seed, and different sequences for different seeds", () => {
    assert.deepEqual(generate(42, 5), generate(42, 5));
    assert.notDeepEqual(generate(42, 5), generate(43, 5));
    assert.notDeepEqual(generate(0, 5), generate(1, 5));
  });

  it("distributes the first values of consecutive seeds evenly", () => {
    const firstValues = Array.from({ length: 4000 }, (_, seed) => generate(seed, 1)[0] as number);
    assert.equal(new Set(firstValues).size, 4000);
    for (let bucket = 0; bucket < 8; bucket++) {
      const hits = firstValues.filter((value) => Math.floor(value / 2 ** 29) === bucket).length;
      assert.ok(hits > 400 && hits < 600, `${hits} of 4000 values fell into bucket ${bucket} of 8, expected about 500`);
    }
  });

  it("returns values within the requested bounds", () => {
    const random = new SeededRandom(7);
    for (let i = 0; i < 1000; i++) {
      const below = random.below(3);
      assert.ok(Number.isInteger(below) && below >= 0 && below < 3);
      const between = random.between(10, 20);
      assert.ok(between >= 10 && between < 20);
    }
    assert.equal(random.bernoulli(0), false);
    assert.equal(random.bernoulli(1), true);
  });
});
