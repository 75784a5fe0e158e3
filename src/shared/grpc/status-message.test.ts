import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Field } from "./hpack/field.ts";
import { percentDecode, percentEncode } from "./status-message.ts";

test("percent signs, control characters, non-ASCII characters and leading or trailing spaces are percent-encoded", () => {
  assert.equal(percentEncode("etcdserver: key not found"), "etcdserver: key not found");
  assert.equal(percentEncode(" 100%\n naïve "), "%20100%25%0A na%C3%AFve%20");
});

test("any text within the size limit encodes to a valid field value and decodes to the original", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: "binary" }), (text) => {
      const field = new Field("grpc-message", percentEncode(text));
      assert.equal(field.validationError, null);
      assert.equal(percentDecode(field.value), text);
    }),
  );
});

test("a long text is truncated to a valid field value", () => {
  for (const text of [" ".repeat(5_000), "x ".repeat(4_000), "é".repeat(3_000)]) {
    const field = new Field("grpc-message", percentEncode(text));
    assert.equal(field.validationError, null);
    assert.ok(field.value.length < 4_100);
  }
});

test("an invalid escape sequence is left unchanged", () => {
  assert.equal(percentDecode("100% %zz %4"), "100% %zz %4");
  assert.equal(percentDecode("%e4%"), "\ufffd%");
});
