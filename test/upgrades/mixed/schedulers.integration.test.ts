/** A released scheduler advances a schedule that a current client has stored, as it does during a deploy. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

test(`a scheduler of ${LATEST} keeps a schedule's options, and its tasks count as overlapping`, {
  skip: missingHistory(LATEST),
}, async () => {
  const old = await importLatest(".");
  const world = new MemoryWorld();
  const [q, oldClient] = [new Quorate(world.client().store), new old.Quorate(world.client().store)];
  const type = q.tasks.type("t");
  /** Runs a scheduler for three periods, and returns the IDs of the waiting tasks. */
  const schedule = async ({ schedules }) => {
    const stop = new AbortController();
    const running = schedules.run({ signal: stop.signal });
    await world.advance(3_000);
    stop.abort();
    await world.runUntil(running);
    const tasks = await world.runUntil(Array.fromAsync(type.list()));
    return tasks.filter(({ state }) => state !== "cancelled").map(({ id }) => id);
  };
  const options = { everyMs: 1_000, task: "t", missed: "once", overlap: "skip", key: "k", priority: 1 };
  await world.runUntil(q.schedules.put("s", options));
  const [first] = await schedule(q);
  await world.runUntil(type.handle(first).cancel());

  const byOld = await schedule(oldClient);
  assert.ok(byOld.length > 0);
  const [{ next: _, ...listed }] = await world.runUntil(q.schedules.list());
  assert.deepEqual(listed, { name: "s", ...options });
  assert.deepEqual(await schedule(q), byOld);
});

for (const bounds of [undefined, { endAt: 4e12 }]) {
  test(`a scheduler of ${LATEST} does not fire a paused schedule ${bounds ? "with" : "without"} an end`, {
    skip: missingHistory(LATEST),
  }, async (t) => {
    const warnings = t.mock.method(process, "emitWarning", () => undefined);
    const old = await importLatest(".");
    const world = new MemoryWorld();
    const [q, oldClient] = [new Quorate(world.client().store), new old.Quorate(world.client().store)];
    const run = (promise) => world.runUntil(promise);
    const runsIn = async (minutes) => {
      const before = await run(q.tasks.type("t").count());
      await world.advance(minutes * 60_000);
      return (await run(q.tasks.type("t").count())) - before;
    };
    q.tasks.type("t").work(() => undefined);
    const stop = new AbortController();
    const running = oldClient.schedules.run({ signal: stop.signal });
    await run(q.schedules.put("s", { everyMs: 60_000, task: "t", missed: "all", overlap: "skip", bounds }));
    assert.equal(await runsIn(2), 2);
    await run(q.schedules.pause("s"));
    assert.equal(await runsIn(5), 0);
    assert.equal((await run(oldClient.schedules.list()))[0].next, null);
    // This writes the schedule back.
    await run(oldClient.schedules.trigger("s"));
    assert.equal(await runsIn(5), 0);
    await run(q.schedules.resume("s"));
    assert.equal(await runsIn(2), 2);
    assert.equal((await run(q.schedules.list()))[0].bounds?.endAt, bounds?.endAt);
    stop.abort();
    await run(running);
    assert.deepEqual(warnings.mock.calls, []);
  });
}
