import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { parseExactJson } from "./json-input.ts";

test("everything that JSON.stringify writes is accepted", async () => {
  await fc.assert(
    fc.property(fc.json(), (text) => assert.deepEqual(parseExactJson(text, "input", assert.fail), JSON.parse(text))),
  );
});

test("accepts alternative number notations such as 1.50 and 1E3, and the same key in different objects, without a warning", () => {
  const text = '[1.50, 1E3, 0.0, 0.10000000000000001, 1000000000000000000000, "\\"1e999", {"a":{"a":1,"b":1},"b":"a"}]';
  assert.deepEqual(parseExactJson(text, "input", assert.fail), JSON.parse(text));
});

test("rejects inexact integers, out-of-range numbers, excessive nesting and invalid JSON", () => {
  const cases: [string, RegExp][] = [
    ['{"id":9007199254740993}', /9007199254740993, which would become 9007199254740992/],
    ["9223372036854775808", /would become 9223372036854776000/],
    ["9007199254740993.0", /would become/],
    ["[1e999]", /would become Infinity/],
    ["1e-999", /would become 0/],
    ["[".repeat(1001), /more than 1000 levels/],
    ["{a:1}", /must be JSON/],
  ];
  for (const [text, message] of cases)
    assert.throws(() => parseExactJson(text, "input", assert.fail), { code: "USAGE", message });
});

test("a rounded fraction or a duplicate key is accepted with a warning", () => {
  const cases: [string, RegExp][] = [
    ["[0.12345678901234567890123, 3.14159265358979323846]", /^input has .* rounded to 0.12345678901234568$/],
    ['{"a":[],"\\u0061":2}', /^input has .* twice in one object; the later value is used$/],
  ];
  for (const [text, message] of cases) {
    const warnings: string[] = [];
    assert.deepEqual(
      parseExactJson(text, "input", (warning) => warnings.push(warning)),
      JSON.parse(text),
    );
    assert.match(warnings.join("\n"), message);
  }
});
