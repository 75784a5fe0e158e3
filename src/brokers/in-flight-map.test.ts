import assert from "node:assert/strict";
import { test } from "node:test";
import { InFlightMap } from "./in-flight-map.ts";

test("InFlightMap keeps its remaining entries in insertion order after many deletions", () => {
  const map = new InFlightMap<number, string>();
  for (let key = 0; key < 1_000; key++) map.set(key, `value ${key}`);
  for (const key of map.keys()) if (key % 400 !== 1) assert.equal(map.delete(key), true);
  assert.deepEqual(map.keys(), [1, 401, 801]);
  assert.deepEqual([map.size, map.oldestKey, map.get(401), map.delete(2)], [3, 1, "value 401", false]);
});
