import assert from "node:assert/strict";
import { test } from "node:test";
import { escapeControls } from "./control-characters.ts";

test("control characters are escaped and other text is kept", () => {
  assert.equal(escapeControls("\x1b[2J\x9b\x7f\u202e\r\n\t"), "\\u001b[2J\\u009b\\u007f\\u202e\\r\\n\\t");
  assert.equal(escapeControls("Köln 東京 👩‍💻 C:\\dir"), "Köln 東京 👩‍💻 C:\\dir");
});

test("with multiline, LF, CRLF and tabs are kept, but a lone CR is escaped", () => {
  assert.equal(escapeControls("a\r\n\tb\rc\n", { multiline: true }), "a\r\n\tb\\rc\n");
});

test("JSON text parses to the same value after its control characters are escaped", () => {
  const value = { text: "\x1b\\\x9b\x7f\u2028" };
  assert.deepEqual(JSON.parse(escapeControls(JSON.stringify(value))), value);
});
