/** Tests the encrypting codec without a store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { structured } from "../../../src/client/codec/index.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";

const secret = Buffer.from(Array.from({ length: 32 }, (_, at) => 255 - 7 * at));
const [a, b] = [
  { id: "a", secret },
  { id: "b", secret: Buffer.alloc(32, 2) },
];
const codec = encrypted({ keys: [a] });

test("reads version 1 of the format", () => {
  const stored = "quorate.enc:1:a:25207c89:Yv3gTpiwSrH33TKzVTDjefDzSg6HD0UEw9JW/kXBQgwl8axZweVkJYAcQYF9Fs7SWf4=";
  assert.deepEqual(encrypted({ keys: [{ id: "a", secret: "ab".repeat(32) }] }).decode(Buffer.from(stored)), { a: "é" });
});

test("the first key encrypts, and all decrypt, in any encoding", () => {
  assert.notEqual(codec.encode(1), codec.encode(1));
  for (const encoding of ["hex", "base64", "base64url"] as const) {
    const rotated = encrypted({
      keys: [b, { id: "a", secret: `${secret.toString(encoding)}\n` }],
      codec: structured(),
    });
    assert.equal(rotated.decode(Buffer.from(codec.encode("x"))), "x");
    const stored = Buffer.from(rotated.encode(1n));
    assert.equal(rotated.decode(stored), 1n);
    assert.throws(() => codec.decode(stored), { code: "ENCRYPTION_KEY_MISSING", message: /"b"/ });
  }
});

test("tells altered data from a wrong secret and from plain text", () => {
  const stored = Buffer.from(codec.encode("value"));
  for (let at = "quorate.enc:1:a:".length; at < stored.length; at++) {
    assert.throws(() => codec.decode(stored.with(at, stored[at] ^ 1)), { code: "DECRYPTION_FAILED" });
    assert.throws(() => codec.decode(stored.subarray(0, at)), { code: "DECRYPTION_FAILED" });
  }
  assert.throws(() => encrypted({ keys: [{ ...b, id: "a" }] }).decode(stored), /different secret/);
  assert.throws(() => codec.decode(Buffer.from("1")), { code: "NOT_ENCRYPTED" });
  assert.equal(encrypted({ keys: [a], allowPlaintext: true }).decode(Buffer.from("1")), 1);
});

test("refuses bad options, and never shows a secret", () => {
  const text = secret.toString("base64");
  const secrets = [undefined, "hunter2", text.slice(0, 32), secret.subarray(1), new Uint8Array(32), 5];
  for (const options of [
    undefined,
    text,
    { keys: text },
    { keys: [] },
    { keys: [text] },
    { keys: [a, a] },
    { keys: [{ id: text, secret: "a" }] },
    { keys: [a], codec: text },
    { keys: [a], codec },
    { keys: [a], secret: text },
    { keys: [a], allowPlaintext: text },
    ...secrets.map((bad) => ({ keys: [{ id: "a", secret: bad }] })),
  ]) {
    assert.throws(
      () => encrypted(options),
      (error) =>
        error.code === "INVALID_ARGUMENT" &&
        ["hunter2", text.slice(0, 8)].every((part) => !inspect(error).includes(part)),
    );
  }
  assert.doesNotMatch(inspect(codec, { depth: null, showHidden: true }) + JSON.stringify(codec), /secret|Array|Buffer/);
});
