// Needs its own process: it replaces Error.prepareStackTrace.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { fullStackOf, hideStackFrames } from "./stack-frames.ts";

const FRAME = /\n {4}at .*stack-frames\.test\.ts:\d+/;

test("a stack has no frames, but its report has", () => {
  using _hidden = hideStackFrames();
  for (const error of [new TypeError("wrong"), new DOMException("aborted", "AbortError")]) {
    assert.match(fullStackOf(error), FRAME);
    assert.doesNotMatch(error.stack, /\n/);
  }
  assert.equal(fullStackOf("text"), "text");
});

test("frames return when the last of two overlapping runs ends", () => {
  const [first, second] = [hideStackFrames(), hideStackFrames()];
  first[Symbol.dispose]();
  assert.equal(new Error("wrong").stack, "Error: wrong");
  second[Symbol.dispose]();
  assert.match(String(new Error("wrong").stack), FRAME);
});

test("an unhandled rejection is printed with its frames", () => {
  const program = `import { hideStackFrames, restoreFrames } from ${JSON.stringify(import.meta.resolve("./stack-frames.ts"))};
    hideStackFrames();
    process.on("uncaughtExceptionMonitor", restoreFrames);
    (async function faulty() { throw new Error("wrong"); })();`;
  assert.match(spawnSync(process.execPath, ["-e", program], { encoding: "utf8" }).stderr, /wrong\n +at faulty /);
});
