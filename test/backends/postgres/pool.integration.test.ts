/** Tests the pool's policy in virtual time, with connections that lead nowhere. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { Logins } from "../../../src/backends/postgres/connection/logins.ts";
import { Pool } from "../../../src/backends/postgres/connection/pool.ts";
import { OPERATION, SESSION_WRITE } from "../../../src/client/context/admission.ts";
import { OperationContext } from "../../../src/client/context/operation-context.ts";
import { ManualClock } from "../../../src/shared/grpc/testing/manual-clock.ts";
import { warningsWith } from "./clients.ts";

function fixture(size = 4, limit = 100, isEager = false) {
  const clock = new ManualClock();
  const server = { limit, open: 0, peak: 0, refused: 0 };
  const dial = () => {
    const close = () => {
      if (connection.isOpen) server.open--;
      connection.isOpen = false;
    };
    const connection = { isOpen: server.open < server.limit, end: close, destroy: close };
    if (connection.isOpen) server.peak = Math.max(server.peak, ++server.open);
    else server.refused++;
    const refusal = Object.assign(new Error("too many clients"), { code: "53300", severity: "FATAL" });
    return { connection, opened: connection.isOpen ? Promise.resolve() : Promise.reject(refusal) };
  };
  const pool = new Pool({ name: "the server", dial, logins: new Logins(clock) }, clock, size, isEager);
  /** Resolves to how long it waited for a connection. */
  const use = async (ms: number, purpose = "call", timeoutMs = 60_000) => {
    using ctx = OperationContext.forRequest(clock, { label: "get", timeoutMs }, () => undefined);
    const since = clock.now();
    const work = (_, waitedMs = clock.now() - since) => new Promise((done) => clock.after(ms, () => done(waitedMs)));
    return await pool.use(ctx, work, false, purpose);
  };
  const calls = (count: number, ms: number) => Promise.all(Array.from({ length: count }, () => use(ms)));
  const pass = async (ms: number) => {
    await settle();
    for (let left = ms; left > 0; left -= 5) {
      clock.advance(5);
      await settle();
    }
  };
  return { clock, pool, server, use, calls, pass };
}

test("a start-up, a long poll and renewals share three connections", async () => {
  const { server, use, calls, pass } = fixture();
  const starting = [calls(30, 40), use(40, "lease"), use(40, "lease")];
  await pass(3_000);
  await Promise.all(starting);
  for (let n = 0; n < 10; n++) {
    const running = [use(1_400, "longPoll"), use(5, "lease"), calls(5, 5)];
    await pass(1_450);
    assert.equal((await Promise.all(running))[1], 0);
  }
  assert.equal(server.peak, 3);
});

for (const size of [1, 4, 16]) {
  test(`a lasting load gets ${size} connections, a renewal another, and they close within 3 s`, async () => {
    const { server, use, calls, pass } = fixture(size);
    const burst = calls(100 * size, 5);
    await pass(250);
    assert.equal(server.open, size);
    const renewal = use(5, "lease");
    await pass(500);
    await burst;
    assert.deepEqual([await renewal, server.peak], [0, size + 1]);
    await pass(3_000);
    assert.ok(server.open <= 3);
    await pass(30_000);
    assert.equal(server.open, 2);
  });
}

test("only an eager pool serves a short burst at once, and keeps its connections for the next", async () => {
  for (const [isEager, expected] of [
    [true, { unqueued: 20, open: 21 }],
    [false, { unqueued: 2, open: 3 }],
  ] as const) {
    const { clock, server, use, calls, pass } = fixture(20, 100, isEager);
    const [, waits] = await Promise.all([use(5, "lease"), calls(22, 40), pass(500)]);
    clock.advance(9_000);
    assert.deepEqual({ unqueued: waits.filter((ms) => ms === 0).length, open: server.open }, expected);
    clock.advance(30_000);
    assert.equal(server.open, 2);
  }
});

test("an eager pool makes do with a full server, and leaves a connection to renewals", async () => {
  const { server, use, calls, pass } = fixture(20, 3, true);
  const running = [use(5, "lease"), calls(20, 40)];
  await pass(100);
  const [renewal] = await Promise.all([use(5, "lease"), ...running, pass(500)]);
  assert.deepEqual([renewal, server.refused], [0, 18]);
});

test("a call passes two blocked ones well within its timeout", async () => {
  const { use, calls, pass } = fixture();
  const running = [calls(2, 3_000), use(2_000), use(5, "call", 400)];
  await pass(3_000);
  assert.equal((await Promise.all(running))[2], 100);
});

test("a renewal that follows an overdue one trusts no idle connection", async () => {
  const { server, use, calls, pass } = fixture();
  await Promise.all([calls(2, 5), pass(10)]);
  const overdue = use(2_000, "lease");
  await pass(500);
  await Promise.all([overdue, use(5, "lease"), pass(1_500)]);
  assert.equal(server.peak, 3);
});

test("on a full server, calls queue and leave a connection to renewals, with a warning if that lasts", async () => {
  using warnings = warningsWith("QUORATE_POSTGRES");
  const { server, use, calls, pass } = fixture(4, 2);
  const running = [use(5, "lease"), calls(80, 100)];
  await pass(500);
  const late = assert.rejects(use(5, "call", 100), { code: "TIMEOUT", message: /too many clients/ });
  await pass(3_550);
  assert.deepEqual(warnings.messages, []);
  const renewal = use(5, "lease");
  await pass(2_500);
  assert.equal(await renewal, 0);
  assert.match(String(warnings.messages), /refused for 5000 ms.*too many clients.*use a pooler/);
  assert.ok(server.refused <= 21, `${server.refused} attempts`);
  server.limit = 100;
  await Promise.all([...running, late, pass(1_500)]);
  assert.equal(server.peak, 5);
});

