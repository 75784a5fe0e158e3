/** How long tasks wait beside free handlers of other workers, and what that costs, with a simulated round trip of 1 ms. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../program.ts";

const putsIn = ({ success }) =>
  success.flatMap(({ type, request }) => (type === "txn" ? putsIn(request) : type === "put" ? [request] : []));

/** Each seed divides the partitions differently. Handlers take 100 to 400 ms. */
async function measure(seed, { workers = 4, rate = 100, tasks = 300, commitMs = 0, resumes = false } = {}) {
  const world = new MemoryWorld(seed);
  const cost = { writes: 0, claims: 0, passes: 0 };
  const [readyAt, waits] = [new Map(), new Map()];
  const connect = () => {
    const client = addClient(world);
    const txn = client.store.txn.bind(client.store);
    client.store.txn = async (request, options) => {
      if (request.success.every(({ type }) => type === "range")) return await txn(request, options);
      cost.writes += 1;
      for (const { key, value } of putsIn(request)) {
        cost.claims += Number(key.includes("//c/"));
        cost.passes += Number(key.includes("//w/") && value.startsWith(">"));
        const [, id] = key.split("//t/");
        // A submission or a resumption.
        if (id !== undefined && !/dueMs|"done"/.test(value)) readyAt.set(id, world.timeline.now);
      }
      if (commitMs > 0) await client.sleep(commitMs);
      return await txn(request, options);
    };
    return client;
  };
  const producer = connect();
  for (let n = 0; n < workers; n++) {
    const { q, sleep } = connect();
    const work = (id, ms) => (waits.set(id, world.timeline.now - readyAt.get(id)), sleep(ms));
    const handler = async (ms, task) => {
      await work(task.id, ms ?? (await task.receive("go")));
    };
    q.tasks.define("job", handler).start({ concurrency: 10 });
  }
  const type = producer.q.tasks.type("job");
  await world.advance(500);
  const suspended = resumes && (await world.runUntil(type.submitAll(Array(tasks).fill({ input: null }))));
  if (suspended) await world.advance(10_000);
  Object.assign(cost, { writes: 0, claims: 0, passes: 0 });
  // All fleets get the same load, which at 100 tasks a second never fills all their handlers.
  let state = 1;
  const fraction = () => (state = (state * 48_271) % 2_147_483_647) / 2_147_483_647;
  for (let n = 0; n < tasks; n++) {
    const ms = 100 + 300 * fraction();
    void (suspended ? suspended[n].send("go", ms) : type.submit(ms));
    await world.advance((-1_000 / rate) * Math.log(fraction()));
  }
  assert.ok(await world.timeline.run(60_000, () => waits.size === tasks), `${waits.size} tasks have started`);
  const p99 = [...waits.values()].toSorted((a, b) => a - b)[Math.floor(0.99 * tasks)];
  return { p99, writes: cost.writes / tasks, claims: cost.claims / tasks, passes: cost.passes / tasks };
}

for (const [title, seeds, load, budgets] of [
  ["at 100 tasks a second, a full worker delays no task", [1, 2, 3, 4, 5], {}, { p99: 12, writes: 3.2, claims: 1.02 }],
  ["a full worker delays no workflow that resumes", [1, 2], { resumes: true }, { p99: 12, claims: 1.03 }],
  ["twelve workers do not compete", [1], { workers: 12, rate: 300, tasks: 600 }, { p99: 12, claims: 1.08 }],
  ["workers do not compete if a commit takes 5 ms", [1, 2], { commitMs: 5 }, { p99: 45, claims: 1.1 }],
  ["an overloaded fleet passes few tasks on", [1], { rate: 250, tasks: 800 }, { passes: 0.25 }],
]) {
  test(title, async (t) => {
    for (const seed of seeds) {
      const found = await measure(seed, load);
      const figures = Object.entries(found).map(([name, value]) => `${name} ${value.toFixed(2)}`);
      const text = `seed ${seed}: ${figures.join(", ")}`;
      t.diagnostic(text);
      for (const [name, budget] of Object.entries(budgets)) assert.ok(found[name] <= budget, `${name}, ${text}`);
    }
  });
}
