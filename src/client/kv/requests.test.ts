import assert from "node:assert/strict";
import test from "node:test";
import * as fc from "fast-check";
import { prefixEnd } from "./requests.ts";

const bytes = fc.string({
  unit: fc.integer({ min: 0, max: 255 }).map((code) => String.fromCharCode(code)),
  minLength: 1,
});

test("a prefix range contains exactly the keys that start with the prefix", async () => {
  await fc.assert(
    fc.property(bytes, bytes, (prefix, key) => {
      const end = prefixEnd(prefix);
      const inRange = key >= prefix && (end === "\0" || key < end);
      assert.equal(inRange, key.startsWith(prefix));
    }),
  );
  assert.equal(prefixEnd("a\xff\xff"), "b");
  assert.equal(prefixEnd("\xff"), "\0");
});
