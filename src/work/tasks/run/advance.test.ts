import assert from "node:assert/strict";
import { test } from "node:test";
import { ANY_ATTEMPT } from "../../handlers/attempts/life-cycle.ts";
import { advance } from "./advance.ts";
import { isCached, isClosed, NEW_RUN } from "./state.ts";

const reason = new Error("reason");
const abort = (event, mayBeCached = false, facts = {}) => ({
  type: "abort",
  abort: { event, reason },
  facts: { ...ANY_ATTEMPT, source: "task", ...facts },
  mayBeCached,
});

const EVENTS = {
  start: { type: "start", isCleanup: false },
  startCleanup: { type: "start", isCleanup: true },
  return: { type: "return", result: 1, isContinuation: false, hasSteps: true },
  returnWithoutSteps: { type: "return", result: 1, isContinuation: false, hasSteps: false },
  continueWith: { type: "return", result: 1, isContinuation: true, hasSteps: true },
  throw: { type: "throw", thrown: 1 },
  use: { type: "use" },
  evict: { type: "evict" },
  wait: { type: "wait" },
  waitEnded: { type: "waitEnded", mayContinue: true },
  waitEndedWithoutSlot: { type: "waitEnded", mayContinue: false },
  replayed: { type: "replayed" },
  outOfTime: { type: "outOfTime" },
  idle: { type: "idle" },
  stepsFinished: { type: "stepsFinished" },
  timeout: abort("abort"),
  cancel: abort("cancel"),
  drain: abort("drainTimeout"),
  drainWithSteps: abort("drainTimeout", false, { hasWorkLeft: true }),
  drainToFinish: abort("drainTimeout", false, { onShutdown: "finish" }),
  suspend: abort("suspend"),
  suspendAtRest: abort("suspend", true),
  close: { type: "close", failure: null },
  closeFailed: { type: "close", failure: { thrown: 1 } },
  stopped: { type: "stopped" },
  stepsClosed: { type: "stepsClosed" },
  discard: { type: "discard" },
};

const after = (...names) => names.reduce((state, name) => advance(state, EVENTS[name]).state, NEW_RUN);

const STATES = {
  new: NEW_RUN,
  running: after("start"),
  waiting: after("start", "wait"),
  leaving: after("start", "outOfTime"),
  thrown: after("start", "throw"),
  stopping: after("start", "timeout"),
  replaying: after("startCleanup"),
  cleaning: after("startCleanup", "replayed"),
  finishing: after("start", "return"),
  finishingLeaving: after("start", "outOfTime", "return"),
  returned: after("start", "return", "stepsFinished"),
  failing: after("start", "throw", "closeFailed"),
  caching: after("start", "suspendAtRest"),
  cached: after("start", "suspendAtRest", "stepsClosed"),
  closing: after("start", "return", "stepsFinished", "stopped"),
  aborted: after("start", "timeout", "stopped"),
  ended: after("start", "return", "stepsFinished", "stopped", "stepsClosed"),
};

/** The fields that change, and the commands. */
function describe(state, event) {
  const next = advance(state, event);
  if (next === null) return null;
  const show = (value) => value?.event ?? value;
  const changes = Object.entries(next.state).filter(([name, value]) => value !== state[name]);
  const commands = next.commands.map(
    ({ type, commits, isEvicted, needsSlot, isDue }) => type + (commits || isEvicted || needsSlot || isDue ? "!" : ""),
  );
  return [...changes.map(([name, value]) => `${name}=${show(value)}`), ...commands].join(" ");
}

const UNCACHE = "uncache closeSteps abortSignal";
const EVICT = "uncache! closeSteps abortSignal";
const EVICTED = { caching: `stage=closing ${EVICT}`, cached: `stage=ended ${EVICT}` };
const HELD = "new running leaving replaying cleaning";
const SETTLING = "thrown finishing finishingLeaving returned failing closing ended";
const aborts = (event, states) => ({
  [states]: `abort=${event} stop reject stopTimers`,
  ...EVICTED,
  waiting: "suspend evict",
});
const ownAbort = (event) => `stage=running abort=${event} endWait stop reject stopTimers`;
const starts = (change) => ({
  new: change,
  "stopping aborted": "reject",
  caching: `stage=closing ${EVICT} reject`,
  cached: `stage=ended ${EVICT} reject`,
});
const returns = (ending, change) => ({
  "running leaving stopping": change,
  waiting: change.includes("stage")
    ? change.replace(/\S+$/, "endWait! $&")
    : `stage=running ending=${ending} endWait! resolve`,
  aborted: `ending=${ending} reportLateWork`,
  caching: `stage=closing ending=${ending} ${UNCACHE} reportLateWork`,
  cached: `stage=ended ending=${ending} ${UNCACHE} reportLateWork`,
});

