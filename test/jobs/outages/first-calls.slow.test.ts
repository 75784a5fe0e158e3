/** The first call of a client or an object waits through an outage as a later one does, and no longer. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { MAX_WRITES_PER_LEASE } from "../../../src/client/session/ttl-leases.ts";
import { Quorate } from "../../../src/core.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { testCluster } from "../../../src/testkit/test-cluster.ts";
import { ACQUISITIONS, ALL_CALLS, type Calls, keys, WRITES } from "./first-calls.ts";

const OUTAGE_MS = 22_000;
const PATIENT = { timeoutMs: 90_000 };
/** These also start work that lasts as long as their client. */
const WITH_BACKGROUND = /^(saga|tcc|transaction|submit, encrypted)$/;

const NO_LIMIT = { outageTimeoutMs: Number.POSITIVE_INFINITY };

/** Gives each call its own client. */
async function setUp(t, calls: Calls, { members = 1, client = {} } = {}) {
  const cluster = await testCluster({ members, clock: "manual" });
  t.after(() => cluster.close());
  const rows = [];
  for (const [title, call] of Object.entries(calls)) rows.push({ title, call, q: await cluster.connect(client) });
  await cluster.advance(100);
  const stop = async () => {
    for (const member of cluster.members.slice(0, 2)) member.crash();
    await cluster.advance(3_000);
  };
  const restart = async () => {
    for (const member of cluster.members.slice(0, 2)) await member.restart();
  };
  return { cluster, rows, stop, restart };
}

/** Starts the calls, and returns a function that asserts their current outcomes. */
function start(rows, options) {
  const outcomes = new Map();
  for (const [at, { title, call, q }] of rows.entries()) {
    outcomes.set(title, "pending");
    (async () => await call(q, `n${at}`, options))().then(
      () => outcomes.set(title, "done"),
      (error) => outcomes.set(title, `${error.code}: ${error.message}`),
    );
  }
  return (expected: RegExp) => {
    const others = [...outcomes].filter(([, outcome]) => !expected.test(outcome));
    assert.ok(others.length === 0, `expected ${expected}:\n${others.map((each) => each.join(": ")).join("\n")}`);
  };
}

function onRequest({ store }, listener): void {
  for (const method of ["range", "txn", "put", "grantLease"]) {
    const send = store[method].bind(store);
    store[method] = async (...args) => {
      listener(...args);
      return await send(...args);
    };
  }
}

for (const [limit, calls, options] of [
  ["a timeout", ALL_CALLS, () => PATIENT],
  ["a signal", { ...WRITES, ...ACQUISITIONS }, () => ({ signal: new AbortController().signal })],
  ["no limit", WRITES, () => ({})],
] as const) {
  for (const fault of ["a crash", "a partition", ...(calls === WRITES ? ["a lost quorum"] : [])]) {
    test(`a first call with ${limit} waits through ${fault}`, async (t) => {
      const [members, client] = [fault === "a lost quorum" ? 3 : 1, limit === "no limit" ? NO_LIMIT : {}];
      const { cluster, rows, stop, restart } = await setUp(t, calls, { members, client });
      if (fault === "a partition") cluster.isolate(cluster.members[0]);
      else await stop();
      const expect = start(rows, options());
      await cluster.advance(OUTAGE_MS);
      expect(/^pending/);
      if (fault === "a partition") cluster.heal();
      else await restart();
      await cluster.advance(15_000);
      expect(/^done/);
    });
  }
}

test("a write waits for its other requests once the session and the settings are known", async (t) => {
  const { cluster, rows, stop, restart } = await setUp(t, WRITES, { client: NO_LIMIT });
  for (const [at, { title, q }] of rows.entries()) {
    const call = title.startsWith("submit") ? WRITES.submit : WRITES.send;
    await cluster.play(call(q, `n${at}`, {}));
  }
  await stop();
  const expect = start(rows, {});
  await cluster.advance(OUTAGE_MS);
  await restart();
  await cluster.advance(15_000);
  expect(/^done/);
});

test("callers that share a request each end at their own time", async (t) => {
  const { saga: _saga, tcc: _tcc, ...calls } = { ...WRITES, ...ACQUISITIONS };
  const { cluster, rows, stop, restart } = await setUp(t, calls);
  await stop();
  const controller = new AbortController();
  const [short, aborted, patient] = [{ timeoutMs: 7_000 }, { signal: controller.signal }, PATIENT].map((options) =>
    start(rows, options),
  );
  await cluster.advance(6_900);
  short(/^pending/);
  await cluster.advance(200);
  short(/^(TIMEOUT|OUTCOME_UNKNOWN)/);
  await cluster.advance(5_000);
  aborted(/^pending/);
  controller.abort();
  await cluster.advance(10);
  aborted(/^(ABORTED|OUTCOME_UNKNOWN)/);
  await restart();
  await cluster.advance(15_000);
  patient(/^done/);
  for (const [at, { title, q }] of rows.entries())
    if (/^(per-writer )?counter$/i.test(title)) assert.equal(await cluster.play(q.counter(`n${at}`).get()), 1n);
});

