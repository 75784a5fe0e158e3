import assert from "node:assert/strict";
import { test } from "node:test";
import type { Terminal } from "../terminal.ts";
import { ProgressLine, progressText } from "./progress-line.ts";

test("renders a fraction or counts as a bar, and any other value as text", () => {
  assert.equal(progressText(0.5), "██████████░░░░░░░░░░  50 %");
  assert.equal(progressText({ done: 3, total: 4, text: "b.png" }), "███████████████░░░░░  75 %  3 of 4  b.png");
  assert.equal(progressText({ done: 9, total: 4 }), "████████████████████ 100 %  4 of 4");
  assert.equal(progressText("reading"), "reading");
  assert.equal(progressText(17), "17");
  assert.equal(progressText({ done: "x", total: 0 }), '{"done":"x","total":0}');
  assert.equal(progressText(null), "null");
});

function shown(isErrTTY: boolean, ...texts: readonly string[]): string {
  let written = "";
  const terminal: Terminal = {
    env: {},
    stdin: (async function* () {})(),
    out: () => undefined,
    err: (text) => {
      written += text;
    },
    clearErrLine: () => {
      written += "\r\u001b[2K";
    },
    isTTY: false,
    isErrTTY,
  };
  using line = new ProgressLine(terminal);
  for (const text of texts) line.show(text);
  line[Symbol.dispose]();
  return written;
}

test("updates one line in place on a terminal, and otherwise prints a line per update", () => {
  assert.equal(shown(false, "a", "a", "b"), "a\nb\n");
  assert.equal(shown(true, "a", "a", "b"), "\r\u001b[2Ka\r\u001b[2Kb\r\u001b[2K");
  assert.equal(shown(true), "");
});

test("escapes control characters in progress text", () => {
  assert.equal(shown(false, "\u001b[31mred\r"), "\\x1b[31mred\\x0d\n");
});
