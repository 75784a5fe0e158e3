import assert from "node:assert/strict";
import { test } from "node:test";
import { prefixOf } from "./keys.ts";

test("ordinary names map to the prefixes that consul lock uses", () => {
  for (const name of ["invoice/42", "Job:a b", "v1.2/.x", "{a}?b#c", "größe/锁"])
    assert.equal(prefixOf(name), `${name}/`);
});

test("escapes names that Consul would reject or normalize", () => {
  const escaped = {
    ".": "~2e",
    "a/./b": "a/~2e/b",
    "a/../b": "a/~2e~2e/b",
    "/a": "~2fa",
    " a": "~20a",
    "%2e": "~252e",
    "~2e": "~7e2e",
    "\0": "~00",
    "🔒": "~f0~9f~94~92",
  };
  for (const [name, prefix] of Object.entries(escaped)) assert.equal(prefixOf(name), `${prefix}/`);
});

test("long names have short, distinct prefixes", () => {
  const long = "x".repeat(100_000);
  assert.match(prefixOf(long), /^x{1024}~~[0-9a-f]{64}\/$/);
  assert.notEqual(prefixOf(`${long}a`), prefixOf(`${long}b`));
});
