/** Tests `unique` with `onConflict: "replace"`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient, type TestClient } from "./program.ts";

const unique = { key: "booking", until: "finished", onConflict: "replace" } as const;
const later = { unique, delayMs: 5_000 };

function scenario(name: string, body: (client: TestClient, world: MemoryWorld) => Promise<void>): void {
  test(name, async () => {
    const world = new MemoryWorld();
    await world.runUntil(body(addClient(world), world));
  });
}

scenario(
  "the newest submission cancels the holder, even in a full queue, and both are linked",
  async ({ q, sleep }) => {
    const type = q.tasks.type("t", { maxLength: 1, whenEnded: { cancelled: "notice" } });
    const first = await type.submit("old", later);
    const second = await type.submit("new", later);
    const [replaced, successor] = await Promise.all([first, second].map((each) => each.status({ details: true })));
    assert.deepEqual([replaced.state, second.duplicate], ["cancelled", false]);
    assert.deepEqual(
      [replaced.replacedBy, successor.replaces],
      [second, first].map(({ type, id }) => ({ type, id })),
    );
    assert.equal((await type.submit("dropped", { unique: { ...unique, onConflict: "keep" } })).id, second.id);
    const runs = [];
    await using _worker = type.work((input) => void runs.push(input));
    await sleep(10_000);
    assert.deepEqual(runs, ["new"]);
    const follower = await q.tasks.type(replaced.follower.type).handle(replaced.follower.id).status({ details: true });
    assert.deepEqual(follower.follows, { type: "t", id: first.id });
  },
);

scenario(
  "of concurrent replacers one task remains, the last of its client, despite lost responses",
  async (first, world) => {
    const clients = [first, addClient(world), addClient(world)];
    first.store.faults.nextWrites("applied", "lost", "applied");
    const submitAll = ({ q }: TestClient) => Array.from({ length: 10 }, (_, n) => q.tasks.type("t").submit(n, later));
    await Promise.all(clients.flatMap(submitAll));
    const runs = [];
    await using _worker = first.q.tasks.type("t").work((input) => void runs.push(input));
    await first.sleep(20_000);
    assert.deepEqual([runs, await first.q.tasks.type("t").count({ state: "cancelled" })], [[9], 29]);
  },
);

scenario(
  "a replaced task does not run if its replacer stops before it has finished that task",
  async (client, world) => {
    const type = client.q.tasks.type("t");
    const first = await type.submit("old", { unique });
    const replacer = addClient(world);
    void replacer.q.tasks.type("t").submit("new", { unique });
    while ((await type.count()) < 2) await client.sleep(0.05);
    replacer.process.kill();
    assert.equal(await type.count({ state: "cancelled" }), 0);
    const runs = [];
    await using _worker = type.work((input) => void runs.push(input));
    await client.sleep(10_000);
    assert.deepEqual([runs, (await first.status()).state], [["new"], "cancelled"]);
  },
);

scenario(
  "a running holder's children are cancelled, and its cleanups end before any successor starts",
  async (client) => {
    const { q, sleep } = client;
    const events = [];
    const child = q.tasks.type("child");
    const type = q.tasks.define("t", async (name: string, task) => {
      events.push(`${name} starts`);
      if (name !== "a") return;
      task.onCancel("release", async () => (await sleep(8_000), void events.push("a has cleaned up")));
      await task.spawn("child", child, null);
      await task.step("hold", ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject)));
    });
    await using _worker = type.start({ concurrency: 4 });
    const first = await type.submit("a", { unique });
    await sleep(1_000);
    const second = await type.submit("b", { unique });
    await sleep(1_000);
    const cleaning = await first.status({ details: true });
    assert.deepEqual([cleaning.state, cleaning.replacedBy.id], ["running", second.id]);
    const last = await type.submit("c", { unique });
    await last.result();
    assert.deepEqual(
      events.filter((event) => event !== "a starts"),
      ["a has cleaned up", "c starts"],
    );
    assert.equal((await first.status({ details: true })).replacedBy.id, second.id);
    assert.equal(await child.count({ state: "cancelled" }), 1);
  },
);

scenario("a follower's input names the successor, even one that has ended first", async ({ q, sleep }) => {
  const inputs = [];
  const notice = q.tasks.define("notice", ({ id, replacedBy }) => void inputs.push([id, replacedBy]));
  const handler = async (_, task) => {
    task.onCancel("release", () => sleep(3_000));
    await task.receive("never");
  };
  const type = q.tasks.define("t", handler, { whenEnded: { cancelled: notice } });
  await using _notices = notice.start();
  await using _worker = type.start();
  await type.submit(null, { id: "a", unique });
  await sleep(1_000);
  await type.submit(null, { id: "b", ...later });
  await (await type.submit(null, { id: "c", ...later })).cancel();
  await sleep(10_000);
  assert.deepEqual(Object.fromEntries(inputs), { a: "b", b: "c", c: undefined });
});

scenario("a batch handler gets only the last task of each key", async ({ q, sleep }) => {
  const type = q.tasks.type("t");
  await type.submitAll(["a1", "b1", "a2", "b2"].map((input) => ({ input, unique: { ...unique, key: input[0] } })));
  const inputs: string[] = [];
  await using _worker = type.workBatch((tasks) => void inputs.push(...tasks.map(({ input }) => input)));
  await sleep(5_000);
  assert.deepEqual(inputs.sort(), ["a2", "b2"]);
});

scenario("a repeated ID replaces nothing, and a key that is free at the start cannot be replaced", async ({ q }) => {
  const type = q.tasks.type("t");
  await type.submit(1, { ...later, id: "v1" });
  const second = await type.submit(2, { ...later, id: "v2" });
  assert.equal((await type.submit(1, { ...later, id: "v1" })).duplicate, true);
  assert.equal((await second.status()).state, "waiting");
  const message = /needs until: "finished"; .* use debounce/;
  await assert.rejects(type.submit(1, { unique: { ...unique, until: "started" } }), {
    code: "INVALID_ARGUMENT",
    message,
  });
});

scenario("a replacement cancels the children of the holder's earlier runs", async ({ q, sleep }) => {
  const child = q.tasks.type("child");
  const type = q.tasks.define("t", async (round: number, task) => {
    if (round > 0) return await task.sleep("rest", 3_600_000);
    await task.spawn("child", child, null);
    return task.continueWith(1);
  });
  await using _worker = type.start();
  const first = await type.submit(0, { unique });
  await sleep(2_000);
  await type.submit(1, { unique });
  await assert.rejects(first.result(), { code: "TASK_CANCELLED" });
  assert.equal(await child.count({ state: "cancelled" }), 1);
});

for (const workers of [1, 2]) {
  scenario(
    `a key that is replaced every 7 s joins each 30 s batch of ${workers} workers`,
    async ({ q, sleep }, world) => {
      const indexed = [];
      const index = (tasks) => void indexed.push(...tasks.map(({ input }) => input));
      for (let count = 0; count < workers; count++)
        addClient(world).q.tasks.type("t").workBatch(index, { maxWaitMs: 30_000 });
      await sleep(1_000);
      for (let version = 1; version <= 20; version++) {
        await q.tasks.type("t").submit(version, { unique });
        await sleep(7_000);
      }
      if (workers === 1) assert.deepEqual(indexed, [5, 10, 15, 20]);
      else assert.ok(indexed.length >= 3, `indexed: ${indexed.join()}`);
    },
  );
}

scenario("a batch worker ends a cancelled task at once, and runs the others in their batch", async ({ q, sleep }) => {
  const [type, batches] = [q.tasks.type("t"), []];
  type.workBatch((tasks) => void batches.push(tasks.map(({ input }) => input)), { maxWaitMs: 30_000 });
  const [cancelled] = await type.submitAll([1, 2, 3].map((input) => ({ input })));
  await sleep(2_000);
  await cancelled.cancel();
  await sleep(1_000);
  assert.deepEqual([(await cancelled.status()).state, batches], ["cancelled", []]);
  await sleep(30_000);
  assert.deepEqual(batches, [[2, 3]]);
});