test("with one connection a renewal goes first, and with none the refusal is thrown", async () => {
  const { use, calls, pass } = fixture(4, 1);
  const [, waitedMs] = await Promise.all([calls(10, 50), use(5, "lease"), pass(600)]);
  assert.equal(waitedMs, 50);
  await assert.rejects(fixture(4, 0).calls(3, 5), { code: "53300" });
});

test("a queue of lease statements gets four connections", async () => {
  const { server, use, pass } = fixture();
  await Promise.all([...Array.from({ length: 100 }, () => use(20, "lease")), pass(2_000)]);
  assert.equal(server.peak, 4);
});

test("the connection for leases is replaced if only calls have run for two minutes", async () => {
  const { clock, pool } = fixture();
  using ctx = new OperationContext(clock, {});
  const connectionFor = (purpose) => pool.use(ctx, async (connection) => connection, false, purpose);
  const first = await connectionFor("lease");
  for (let n = 0; n < 13; n++) {
    await connectionFor("call");
    clock.advance(10_000);
  }
  assert.notEqual(await connectionFor("lease"), first);
});

test("closing fails the waiting calls", async () => {
  const { pool, server, calls } = fixture(1);
  const running = calls(2, 5);
  pool.close();
  await assert.rejects(running, { code: "CLOSED" });
  assert.equal(server.open, 0);
});

/** A pool of one connection, which records the statements that it sends. */
function busyFixture() {
  const { clock, pool, server, pass } = fixture(1);
  const [sent, connections] = [[] as unknown[], new Set()];
  /** Resolves to "ok" or the error. */
  const send = async (id: unknown, { kind = "write", timeoutMs = 500, ms = 20, admission = {} } = {}) => {
    using ctx = OperationContext.forRequest(clock, { label: "put", timeoutMs }, () => undefined);
    ctx.admission = admission;
    const work = (connection) => {
      sent.push(id);
      connections.add(connection);
      return new Promise((done) => clock.after(ms, () => done("ok")));
    };
    return await pool.use(ctx, work, false, "call", kind).catch((error: unknown) => error);
  };
  return { server, sent, connections, send, pass };
}

test("an overload keeps the rate, the connection, the order of writes and the calls without a deadline", async () => {
  const { sent, connections, send, pass } = busyFixture();
  const running = [];
  for (let n = 0; n < 400; n++) {
    running.push(send(n, n % 10 === 0 ? { timeoutMs: Infinity } : {}));
    await pass(10);
  }
  await pass(500);
  const outcomes = await Promise.all(running);
  assert.ok(outcomes.filter((outcome) => outcome === "ok").length >= 195);
  assert.ok(outcomes.every((outcome, n) => outcome === "ok" || n % 10 !== 0));
  assert.match((outcomes.findLast((outcome) => outcome !== "ok") as Error).message, /raise maxConnections \(1\)/);
  assert.deepEqual(
    sent,
    sent.toSorted((a, b) => Number(a) - Number(b)),
  );
  assert.equal(connections.size, 1);
});

test("a burst that just meets its deadlines loses no call, and a session's write outlasts its timeout", async () => {
  const { send, pass } = busyFixture();
  const running = Array.from({ length: 24 }, (_, n) => send(n));
  running.push(send("session", { timeoutMs: 100, admission: { [SESSION_WRITE]: "write" } }));
  await pass(600);
  assert.deepEqual(new Set(await Promise.all(running)), new Set(["ok"]));
});

test("a silent connection is closed once it has had a whole timeout", async () => {
  const { server, send, pass } = busyFixture();
  await Promise.all([send(1, { ms: 400 }), send(2, { ms: 60_000 }), pass(880)]);
  assert.equal(server.open, 1);
  await pass(40);
  assert.equal(server.open, 0);
});

test("lease expiry overtakes all calls, and a release all but earlier writes", async () => {
  const { sent, send, pass } = busyFixture();
  const running = [
    send("first"),
    ...["write", "acquire", "read", "release", "urgent"].map((kind) => send(kind, { kind })),
  ];
  await Promise.all([...running, pass(200)]);
  assert.deepEqual(sent, ["first", "urgent", "write", "release", "acquire", "read"]);
});

test("urgent statements cannot starve calls", async () => {
  const { sent, send, pass } = busyFixture();
  await Promise.all([send(0), send(1), send(2, { kind: "urgent" }), send(3, { kind: "urgent" }), pass(100)]);
  assert.deepEqual(sent, [0, 2, 1, 3]);
});

test("requests without a deadline outlast a backlog, let others pass, and time out in an outage", async () => {
  const { send, pass } = busyFixture();
  const patient = { kind: "read", admission: { [OPERATION]: { budgetMs: Infinity } } };
  const running = Array.from({ length: 80 }, (_, n) => send(n, patient));
  await pass(600);
  running.push(send("write"));
  await pass(1_100);
  assert.deepEqual(new Set(await Promise.all(running)), new Set(["ok"]));
  const [, stuck] = await Promise.all([send(0, { ms: 600, timeoutMs: 900 }), send(1, patient), pass(700)]);
  assert.match(String(stuck), /no response within 500 ms/);
});
