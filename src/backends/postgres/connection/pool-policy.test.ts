import assert from "node:assert/strict";
import { test } from "node:test";
import { QUEUES } from "./loans.ts";
import { choose, chooseSubstitute, isSurplus, type PoolState } from "./pool-policy.ts";

const NOW = 100_000;

/** A pool whose idle connections last responded `idleMs` ago, and whose oldest renewal has run for `leaseMs`. */
function pool({ idleMs = [], call = 0, background = 0, lease = 0, longPoll = 0, leaseMs = 0, ...rest }): PoolState {
  const connections = idleMs.length + call + lease + longPoll;
  return {
    now: NOW,
    maxCalls: 4,
    total: Infinity,
    reserved: 1,
    connections,
    open: connections,
    idle: idleMs.map((ms) => ({ since: NOW - ms })),
    loans: { call, background, lease, longPoll },
    oldestLeaseAt: lease > 0 ? NOW - leaseMs : null,
    isRefused: false,
    isStalled: false,
    timedOutAt: -Infinity,
    isBusy: false,
    ...rest,
  };
}

// Each row has the choice for a statement that has just arrived, and then for one that is overdue.
for (const [rule, queue, state, expected] of [
  ["a call takes the last idle connection", "call", { idleMs: [0, 0, 0] }, [2, 2]],
  ["a call leaves the only idle connection to leases", "call", { idleMs: [0] }, ["open", "open"]],
  ["a call takes it if the client has no lease", "call", { idleMs: [0], reserved: 0 }, [0, 0]],
  ["a call takes it while a renewal has its own", "call", { idleMs: [0], lease: 1 }, [0, 0]],
  ["a call takes it if the server allows no other", "call", { idleMs: [0], isRefused: true }, [0, 0]],
  ["a third call opens a connection only if overdue", "call", { idleMs: [0], call: 2 }, ["wait", "open"]],
  ["a lasting load opens it at once", "call", { idleMs: [0], call: 2, isBusy: true }, ["open", "open"]],
  ["a call does not wait for background work", "call", { idleMs: [0], call: 2, background: 2 }, ["open", "open"]],
  ["calls stay within their limit", "call", { idleMs: [0, 0], call: 4, isBusy: true }, ["wait", "wait"]],
  ["calls leave a part of the total to leases", "call", { call: 1, total: 2 }, ["wait", "wait"]],
  ["a call opens none after a refusal", "call", { call: 1, isRefused: true }, ["wait", "wait"]],
  ["a call opens none while another is overdue to open", "call", { call: 1, isStalled: true }, ["wait", "wait"]],
  ["an empty pool tries again after a refusal", "call", { isRefused: true }, ["open", "open"]],
  ["background work uses one connection", "background", { idleMs: [0, 0], call: 1, background: 1 }, ["wait", 1]],
  ["background work leaves one to calls", "background", { call: 3, background: 3, isBusy: true }, ["wait", "wait"]],
  ["a renewal takes the first idle connection", "lease", { idleMs: [0, 0], call: 4 }, [0, 0]],
  ["a renewal does not wait for calls", "lease", { call: 4 }, ["open", "open"]],
  ["a renewal waits briefly for another", "lease", { lease: 1, leaseMs: 199 }, ["wait", "open"]],
  ["an overdue renewal discredits older responses", "lease", { idleMs: [900, 5], lease: 1, leaseMs: 500 }, [1, 1]],
  ["a renewal then opens a connection", "lease", { idleMs: [900], lease: 1, leaseMs: 500 }, ["open", "open"]],
  ["a renewal replaces one at the total", "lease", { call: 1, lease: 1, leaseMs: 500, total: 2 }, ["wait", "replace"]],
  ["leases and the long poll share four", "lease", { idleMs: [0], lease: 3, longPoll: 1 }, ["wait", "wait"]],
  ["the long poll replaces none", "longPoll", { call: 1, lease: 1, total: 2 }, ["wait", "wait"]],
] as const) {
  test(rule, () => assert.deepEqual([choose(pool(state), queue, false), choose(pool(state), queue, true)], expected));
}

test("no choice exceeds the total or the limit for calls, or names a missing connection", () => {
  const ranges = {
    idleMs: [[], [0], [900, 0]],
    call: [0, 1, 2, 4],
    lease: [0, 1],
    leaseMs: [0, 500],
    total: [2, 3, 6],
    reserved: [0, 1],
    isRefused: [false, true],
    isStalled: [false, true],
    isBusy: [false, true],
  };
  const states = Object.entries(ranges).reduce(
    (all, [name, values]) => all.flatMap((state) => values.map((value) => ({ ...state, [name]: value }))),
    [{}],
  );
  for (const state of states.map(pool)) {
    for (const queue of QUEUES) {
      for (const choice of [choose(state, queue, false), choose(state, queue, true)]) {
        const what = `${choice} for ${queue} in ${JSON.stringify(state)}`;
        if (choice === "open") assert.ok(state.connections < state.total, what);
        if (choice === "replace") assert.equal(queue, "lease", what);
        if (typeof choice === "number") assert.ok(choice in state.idle, what);
        if (choice !== "wait" && (queue === "call" || queue === "background"))
          assert.ok(state.loans.call < Math.min(state.maxCalls, state.total - state.reserved), what);
      }
    }
  }
});

test("a lease's substitute has responded since the lease asked, and a call's may be the only open one", () => {
  assert.equal(chooseSubstitute(pool({ idleMs: [900, 5] }), "lease", NOW - 200), 1);
  assert.equal(chooseSubstitute(pool({ idleMs: [900] }), "lease", NOW - 200), null);
  assert.equal(chooseSubstitute(pool({ idleMs: [900], call: 1, open: 1 }), "call", NOW - 200), 0);
  assert.equal(chooseSubstitute(pool({ idleMs: [900], call: 2, open: 2 }), "call", NOW - 200), null);
});

test("for a while after a timeout, a call leaves the last connection to leases, unless the server has refused another", () => {
  const after = (ms, rest) => choose(pool({ idleMs: [0], timedOutAt: NOW - ms, ...rest }), "call", true);
  assert.deepEqual([after(9_999, { isStalled: true }), after(10_000, { isStalled: true })], ["wait", 0]);
  assert.equal(after(0, { isRefused: true }), 0);
});

test("the pool shrinks to three connections after a load, and to two after 30 s without use", () => {
  const closes = (open: number, idleMs: number, isLoadGone: boolean) =>
    isSurplus(pool({ open }), NOW - idleMs, isLoadGone);
  assert.deepEqual([closes(4, 0, false), closes(4, 0, true), closes(3, 29_999, true)], [false, true, false]);
  assert.deepEqual([closes(3, 30_000, false), closes(2, 30_000, true)], [true, false]);
});
