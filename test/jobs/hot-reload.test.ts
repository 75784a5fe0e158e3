import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { captureWarnings } from "../manual/arguments/support.ts";

const KINDS = {
  "task type": {
    start: (q, name, handler, options) => q.tasks.type(name).work(handler, options),
    send: (q, name) => q.tasks.type(name).submit(null),
  },
  queue: {
    start: (q, name, handler, options) => q.queue(name).process(handler, options),
    send: (q, name) => q.queue(name).send("a"),
  },
  topic: {
    start: (q, name, handler, options) => q.topic(name).group("g", { from: "earliest" }).process(handler, options),
    send: (q, name) => q.topic(name).publish("a"),
  },
};

/** Returns a new function with the same source text each time, as a reloaded module does. */
const load = () => async () => undefined;

for (const [kind, { start, send }] of Object.entries(KINDS)) {
  test(`a second handler for a ${kind} causes one warning, unless it is the same or the first has stopped`, async (t) => {
    const warnings = captureWarnings(t);
    const world = new MemoryWorld();
    const [q, other] = [new Quorate(world.client().store), new Quorate(world.client().store)];
    const handler = load();
    const workers = [start(q, "a", handler), start(q, "a", handler)];
    start(other, "a", load());
    start(q, "b", load());
    const draining = Promise.all(workers.map((worker) => worker.drain()));
    start(q, "a", load());
    await world.runUntil(draining);
    assert.deepEqual(warnings, []);
    start(q, "a", load());
    start(q, "a", load());
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], new RegExp(`${kind} "a" .*replace: true`));
  });

  test(`replace lets the old handler of a ${kind} finish, and gives later work to the new one`, async (t) => {
    const warnings = captureWarnings(t);
    const world = new MemoryWorld();
    const q = new Quorate(world.client().store);
    const ran = [];
    const finish = Promise.withResolvers();
    const old = start(q, "c", () => finish.promise.then(() => ran.push("old")));
    await world.runUntil(send(q, "c"));
    await world.advance(2_000);
    start(q, "c", async () => ran.push("new"), { replace: true });
    await world.advance(100);
    finish.resolve();
    for (let count = 0; count < 10; count++) await world.runUntil(send(q, "c"));
    await world.runUntil(old.ended);
    await world.advance(5_000);
    assert.deepEqual(ran, ["old", ...Array(10).fill("new")]);
    assert.deepEqual(warnings, []);
  });
}

for (const [kind, { start }] of Object.entries(KINDS)) {
  test(`a loop that starts several workers of a ${kind} causes no warning, unless their code differs`, (t) => {
    const warnings = captureWarnings(t);
    const q = new Quorate(new MemoryWorld().client().store);
    for (let count = 0; count < 3; count++) start(q, "loop", load());
    assert.deepEqual(warnings, []);
    start(q, "loop", async () => "changed");
    assert.equal(warnings.length, 1);
  });
}

test("a reload that keeps the type, queue or group object and the handler's text causes a warning", async (t) => {
  const warnings = captureWarnings(t);
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  const [type, queue, group] = [q.tasks.type("kept"), q.queue("kept"), q.topic("kept").group("g")];
  const evaluate = () => [type.work(load()), queue.process(load()), group.process(load())];
  evaluate();
  await world.advance(1_000);
  assert.deepEqual(warnings, []);
  evaluate();
  assert.equal(warnings.length, 3);
});
