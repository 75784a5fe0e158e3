import assert from "node:assert/strict";
import { test } from "node:test";
import { JsonSplitter } from "./json-splitter.ts";

test("splits a stream into the same JSON objects regardless of the chunk size", () => {
  const objects = ["{}", '\n{"a":{"b":"}"}}', ' {"é\\"{":"\\\\"}', '{"c":[{},{}]}'];
  const bytes = Buffer.from(`${objects.join("")} {"d`);
  for (let size = 1; size <= bytes.length; size++) {
    const splitter = new JsonSplitter();
    const found: string[] = [];
    for (let at = 0; at < bytes.length; at += size) {
      splitter.append(bytes.subarray(at, at + size));
      for (let next = splitter.next(); next !== null; next = splitter.next()) found.push(next);
    }
    assert.deepEqual([found, splitter.rest()], [objects, ' {"d']);
  }
});