/** For each event, what it does in the states that it changes. `!` marks a command whose flag is set. */
const TABLE = {
  start: { ...starts("stage=running callHandler"), cached: "stage=running abort=null continueHandler" },
  startCleanup: starts("stage=replaying isCleanup=true replayHandler"),
  return: returns("returned", "stage=finishing ending=returned finishSteps"),
  returnWithoutSteps: returns("returned", "ending=returned resolve"),
  continueWith: returns("continued", "stage=finishing ending=continued finishSteps"),
  throw: {
    "running leaving stopping": "ending=thrown rethrow",
    waiting: "stage=running ending=thrown endWait! rethrow",
    aborted: "ending=thrown rethrow reportLateWork",
    caching: `stage=closing ending=thrown ${UNCACHE} rethrow reportLateWork`,
    cached: `stage=ended ending=thrown ${UNCACHE} rethrow reportLateWork`,
  },
  use: { waiting: "stage=running endWait!", caching: `stage=closing ${UNCACHE}`, cached: `stage=ended ${UNCACHE}` },
  evict: { ...EVICTED, waiting: "suspend" },
  wait: { running: "stage=waiting lendSlot" },
  waitEnded: { waiting: "stage=running endWait!" },
  waitEndedWithoutSlot: { waiting: "suspend!" },
  replayed: { replaying: "stage=cleaning endReplay" },
  outOfTime: { "running thrown stopping cleaning": "isHandingOver=true", leaving: "" },
  idle: { "leaving finishingLeaving": "handOver" },
  stepsFinished: { finishing: "stage=returned", finishingLeaving: "handOver" },
  timeout: { ...aborts("abort", `${HELD} ${SETTLING}`), waiting: ownAbort("abort") },
  cancel: {
    ...aborts("cancel", "closing ended"),
    "new running leaving thrown finishing finishingLeaving returned failing":
      "abort=cancel keepsResults=true stop reject stopTimers",
  },
  drain: aborts("drainTimeout", HELD),
  drainWithSteps: aborts("drainTimeout", `${HELD} ${SETTLING}`),
  drainToFinish: { ...EVICTED, waiting: "suspend evict" },
  suspend: { ...aborts("suspend", `${HELD} ${SETTLING}`), waiting: ownAbort("suspend") },
  suspendAtRest: {
    ...aborts("suspend", `new leaving replaying cleaning ${SETTLING}`),
    running: "stage=caching abort=suspend cache reject stopTimers",
    waiting: "stage=caching abort=suspend endWait cache reject stopTimers",
  },
  close: {
    [`${HELD} ${SETTLING} stopping aborted`]: "stop",
    caching: "flushSteps",
    waiting: "stage=running endWait stop",
  },
  closeFailed: {
    [`${HELD} thrown finishing finishingLeaving returned`]: "stage=failing awaitSteps",
    failing: "awaitSteps",
    waiting: "stage=failing endWait awaitSteps",
    "stopping closing aborted ended": "stop",
    caching: "flushSteps",
  },
  stopped: {
    [`${HELD} thrown finishing finishingLeaving failing`]: "stage=closing closeSteps",
    returned: "stage=closing closeSteps!",
    waiting: "stage=closing endWait closeSteps",
    stopping: "stage=closing closeSteps abortSignal",
    aborted: "closeSteps abortSignal",
    "closing ended": "closeSteps",
  },
  stepsClosed: { "closing aborted": "stage=ended", caching: "stage=cached" },
  discard: {
    [`${HELD} thrown stopping finishing finishingLeaving failing closing aborted`]: "stage=ended discardSteps",
    returned: "stage=ended discardSteps!",
    ended: "discardSteps",
    waiting: "stage=ended endWait discardSteps",
    "caching cached": `stage=ended ${EVICT} discardSteps`,
  },
};

for (const [name, event] of Object.entries(EVENTS)) {
  test(`${name} in every state`, () => {
    const expected = Object.fromEntries(Object.keys(STATES).map((state) => [state, null]));
    for (const [states, outcome] of Object.entries(TABLE[name]))
      for (const state of states.split(" ")) expected[state] = outcome;
    const actual = Object.entries(STATES).map(([state, value]) => [state, describe(value, event)]);
    assert.deepEqual(Object.fromEntries(actual), expected);
  });
}

const ORDER = "new running waiting replaying cleaning finishing returned failing caching cached closing ended".split(
  " ",
);

test("the table has every stage", () => {
  assert.deepEqual(new Set(Object.values(STATES).map(({ stage }) => stage)), new Set(ORDER));
});

test("every sequence of events keeps the invariants", () => {
  const reached = new Map([[JSON.stringify(NEW_RUN), NEW_RUN]]);
  for (const before of reached.values()) {
    for (const [name, event] of Object.entries(EVENTS)) {
      let { state, commands } = advance(before, event) ?? { state: before, commands: [] };
      if (commands.some(({ type }) => type === "stop")) {
        const stopped = advance(state, EVENTS.stopped);
        [state, commands] = [stopped.state, [...commands, ...stopped.commands]];
      }
      const { stage, isCleanup, ending, abort, isHandingOver } = state;
      const at = `${name} in ${JSON.stringify(before)}`;
      const isContinued = ["waiting", "cached"].includes(before.stage) && stage === "running";
      assert.ok(isContinued || ORDER.indexOf(stage) >= ORDER.indexOf(before.stage), at);
      assert.ok(before.stage === "new" || isCleanup === before.isCleanup, at);
      assert.ok(
        isCleanup
          ? stage !== "running" && stage !== "waiting" && ending === null
          : !["replaying", "cleaning"].includes(stage),
        at,
      );
      assert.ok(before.ending === null || ending === before.ending, at);
      assert.ok(!["finishing", "returned"].includes(stage) || ["returned", "continued"].includes(ending), at);
      assert.ok(before.abort === null || abort === before.abort || isContinued, at);
      assert.ok(abort === null || isClosed(state) || isCached(state), at);
      assert.ok(!isCached(state) || (abort.event === "suspend" && ending === null && !isHandingOver), at);
      assert.ok(isHandingOver || !before.isHandingOver, at);
      assert.ok(!isHandingOver || !commands.some(({ commits }) => commits), at);
      assert.ok(!state.keepsResults || abort.event === "cancel", at);
      assert.ok(stage !== "waiting" || (abort === null && ending === null && !isHandingOver), at);
      reached.set(JSON.stringify(state), state);
    }
  }
  assert.deepEqual(new Set(Array.from(reached.values(), ({ stage }) => stage)), new Set(ORDER));
});
