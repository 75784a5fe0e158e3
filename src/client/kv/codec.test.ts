import assert from "node:assert/strict";
import { test } from "node:test";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { decodeWith, json } from "./codec.ts";

test("stored JSON is decoded and validated the same way whether it is short, long or non-ASCII", () => {
  const rejectingCodec = json({
    "~standard": { version: 1, vendor: "test", validate: () => ({ issues: [{ message: "no" }] }) },
  });
  for (const text of ["a", "é😀", "a".repeat(2_000)]) {
    const stored = byteStringOfText(JSON.stringify(text));
    assert.equal(decodeWith(json(), stored), text);
    assert.throws(() => decodeWith(rejectingCodec, stored), { code: "INVALID_VALUE" });
  }
  for (const stored of ["", "{", '"\xff"', "9007199254740993"])
    assert.throws(() => decodeWith(json(), stored), { code: "NOT_JSON" });
});

test("a JSON codec whose decode was replaced uses the replacement", () => {
  assert.equal(decodeWith(Object.assign(json(), { decode: (bytes: Uint8Array) => bytes.length }), "[1]"), 3);
});
