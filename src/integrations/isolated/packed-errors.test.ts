import assert from "node:assert/strict";
import { test } from "node:test";
import { pack, unpack } from "./packed-errors.ts";

test("an error keeps data that is not enumerable, such as the issues of a ZodError", () => {
  const error = Object.defineProperty(new Error("invalid"), "issues", { value: [{ path: ["a"] }] });
  const copy = unpack(structuredClone(pack(error)));
  assert.deepEqual([copy.issues, Object.keys(copy)], [[{ path: ["a"] }], []]);
});
