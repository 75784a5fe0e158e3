import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { isError } from "./errors.ts";

test("isError accepts errors from this JavaScript realm and from another one", () => {
  const foreign: unknown = runInNewContext('new TypeError("foreign")');
  assert.equal(foreign instanceof Error, false);
  const foreignAbort = Object.setPrototypeOf(new DOMException("aborted"), { [Symbol.toStringTag]: "DOMException" });
  for (const error of [new Error("local"), Object.create(Error.prototype), foreign, foreignAbort]) {
    assert.equal(isError(error), true);
  }
});

test("isError rejects values that are not errors, even if they have a name and a message", () => {
  for (const value of [null, undefined, "Error", Error, Object.create(null), { name: "Error", message: "text" }]) {
    assert.equal(isError(value), false);
  }
});

test("shipped code uses isError instead of instanceof Error", () => {
  const users = globSync("**/*.ts", { cwd: import.meta.dirname, exclude: ["dashboard/app/**"] })
    .filter((file) => !/\.test\.ts$|\btesting[\\/]/.test(file))
    .filter((file) => /\binstanceof Error\b/.test(readFileSync(join(import.meta.dirname, file), "utf8")));
  assert.deepEqual(users, ["errors.ts"]);
});
