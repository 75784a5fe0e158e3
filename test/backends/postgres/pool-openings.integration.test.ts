/** Connections that a pooler queues, and those that a slow server opens late. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { warningsWith } from "./clients.ts";
import { simulatedPool } from "./simulated-pool.ts";

for (const slots of [1, 2, 3]) {
  test(`with ${slots} server connections, no call or renewal waits for a queued one`, async () => {
    using warnings = warningsWith("QUORATE_POSTGRES");
    const { server, use, calls, pass } = simulatedPool({ slots, isEager: true });
    for (let round = 0; round < 70; round++) {
      const waits = await pass(500, Promise.all([calls(6, 10), use(10, "lease")]));
      assert.ok(Array.isArray(waits) && waits.flat().every((ms) => ms <= 300), `round ${round}: ${waits}`);
    }
    assert.ok(server.dialled <= 10, `${server.dialled} logins`);
    // A process gets the warning only once.
    if (slots === 1) assert.match(String(warnings.messages), /has not responded for 5000 ms.*enlarge its pool/);
  });
}

test("a call with a short timeout does not spend it on a queued connection", async () => {
  const { use, pass } = simulatedPool({ slots: 1 });
  await pass(20, use(5, "lease"));
  assert.equal(await pass(100, use(5, "call", 100)), 25);
});

test("a queued connection is used once the pooler serves it", async () => {
  const { server, serveQueue, calls, pass } = simulatedPool({ slots: 1 });
  await pass(500, calls(2, 10));
  assert.deepEqual(await pass(100, calls(2, 10)), [0, 10]);
  server.slots = 2;
  serveQueue();
  await pass(10);
  assert.deepEqual([await pass(100, calls(2, 10)), server.dialled], [[0, 0], 2]);
});

test("a slow server keeps every connection that it opens", async () => {
  const { server, use, calls, pass } = simulatedPool({ size: 8, isEager: true });
  await pass(20, Promise.all([use(5, "lease"), use(5)]));
  server.openMs = 4_000;
  assert.ok(Math.max(...(await pass(1_000, calls(8, 10)))) < 300);
  await pass(3_500);
  assert.deepEqual(await pass(20, calls(8, 10)), Array(8).fill(0));
  assert.deepEqual([server.dialled, server.closed], [9, 0]);
});

test("a first connection may take long to open", async () => {
  const { server, use, pass } = simulatedPool({ openMs: 8_000 });
  assert.deepEqual([await pass(8_100, use(5)), server.dialled], [8_000, 1]);
});

test("a renewal that follows a silent one waits for its new connection, however slowly that opens", async () => {
  const { server, silence, use, calls, pass } = simulatedPool();
  await pass(20, calls(2, 5));
  silence();
  assert.equal(await pass(1_000, use(5, "lease", 1_000)), "TIMEOUT");
  server.openMs = 600;
  assert.equal(await pass(700, use(5, "lease", 1_000)), 600);
});

test("closing the pool closes a queued connection", async () => {
  const { pool, connections, calls, pass } = simulatedPool({ slots: 1 });
  await pass(500, calls(2, 10));
  assert.equal(connections.size, 2);
  pool.close();
  assert.equal(connections.size, 0);
});

for (const purpose of ["call", "lease"]) {
  test(`after a ${purpose} has timed out on a pooler's only connection, calls do not wait for a renewal`, async () => {
    const { use, pass } = simulatedPool({ slots: 1 });
    await pass(20, use(5, "lease"));
    await pass(300, use(5));
    assert.equal(await pass(1_500, use(1_200, purpose, 1_000)), "TIMEOUT");
    const waitedMs = await pass(300, use(5));
    assert.ok(waitedMs <= 200, String(waitedMs));
  });
}

for (const wasFull of [false, true]) {
  test(`after a timeout on a slow server${wasFull ? " that was once full" : ""}, a renewal finds its connection`, async () => {
    const { server, serveQueue, use, pass } = simulatedPool({ slots: wasFull ? 1 : 2 });
    await pass(20, use(5, "lease"));
    await pass(300, use(5));
    server.slots = 2;
    serveQueue();
    await pass(10);
    server.openMs = 3_000;
    assert.equal(await pass(1_100, use(1_500, "call", 1_000)), "TIMEOUT");
    assert.equal(await pass(300, use(1_500, "call", 1_000)), "still running");
    assert.equal(await pass(1_600, use(1_500, "lease")), 0);
  });
}