test("outageTimeoutMs ends a first call", async (t) => {
  const { cluster, rows, stop } = await setUp(t, WRITES);
  await stop();
  const expect = start(rows, {});
  await cluster.advance(14_000);
  expect(/^pending/);
  await cluster.advance(2_000);
  expect(/^(TIMEOUT.*outageTimeoutMs|OUTCOME_UNKNOWN)/);
});

test("a counter's timeout names the last failure", async (t) => {
  const { cluster, rows, stop } = await setUp(t, { counter: WRITES.counter });
  await stop();
  const timed = start(rows, { timeoutMs: 8_000 });
  await cluster.advance(8_100);
  timed(/^TIMEOUT.*last failure.*ECONNREFUSED/);
});

test("a timeout names the last failure, and an acquisition without a limit does not wait", async (t) => {
  const { cluster, rows, stop } = await setUp(t, ACQUISITIONS);
  await stop();
  const [timed, unlimited] = [start(rows, { timeoutMs: 8_000 }), start(rows, {})];
  await cluster.advance(5_100);
  unlimited(/^UNAVAILABLE/);
  await cluster.advance(3_000);
  timed(/^TIMEOUT.*no member can be reached/);
});

for (const end of ["its callers have left", "the client is closed"]) {
  test(`no request is repeated after ${end}`, async (t) => {
    const { cluster, rows, stop } = await setUp(t, ALL_CALLS);
    await stop();
    const expect = start(rows, end === "the client is closed" ? PATIENT : { timeoutMs: 7_500 });
    await cluster.advance(7_000);
    if (end === "the client is closed")
      await cluster.play(Promise.all(rows.map(({ q }) => q.close({ timeoutMs: 100 }))));
    await cluster.advance(600);
    expect(end === "the client is closed" ? /^CLOSED/ : /^(TIMEOUT|OUTCOME_UNKNOWN|UNAVAILABLE|TRANSACTION_ABORTED)/);
    const active = new Set();
    for (const { title, q } of rows) if (!WITH_BACKGROUND.test(title)) onRequest(q, () => active.add(title));
    await cluster.advance(30_000);
    assert.deepEqual([...active], []);
  });
}

test("a refused login is reported at once", async (t) => {
  // The runner of a saga would report it too, as an uncaught error.
  const { saga: _saga, tcc: _tcc, ...calls } = ALL_CALLS;
  const { cluster, rows } = await setUp(t, calls);
  for (const { q } of rows)
    onRequest(q, () => {
      throw new QuorateError("UNAUTHENTICATED", GrpcStatus.unauthenticated, "wrong password");
    });
  const expect = start(rows, PATIENT);
  await cluster.advance(1);
  expect(/^(UNAUTHENTICATED|TRANSACTION_ABORTED).*wrong password$/);
});

test("a slow store completes every first call, also after a caller with a short timeout has left", async () => {
  const world = new MemoryWorld();
  const rows = Object.entries(ALL_CALLS).map(([title, call]) => {
    const { store } = world.client();
    store.faults.latencyMs = () => 1_500;
    return { title, call, q: new Quorate(store, { sessionTtlMs: 60_000 }) };
  });
  start(
    rows.filter(({ title }) => !WITH_BACKGROUND.test(title)),
    { timeoutMs: 500 },
  );
  await world.advance(1_000);
  const expect = start(rows, PATIENT);
  await world.advance(60_000);
  expect(/^done/);
});

for (const hasIds of [false, true]) {
  test(`sends that wait for ${hasIds ? "several leases" : "the queue's settings"} keep their order`, async (t) => {
    const { cluster, stop, restart } = await setUp(t, {});
    const queue = (await cluster.connect()).queue("orders", { partitions: 1 });
    if (hasIds) await cluster.play(queue.send("first"));
    await stop();
    const sent: Promise<unknown>[] = [];
    const stored: number[] = [];
    for (let round = 0; round < 6; round++) {
      for (let n = 0; n < (hasIds ? MAX_WRITES_PER_LEASE / 2 : 2); n++) {
        const at = sent.length;
        sent.push(queue.send("1", hasIds ? { id: `${at}` } : {}).then(() => stored.push(at)));
      }
      await cluster.advance(1_000);
    }
    await restart();
    await cluster.play(Promise.all(sent));
    assert.equal(
      stored.findIndex((value, at) => value !== at),
      -1,
    );
  });
}

test("a first submission sends no plain text to an encrypted type after an outage", async (t) => {
  const { cluster, stop, restart } = await setUp(t, {});
  const [owner, q] = [await cluster.connect(), await cluster.connect(NO_LIMIT)];
  await cluster.play(owner.tasks.type("mail", { codec: encrypted({ keys }) }).submit(1));
  await stop();
  let writes = 0;
  onRequest(q, ({ success = [] }) => (writes += success.filter(({ type }) => type !== "range").length));
  const refused = assert.rejects(q.tasks.type("mail").submit("secret"), { code: "ENCRYPTION_KEY_MISSING" });
  await cluster.advance(OUTAGE_MS);
  await restart();
  await cluster.play(refused);
  assert.equal(writes, 0);
});
