import assert from "node:assert/strict";
import { test } from "node:test";
import { timeoutOf } from "./client-settings.ts";
import { duration } from "./parse-arguments.ts";

const OUT_OF_RANGE = ["-5s", "25h", `${"9".repeat(400)}s`];

test("a duration option takes a Go duration or whole seconds, within its range", () => {
  const parse = duration(0);
  assert.deepEqual(["1m30s", "5", "0", "1500us"].map(parse), [90_000, 5_000, 0, 1.5]);
  for (const text of OUT_OF_RANGE) assert.throws(() => parse(text), /must be a duration from 0ms to 24h/);
});

test("a client timeout needs a unit, and must be from 1 ms to 24 h", () => {
  const parse = (text: string): number => timeoutOf({ text, source: "--dial-timeout" });
  assert.equal(parse("1.5s"), 1_500);
  for (const text of [...OUT_OF_RANGE, "5", "0", "500us"]) {
    assert.throws(() => parse(text), /is not a duration from 1ms to 24h/);
  }
});
