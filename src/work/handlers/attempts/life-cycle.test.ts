/** Checks every pair of a phase and an event, for every kind of attempt. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { actionOf, advance, conclude } from "./life-cycle.ts";

const VALUES = {
  source: ["task", "queue", "topic", "broker"],
  onShutdown: ["default", "manual", "finish", "requeue"],
  hasStarted: [true, false],
  isLast: [true, false],
  isAbortable: [true, false],
  isInBatch: [true, false],
};
const ATTEMPTS = Object.entries(VALUES).reduce(
  (attempts, [name, values]) => attempts.flatMap((attempt) => values.map((value) => ({ ...attempt, [name]: value }))),
  [{}],
);

/** What follows each event: for a held attempt, for a held last attempt, and for one that is settling. */
const PAIRS = {
  settle: ["settling", "settling", "-"],
  commit: ["-", "-", "over"],
  refuse: ["-", "-", "held"],
  return: ["settling complete", "settling complete", "-"],
  continue: ["settling continue", "settling continue", "-"],
  snooze: ["settling snooze", "settling snooze", "-"],
  throw: ["settling retry", "settling fail", "-"],
  throwFinal: ["settling fail", "settling fail", "-"],
  throwStored: ["settling fail", "settling fail", "-"],
  undecryptable: ["settling fail", "settling fail", "-"],
  throwInBatch: ["settling split", "settling fail", "-"],
  suspend: ["over suspend", "over suspend", "over"],
  cancel: ["over cancel", "over cancel", "over"],
  abort: ["over retry", "over fail", "over"],
  deadline: ["over fail", "over fail", "over"],
  handOver: ["over release", "over release", "over"],
  postpone: ["over postpone", "over postpone", "over postpone"],
  lose: ["over abandon", "over abandon", "over"],
  expire: ["over redeliver", "over redeliver", "-"],
  storeError: ["over release", "over redeliver", "-"],
};

const SHUTDOWN_EVENTS = ["close", "drainTimeout", "hostTimeout", "shortGrace", "longGrace"];
/**
 * A group for each of those events, with the initial of the action for an attempt that is abortable; not abortable; last
 * and abortable; last and not abortable.
 */
const SHUTDOWNS = [
  ["default", ["task"], "---- rrr- rrr- r--- rrff"],
  ["default", ["queue"], "---- ---- r--- r--- rrff"],
  ["default", ["topic"], "---- ---- ---- r--- rrff"],
  ["default", ["broker"], "---- ---- ---- a--- aaff"],
  ["manual", ["queue", "topic"], "---- ---- ---- rr-- rrff"],
  ["manual", ["broker"], "---- ---- ---- aa-- aaff"],
  ["finish", ["task", "queue", "topic"], "---- ---- ---- ---- rrff"],
  ["finish", ["broker"], "---- ---- ---- ---- aaff"],
  ["requeue", VALUES.source, "---- rrrr rrrr rrrr rrrr"],
] as const;

const textOf = (next) => (next === null ? "-" : `${next.phase} ${next.action ?? ""}`.trim());

test("apart from a shutdown, an event does the same on every source", () => {
  for (const [event, [held, last, settling]] of Object.entries(PAIRS)) {
    for (const attempt of ATTEMPTS) {
      let expected = attempt.isLast ? last : held;
      if (!attempt.hasStarted && ["expire", "storeError"].includes(event)) expected = "over release";
      if (attempt.isInBatch && expected === "over retry") expected = "over redeliver";
      const seen = ["held", "settling", "over"].map((phase) => textOf(advance(phase, event, attempt)));
      assert.deepEqual(seen, [expected, settling, "-"], `${event} of ${JSON.stringify(attempt)}`);
    }
  }
});

test("an abort overrules the end of a task's run as the table says", () => {
  const errors = ["throw", "snooze", "throwFinal", "throwStored"];
  const endings = [...errors, "return", "continue"];
  const overruled = {
    suspend: [],
    abort: ["throw"],
    deadline: ["throw"],
    cancel: errors,
    handOver: errors,
    longGrace: errors,
    postpone: endings,
    lose: endings,
  };
  for (const [abortedBy, expected] of Object.entries(overruled)) {
    const seen = endings.filter((ending) => conclude(ending, abortedBy, ATTEMPTS[0]).event === abortedBy);
    assert.deepEqual(seen, expected, abortedBy);
  }
});

test("a shutdown interrupts the steps that a handler has left running", () => {
  for (const attempt of ATTEMPTS) {
    for (const event of SHUTDOWN_EVENTS)
      assert.deepEqual(advance("settling", event, { ...attempt, hasWorkLeft: true }), advance("held", event, attempt));
  }
});

test("a shutdown follows the table of policies", () => {
  const kinds = [false, true].flatMap((isLast) => [true, false].map((isAbortable) => ({ isLast, isAbortable })));
  for (const [onShutdown, sources, expected] of SHUTDOWNS) {
    for (const source of sources) {
      const initials = (event) =>
        kinds.map((kind) => actionOf(event, { source, onShutdown, hasStarted: true, ...kind })?.[0] ?? "-").join("");
      assert.equal(SHUTDOWN_EVENTS.map(initials).join(" "), expected, `${onShutdown} on a ${source}`);
    }
  }
});

test("a shutdown changes no outcome, and never fails an attempt that has not started", () => {
  for (const attempt of ATTEMPTS) {
    for (const event of SHUTDOWN_EVENTS) {
      assert.equal(advance("settling", event, attempt) ?? advance("over", event, attempt), null);
      assert.equal(advance("held", event, attempt)?.phase ?? "over", "over");
      if (!attempt.hasStarted) assert.notEqual(actionOf(event, attempt), "fail");
    }
    assert.equal(actionOf("close", attempt) === null, attempt.hasStarted);
  }
});
