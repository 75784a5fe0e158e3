/** A process that registers an ID which is still in use. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { Services } from "../../src/client/discovery/registry/services.ts";
import { SharedSession } from "../../src/client/session/shared-session.ts";
import { logOf } from "../../src/shared/arguments/warning.ts";

const INSTANCE = { service: "shop", id: "a", address: "10.0.0.1", port: 80 };

/** Registers `INSTANCE` in the process `first`. */
async function setUp(ttlMs = 10_000) {
  const world = new MemoryWorld();
  const startProcess = (sessionTtlMs: number) => {
    const client = world.client();
    return { ...client, services: new Services(new SharedSession(client.store, { ttlMs: sessionTtlMs })) };
  };
  const [first, second] = [startProcess(ttlMs), startProcess(10_000)];
  const registration = await world.runUntil(first.services.register(INSTANCE));
  const outcomeOf = async (call: Promise<unknown>): Promise<{ code: string; ms: number }> => {
    const { clock } = second.store;
    const from = clock.now();
    const code = await world.runUntil(call).then(
      () => "ok",
      (error) => error.code,
    );
    return { code, ms: clock.now() - from };
  };
  return { world, first, second, registration, outcomeOf, startProcess };
}

for (const ttlMs of [2_000, 10_000, 60_000]) {
  test(`register() waits for a crashed predecessor with a TTL of ${ttlMs} ms, and reports only a long wait`, async (t) => {
    const { world, first, second, outcomeOf } = await setUp(ttlMs);
    const warn = t.mock.method(logOf(second.store.clock), "warn", () => undefined);
    const [before] = await world.runUntil(second.services.instances("shop"));
    first.process.kill();
    const { code, ms } = await outcomeOf(second.services.register(INSTANCE));
    assert.equal(code, "ok");
    assert.ok(ms < ttlMs + 1_500, `${ms} ms`);
    const [after] = await world.runUntil(second.services.instances("shop"));
    assert.ok(before && after && after.fence > before.fence && after.lease !== before.lease);
    const codes = warn.mock.calls.map((call) => call.arguments[1]);
    assert.deepEqual(codes, ttlMs > 30_000 ? ["QUORATE_NOT_REGISTERED"] : []);
  });

  test(`a live duplicate with a TTL of ${ttlMs} ms gets TAKEN after its next renewals`, async () => {
    const { second, registration, outcomeOf } = await setUp(ttlMs);
    const { code, ms } = await outcomeOf(second.services.register(INSTANCE));
    assert.deepEqual([code, registration.registered], ["TAKEN", true]);
    assert.ok(ms < Math.max(2_500, ttlMs / 3 + 600), `${ms} ms`);
  });
}

test("another address or port, and the client's own instance, get TAKEN at once", async () => {
  const { first, second, outcomeOf } = await setUp();
  const outcomes = [await outcomeOf(first.services.register(INSTANCE))];
  first.process.kill();
  for (const other of [{ port: 81 }, { address: "10.0.0.2" }])
    outcomes.push(await outcomeOf(second.services.register({ ...INSTANCE, ...other })));
  for (const { code, ms } of outcomes) assert.ok(code === "TAKEN" && ms < 100, `${code} after ${ms} ms`);
});

test("the wait ends with TAKEN after timeoutMs, and with ABORTED by the signal, and registers nothing later", async () => {
  const { world, first, second, outcomeOf } = await setUp();
  first.process.kill();
  const { code, ms } = await outcomeOf(second.services.register(INSTANCE, { timeoutMs: 1_000 }));
  assert.deepEqual([code, Math.round(ms)], ["TAKEN", 1_000]);
  const controller = new AbortController();
  second.store.clock.after(1_000, () => controller.abort());
  assert.equal((await outcomeOf(second.services.register(INSTANCE, { signal: controller.signal }))).code, "ABORTED");
  await world.advance(20_000);
  assert.deepEqual(await world.runUntil(second.services.instances("shop")), []);
});

test("of two successors, one registers and the other gets TAKEN", async () => {
  const { first, second, outcomeOf, startProcess } = await setUp();
  first.process.kill();
  const calls = [second, startProcess(10_000)].map(({ services }) => services.register(INSTANCE));
  await outcomeOf(Promise.allSettled(calls));
  const codes = [];
  for (const call of calls) codes.push((await outcomeOf(call)).code);
  assert.deepEqual(codes.sort(), ["TAKEN", "ok"]);
});

test("the wait continues through an outage, and when a new leader extends the predecessor's lease", async () => {
  for (const fault of ["outage", "leader"]) {
    const { world, first, second, outcomeOf } = await setUp();
    const { store } = second;
    const [instance] = await world.runUntil(second.services.instances("shop"));
    let raftTerm = 1;
    const range = store.range.bind(store);
    store.range = async (...args) => {
      const reply = await range(...args);
      return { ...reply, header: { ...reply.header, raftTerm } };
    };
    first.process.kill();
    const registering = second.services.register(INSTANCE);
    await world.advance(2_000);
    if (fault === "outage") store.faults.refuse(7_000);
    await world.advance(6_000);
    if (fault === "leader") raftTerm += 1;
    await world.runUntil(world.client().store.keepLeaseAlive(instance?.lease ?? 0n));
    const { code, ms } = await outcomeOf(registering);
    assert.ok(code === "ok" && ms > 9_000, `${fault}: ${code} after ${ms} ms`);
  }
});
