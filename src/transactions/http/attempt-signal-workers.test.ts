import assert from "node:assert/strict";
import { test } from "node:test";
import { attemptSignal } from "./attempt-signal.ts";

test("the caller's signal aborts a request if listeners get the global object as `this`, as on Cloudflare Workers", () => {
  const caller = new AbortController();
  const add = caller.signal.addEventListener.bind(caller.signal);
  caller.signal.addEventListener = (type, listener) => add(type, listener.bind(globalThis));
  const attempt = attemptSignal(3_600_000, caller.signal);
  caller.abort("stop");
  attempt.release();
  assert.equal(attempt.signal.reason, "stop");
});
