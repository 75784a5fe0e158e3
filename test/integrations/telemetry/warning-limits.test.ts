import assert from "node:assert/strict";
import { test } from "node:test";
import { logOf, warnOnce } from "../../../src/shared/arguments/warning.ts";

/** `take` returns the number of new warnings by code, which must be the same for the process and the logger. */
function setUp(t) {
  const [emitted, logged] = [[], []];
  t.mock.method(process, "emitWarning", (_message, { code }) => emitted.push(code));
  const clock = { ms: 0, wallClock: () => clock.ms };
  const log = logOf(clock);
  t.after(log.attach({ debug() {}, info() {}, error() {}, warn: ({ code }) => logged.push(code) }));
  logged.length = 0;
  const take = () => {
    assert.deepEqual(logged.splice(0), emitted);
    return Object.fromEntries(Array.from(Map.groupBy(emitted.splice(0), String), ([code, all]) => [code, all.length]));
  };
  return { clock, log, take };
}

test("a frequent warning is suppressed for ten minutes, says so, and hides no other code", (t) => {
  const { clock, log, take } = setUp(t);
  for (let n = 0; n < 1_500; n++) log.warnOnce(`task ${n}`, "QUORATE_LISTENER_ERROR");
  assert.deepEqual(take(), { QUORATE_LISTENER_ERROR: 1_000, QUORATE_WARNINGS_SUPPRESSED: 1 });
  for (const [ms, expected] of [
    [599_999, { QUORATE_CLEANUP_FAILED: 1 }],
    [600_000, { QUORATE_LISTENER_ERROR: 1 }],
    [6_000_000, {}],
  ]) {
    clock.ms = ms;
    log.warnOnce("task 1", "QUORATE_CLEANUP_FAILED");
    log.warnOnce("a later task", "QUORATE_LISTENER_ERROR");
    assert.deepEqual(take(), expected);
  }
});

test("generated option names hide no other warning", (t) => {
  const { take } = setUp(t);
  for (let n = 0; n < 1_500; n++) warnOnce(`option ${n}`, "QUORATE_IGNORED_OPTION");
  warnOnce("a number", "QUORATE_INEXACT_NUMBER");
  assert.deepEqual(take(), {
    QUORATE_IGNORED_OPTION: 1_000,
    QUORATE_WARNINGS_SUPPRESSED: 1,
    QUORATE_INEXACT_NUMBER: 1,
  });
});
