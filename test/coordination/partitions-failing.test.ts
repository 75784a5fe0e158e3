/** How partitions whose handlers keep failing are stored, counted and shown. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { getLock, listLocks } from "../../src/dashboard/server/routes/locks.ts";
import { getOverview } from "../../src/dashboard/server/routes/overview.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { createMonitor } from "../../src/integrations/monitoring/index.ts";
import { Fleet, TTL_MS, untilAborted } from "./partition-fleet.ts";

process.removeAllListeners("warning");
const FAILING = "partitions/rooms//failing/";
const fail = () => Promise.reject(new Error("database down"));

test("the metric and the dashboard show failing partitions, with their process and error", async () => {
  const fleet = new Fleet();
  await fleet.start("healthy");
  await fleet.start("broken", { handler: fail });
  await fleet.advance(8_000);
  const { q } = fleet.connect();
  const metrics = await fleet.runUntil(createMonitor(q).metrics());
  assert.match(metrics, /^quorate_partitions_failing\{quorate_partitions_name="rooms"\} 6$/m);
  const context = { q, call: { signal: new AbortController().signal, timeoutMs: 10_000 } };
  const { rows } = await fleet.runUntil(listLocks.run({ kind: "partitions" }, context));
  assert.deepEqual(rows[0].partitions, { name: "rooms", count: 12, unowned: 0, failing: 6, members: 2 });
  const { partitions } = await fleet.runUntil(getLock.run({ kind: "partitions", name: "rooms" }, context));
  assert.deepEqual(
    partitions.page.rows.map(({ owner, failure }) => [owner.value, failure?.error]),
    [...Array(6).fill(["broken", "Error: database down"]), ...Array(6).fill(["healthy", undefined])],
  );
  const checks = await fleet.runUntil(getOverview.run({ attention: true }, context));
  const [{ problem }] = checks.find(({ name }) => name === "Partitions").findings;
  assert.deepEqual([problem, fleet.shares], ["has a failing handler for 6 of 12 partitions", { healthy: 6 }]);
});

for (const [title, handler] of Object.entries({
  "one failure": (owned, _, run) => (run === 1 ? fail() : untilAborted(owned)),
  "a short burst of failures": (owned, _, run) => (run <= 4 ? fail() : untilAborted(owned)),
  "a failure every six minutes": (_, { sleep }) => sleep(360_000).then(fail),
  "a failed save": (owned) => untilAborted(owned).then(fail),
})) {
  test(`${title} causes no write`, async () => {
    const fleet = Object.assign(new Fleet(), { count: 1 });
    const { stop } = await fleet.start("a", { handler: (...args) => handler(...args, fleet.runs.length) });
    const { revision } = fleet.server.keyspace;
    await fleet.advance(title.includes("minutes") ? 1_200_000 : 60_000);
    assert.equal(fleet.server.keyspace.revision, revision);
    stop.abort();
    await fleet.advance(6_000);
    assert.equal(fleet.server.keyspace.revision, revision + 2, "the member and the lock are deleted");
  });
}

test("a handler that always fails after a long timeout is failing throughout", async () => {
  const fleet = Object.assign(new Fleet(), { count: 1 });
  await fleet.start("a", { handler: (_, { sleep }) => sleep(60_000).then(fail) });
  await fleet.advance(185_000);
  for (let samples = 0; samples < 12; samples++) {
    assert.equal((await fleet.failures()).size, 1);
    await fleet.advance(10_000);
  }
});

for (const [event, [end, withinMs, remaining = 0]] of Object.entries({
  "a run that returns": [(state) => (state.handler = () => undefined), 14_000],
  "a run that lasts": [(state) => (state.handler = untilAborted), 44_000],
  "a handover": [({ fleet }) => fleet.start("b"), 1_100, 6],
  "a stop": [({ stop }) => stop.abort(), 50],
  "the client's close": [({ q }) => void q.close(), 50],
  "a crash": [({ kill }) => kill(), TTL_MS],
  "an outage": [
    (state) => {
      state.handler = (owned) => (owned.hold === state.fleet.runs[0].hold ? fail() : untilAborted(owned));
      return state.fleet.outage([state], 2 * TTL_MS);
    },
    2_000,
  ],
})) {
  test(`a partition is no longer failing after ${event}`, async () => {
    const state = { fleet: new Fleet(), handler: fail };
    const { fleet } = state;
    Object.assign(state, await fleet.start("a", { handler: (owned) => state.handler(owned) }));
    await fleet.advance(8_000);
    assert.equal((await fleet.failures()).size, 12);
    await end(state);
    await fleet.advance(withinMs);
    assert.deepEqual([(await fleet.failures()).size, fleet.keys(FAILING).length], [remaining, Math.sign(remaining)]);
  });
}

test("256 partitions with long and changing errors cause few and small writes", async () => {
  const fleet = Object.assign(new Fleet(), { count: 256 });
  const handler = () => Promise.reject(`${fleet.runs.length} <b>"\n\ud800${"é".repeat(5_000)}`);
  const { q } = await fleet.start("a", { handler });
  const stored = () => fleet.runUntil(q.kv.get(fleet.keys(FAILING)[0]));
  await fleet.advance(10_000);
  const first = await stored();
  assert.ok(first.version <= 5 && Buffer.byteLength(first.value) < 3_500, `${first.version} ${first.value}`);
  const errors = [...(await fleet.failures()).values()].map(({ error }) => error);
  assert.deepEqual([errors.length, errors.filter((error) => /^\d+ <b>"\n\ud800é+…$/.test(error)).length], [256, 5]);
  await fleet.advance(70_000);
  const later = await stored();
  assert.deepEqual([later.version, later.value === first.value], [first.version + 1, false]);
});

test("a lost response leaves no report behind, and a full store only delays one", async (t) => {
  const fleet = new Fleet();
  const { store, stop, ended } = await fleet.start("a", { handler: fail });
  const full = new QuorateError("NO_SPACE", GrpcStatus.resourceExhausted, "full", { retryable: false });
  const txn = t.mock.method(store, "txn", () => Promise.reject(full));
  await fleet.advance(10_000);
  assert.equal(fleet.warned("cannot store which partitions").length, 1);
  txn.mock.restore();
  store.faults.nextWrites({ lateMs: 65_000 });
  await fleet.advance(65_000);
  assert.deepEqual([(await fleet.failures()).size, new Set(fleet.runs.map(({ hold }) => hold)).size], [12, 12]);
  stop.abort();
  await fleet.runUntil(ended);
  await fleet.advance(65_000);
  assert.deepEqual(fleet.keys("partitions/"), ["partitions/rooms//count"]);
});

test("a value of another form counts as no failure", async () => {
  const fleet = new Fleet();
  const { q } = await fleet.start("a");
  const values = ["", "null", "{}", "[1]", '[{"error":1,"partitions":[-1,"2",3,12]}]'];
  for (const [at, value] of values.entries()) await fleet.runUntil(q.kv.put(`${FAILING}${at}`, value));
  assert.deepEqual([...(await fleet.failures())], [[3, { member: "4", error: "" }]]);
});
