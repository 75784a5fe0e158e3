import assert from "node:assert/strict";
import { test } from "node:test";
import { failuresOf, MAX_FAILING_STEPS, minuteOf, recentFailingSteps } from "./failing-steps.ts";

const failed = (name, count, at) => ({
  name,
  minutes: { [minuteOf(at)]: count },
  last: { at, id: "a", step: name, reason: null },
});

test("a step that fails once per write enters a full list, and later items do not displace it", () => {
  let stored = new Map();
  const write = (at, added) => (stored = recentFailingSteps([...stored.values(), ...added], at, MAX_FAILING_STEPS));
  const writeItems = (at) =>
    write(
      at,
      Array.from({ length: 30 }, (_, n) => failed(`user${at + n}`, 3, at)),
    );
  writeItems(0);
  for (let at = 60_000; at <= 300_000; at += 60_000) write(at, [failed("charge", 1, at)]);
  writeItems(360_000);
  assert.ok(stored.has("charge"));
  assert.deepEqual([stored.size, failuresOf(stored.get("charge")), failuresOf(stored.get("_OTHER"))], [11, 5, 153]);
});
