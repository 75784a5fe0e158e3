/** A worker of the latest release shares a type that has overrides or `perKey.fair`, without a warning. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../../jobs/program.ts";
import { captureWarnings } from "../../manual/arguments/support.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

for (const feature of ["setLimits()", "perKey.fair"]) {
  test(`a worker of ${LATEST} shares a type that uses ${feature}`, {
    skip: missingHistory(LATEST),
  }, async (t) => {
    const old = await importLatest("./core");
    const warnings = captureWarnings(t);
    const world = new MemoryWorld();
    const { q } = addClient(world);
    const type = q.tasks.define("job", (n) => n, { perKey: feature === "perKey.fair" ? { fair: true } : {} });
    type.start();
    q.tasks.type("plain").work((n) => n);
    await world.advance(1_000);
    if (feature === "setLimits()") await world.runUntil(type.setLimits("k", { concurrency: 1 }));
    await world.advance(1_000);
    assert.deepEqual(warnings, []);
    const oldClient = new old.Quorate(world.client().store);
    for (const name of ["job", "plain"]) oldClient.tasks.type(name).work((n) => n);
    await world.advance(1_000);
    const inputs = Array.from({ length: 20 }, (_, n) => n);
    const tasks = await world.runUntil(type.submitAll(inputs.map((input) => ({ input, key: "k" }))));
    assert.deepEqual(await world.runUntil(Promise.all(tasks.map((task) => task.result()))), inputs);
    assert.deepEqual(warnings, []);
  });
}

for (const [resumer, first, next, withinMs] of [
  ["old", "stays", "old", 1_000],
  ["old", "drains", "old", 1_000],
  ["new", "crashes", "old", 1_000],
  ["old", "crashes", "old", 600_000],
  ["old", "crashes", "new", 600_000],
]) {
  const title = `if the worker that delayed it ${first}, a paused key's task starts within ${withinMs} ms of a resume`;
  test(`${title}, with a client that is ${resumer} and a worker that is ${next}`, {
    skip: missingHistory(LATEST),
  }, async () => {
    const old = await importLatest("./core");
    const world = new MemoryWorld();
    const [host, current] = [addClient(world), addClient(world)];
    const clients = { new: current.q, old: new old.Quorate(world.client().store) };
    const options = { retry: () => 1_000, perKey: { concurrency: 1, holdWhileWaiting: true } };
    const typeOf = (q) => q.tasks.type("hook", options);
    const calls = [];
    const handler = (input) => assert.ok(calls.push(input) > 1);
    const worker = typeOf(host.q)
      .work(handler)
      .on("failed", () => {});
    await world.runUntil(typeOf(current.q).submitAll([1, 2].map((input) => ({ input, key: "k" }))));
    await world.advance(500);
    await world.runUntil(typeOf(clients.old).setLimits("k", { pausedUntil: current.store.clock.wallClock() + 864e5 }));
    await world.advance(2_000);
    typeOf(clients[next]).work(handler);
    if (first === "drains") await world.runUntil(worker.drain());
    if (first === "crashes") host.process.kill();
    await world.advance(10_000);
    assert.deepEqual(calls, [1]);
    await world.runUntil(typeOf(clients[resumer]).setLimits("k", { pausedUntil: null }));
    await world.timeline.run(withinMs, () => calls.length === 3);
    assert.deepEqual(calls, [1, 1, 2]);
  });
}
