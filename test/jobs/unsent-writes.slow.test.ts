/** A write whose caller gives up during an outage is not sent when the store returns. Runs on the simulated clock. */
import assert from "node:assert/strict";
import { setMaxListeners } from "node:events";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { Quorate } from "../../src/core.ts";
import { testCluster } from "../../src/testkit/index.ts";
import { dump, givesUp, openWrites, PATIENT } from "./unsent-writes.ts";

test("only the writes whose callers still wait are sent after an outage", async () => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const q = await cluster.connect({ sessionTtlMs: 120_000 });
  const kinds = await cluster.play(openWrites(q));
  const writeAll = (n, options) => kinds.map(({ write }) => write(n, options));
  const crash = async () => {
    await cluster.advance(100);
    cluster.member(0).crash();
    await cluster.advance(100);
  };
  const restart = async (waiting, expected) => {
    await cluster.play(Promise.all([cluster.member(0).restart(), ...waiting]));
    await cluster.advance(10_000);
    for (const { name, count } of kinds) assert.equal(await cluster.play(count()), expected, name);
  };
  await cluster.play(Promise.all(writeAll(0, PATIENT)));

  await crash();
  await cluster.play(Promise.all(writeAll(1, { timeoutMs: 200 }).map(givesUp)));
  await restart([], 1);

  await crash();
  const controller = new AbortController();
  setMaxListeners(0, controller.signal);
  const first = writeAll(2, PATIENT);
  const others = [...writeAll(3, { timeoutMs: 200 }), ...writeAll(4, { signal: controller.signal })].map(givesUp);
  const last = writeAll(5, PATIENT);
  await cluster.advance(300);
  controller.abort();
  await cluster.play(Promise.all(others));
  await restart([...first, ...last], 3);
});

test("a release that timed out is still sent", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const hold = await world.runUntil(new Quorate(store).lock("a").acquire());
  store.faults.refuse(1_000);
  await world.runUntil(givesUp(hold.release({ timeoutMs: 100 })));
  const next = await world.runUntil(new Quorate(world.client().store).lock("a").acquire({ timeoutMs: 5_000 }));
  assert.ok(next.held);
});

for (const [kind, method] of [
  ["queue", "send"],
  ["topic", "publish"],
]) {
  test(`the chunks of a ${kind}'s unsent message are deleted`, async () => {
    const world = new MemoryWorld();
    const { store } = world.client();
    const q = new Quorate(store);
    const txn = store.txn.bind(store);
    store.txn = async (request, options) => {
      const reply = await txn(request, options);
      if (request.success[0]?.request.value?.includes("large")) store.faults.refuse(1_000);
      return reply;
    };
    const sending = q[kind]("a")[method]("large".repeat(20_000), { timeoutMs: 200 });
    await assert.rejects(world.runUntil(sending), { code: "OUTCOME_UNKNOWN" });
    await world.advance(5_000);
    assert.ok(!(await world.runUntil(dump(q))).includes("large"));
  });
}
