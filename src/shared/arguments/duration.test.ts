import assert from "node:assert/strict";
import test from "node:test";
import * as fc from "fast-check";
import { formatDuration, parseDuration } from "./duration.ts";

test("parses Go's duration syntax", () => {
  const cases: readonly (readonly [string, number | null])[] = [
    ["5s", 5000],
    ["500ms", 500],
    ["1m30s", 90_000],
    ["1.5h", 5_400_000],
    ["1.1h", 3_960_000],
    ["1.001s", 1001],
    ["0s", 0],
    ["0", 0],
    ["-5s", -5000],
    ["+5s", 5000],
    [".5s", 500],
    ["5.s", 5000],
    ["1500us", 1.5],
    ["1500\u00b5s", 1.5],
    ["1500\u03bcs", 1.5],
    ["2000000ns", 2],
    ["1m-5s", null],
    ["1m5", null],
    ["5", null],
    ["", null],
    ["s", null],
    ["5 s", null],
    ["5sx", null],
    ["1d", null],
  ];
  for (const [text, ms] of cases) assert.equal(parseDuration(text), ms, text);
});

test("a formatted duration parses to the same value", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 1e9 }), (ms) => {
      assert.equal(Math.round(parseDuration(formatDuration(ms)) ?? -1), ms);
    }),
  );
  assert.equal(formatDuration(90_000), "1m30s");
  assert.equal(formatDuration(3_600_000), "1h");
  assert.equal(formatDuration(1.2344), "1.234ms");
  assert.equal(formatDuration(0), "0ms");
});
