import assert from "node:assert/strict";
import { test } from "node:test";
import { PendingMap } from "./pending-map.ts";

test("every sequence of five sets and deletes on three keys gives the same result as a Map", () => {
  for (let sequence = 0; sequence < 6 ** 5; sequence++) {
    const [ours, model] = [new PendingMap(), new Map()];
    for (const [step, digit] of sequence.toString(6).padStart(5, "0").split("").map(Number).entries()) {
      if (digit < 3) for (const map of [ours, model]) map.set(digit, { step });
      else assert.equal(ours.delete(digit - 3), model.delete(digit - 3));
    }
    const view = (map: typeof ours | typeof model) => [
      [...map],
      [...map.keys()],
      [...map.values()],
      map.size,
      map.get(0),
      map.has(1),
    ];
    assert.deepEqual(view(ours), view(model));
  }
});
