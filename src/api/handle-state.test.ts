/** Tests how long the state that a client's handles of one name share stays in memory. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextIteration } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { MemoryWorld } from "../client/connection/testing/memory-world.ts";
import { Quorate } from "./quorate.ts";

setFlagsFromString("--expose-gc");
const gc = runInNewContext("gc") as () => void;

async function collect(): Promise<void> {
  for (let round = 0; round < 3; round++) await nextIteration().then(() => gc());
}

function setUp(): { world: MemoryWorld; q: Quorate } {
  const world = new MemoryWorld();
  return { world, q: new Quorate(world.client().store) };
}

const USES: Record<string, (q: Quorate, name: string) => Promise<object>> = {
  async queue(q, name) {
    const queue = q.queue(name, { maxLength: 10 });
    await queue.send("a", { id: "a" });
    await queue.send("b", { debounce: { key: "b", windowMs: 10 } });
    return queue.state;
  },
  async "task type"(q, name) {
    const type = q.tasks.type(name);
    const task = await type.submit(null, { unique: { key: "a", until: "finished" }, queueMs: 60_000 });
    await task.cancel();
    await assert.rejects(task.result(), { code: "TASK_CANCELLED" });
    return task.typeContext.state;
  },
};

for (const [kind, use] of Object.entries(USES)) {
  test(`the number of ${kind} states in memory does not grow with the names that a client has used`, async () => {
    const { world, q } = setUp();
    const states: WeakRef<object>[] = [];
    const useMore = async (count: number): Promise<number> => {
      const names = Array.from({ length: count }, (_, at) => `name ${states.length + at}`);
      await world.runUntil(Promise.all(names.map(async (name) => void states.push(new WeakRef(await use(q, name))))));
      await world.runUntil(new Promise<void>((resolve) => q.store.clock.after(150_000, resolve)));
      await collect();
      return states.filter((state) => state.deref() !== undefined).length;
    };
    // The client keeps the latest names, and the first ones for its metrics.
    const kept = await useMore(500);
    assert.ok(kept < 500, `${kept} states`);
    const keptLater = await useMore(500);
    assert.ok(keptLater <= kept, `${kept} states, and then ${keptLater}`);
  });
}

test("a running consumer or worker keeps its state, however many other names are used", async () => {
  const { world, q } = setUp();
  const stateOfType = (): object => q.tasks.type("busy").childType.typeContext.state;
  q.queue("busy").process(async () => undefined);
  q.tasks.type("busy").work(async () => undefined);
  const [queueState, typeState] = [new WeakRef(q.queue("busy").state), new WeakRef(stateOfType())];
  for (let at = 0; at < 600; at++) {
    q.queue(`name ${at}`);
    q.tasks.type(`name ${at}`);
  }
  await collect();
  assert.ok(q.queue("busy").state === queueState.deref());
  assert.ok(stateOfType() === typeState.deref());
  await world.runUntil(q.close());
});

test("replace finds an earlier worker or processor, however many other names are used", async () => {
  const { world, q } = setUp();
  const startAll = (name: string, options = {}) => [
    q.tasks.type(name).work(async () => undefined, options),
    q.queue(name).process(async () => undefined, options),
    q
      .topic(name)
      .group("g")
      .process(async () => undefined, options),
  ];
  const ended = startAll("busy").map((worker) => worker.ended);
  for (let at = 0; at < 600; at++) {
    q.tasks.type(`name ${at}`);
    q.queue(`name ${at}`);
    q.topic("busy").group(`name ${at}`);
  }
  for (let at = 0; at < 600; at++) q.topic(`name ${at}`);
  await collect();
  let count = 0;
  for (const promise of ended) void promise.then(() => count++);
  startAll("busy", { replace: true });
  await world.advance(5_000);
  assert.equal(count, 3);
  await world.runUntil(q.close());
});
