/** A task with a unique key starts only when the key's former holders have ended. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import type { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { snooze } from "../../src/client/context/snooze.ts";
import { addClient, type TestClient } from "./program.ts";
import { FINISHED, hang, markers, scenario, work } from "./unique-cases.ts";

const REPLACING = { unique: { ...FINISHED.unique, onConflict: "replace" } } as const;

/** Returns a running task whose worker has crashed, so that it ends only after the session's TTL. */
async function orphan({ q, sleep }: TestClient, world: MemoryWorld, options: object = FINISHED) {
  const worker = addClient(world);
  work(worker.q.tasks.type("t"), hang);
  const task = await q.tasks.type("t").submit("first", options);
  await sleep(500);
  worker.process.kill();
  return task;
}

const SUCCESSIONS = {
  "a cancellation": async (type, first) => (await first.cancel(), await type.submit("last", FINISHED)),
  "a replacement": (type) => type.submit("last", REPLACING),
  "a cancelled successor": async (type, first, sleep) => {
    await first.cancel();
    const second = await type.submit("second", FINISHED);
    await sleep(1_000);
    await second.cancel();
    await assert.rejects(second.result(), { code: "TASK_CANCELLED" });
    return await type.submit("last", FINISHED);
  },
  "forty replacements": async (type) => {
    for (let n = 0; n < 40; n++) await type.submit(n, { ...REPLACING, delayMs: 60_000 });
    return await type.submit("last", REPLACING);
  },
};

for (const [name, succeed] of Object.entries(SUCCESSIONS)) {
  scenario(
    `after ${name}, the next task waits without using an attempt, and nothing is left`,
    async (client, world) => {
      const { q, sleep } = client;
      const [type, first, starts] = [q.tasks.type("t", { attempts: 1 }), await orphan(client, world), []];
      work(type, async (input, { attempt }) => void starts.push([input, attempt, (await first.status()).state]));
      const last = await succeed(type, first, sleep);
      assert.deepEqual([last.duplicate, (await first.status()).state], [false, "running"]);
      await last.result();
      assert.deepEqual([starts, await markers(q)], [[["last", 1, "cancelled"]], 0]);
    },
  );
}

scenario("a waiting successor holds up no other task, and its entry does not show the key", async (client, world) => {
  const { q } = client;
  const [type, first] = [q.tasks.type("t"), await orphan(client, world)];
  await first.cancel();
  const [entry, ...others] = await Array.fromAsync(q.kv.range({ prefix: "task/t//unique/" }));
  assert.match(entry.key, /^task\/t\/\/unique\/former\/[\da-f]{32}\/\w+$/);
  assert.deepEqual([JSON.stringify(entry.value).includes("doc"), others], [false, []]);
  await type.submit("successor", FINISHED);
  const other = await type.submit("other", { unique: { key: "other", until: "finished" } });
  work(type, async () => (await first.status()).state, { concurrency: 1 });
  assert.equal(await other.result(), "running");
});

const LIMITS = {
  concurrency: { perKey: { concurrency: 1 } },
  rate: { perKey: { concurrency: 1, rate: { limit: 1, windowMs: 60_000 } } },
};

for (const [limit, options] of Object.entries(LIMITS)) {
  /** Submits the successor and then another task of its limit key, and checks their starts. */
  const checkOrder = async ({ q }: TestClient, unique: object, withinMs: number) => {
    const [type, starts] = [q.tasks.type("t", options), []];
    const submittedAt = q.store.clock.now();
    const tasks = [await type.submit("next", { key: "k", ...unique }), await type.submit("later", { key: "k" })];
    for (const task of tasks) starts.push((await task.result()) - submittedAt);
    assert.ok(starts[0] < withinMs && starts[0] < starts[1], `they started after ${starts.join(" and ")} ms`);
  };
  const startWorker = ({ q }: TestClient) =>
    work(q.tasks.type("t", options), (input, task) =>
      input === "first" ? task.receive("never") : q.store.clock.now(),
    );

  scenario(`with perKey.${limit}, the successor of a suspended workflow starts at once`, async (client) => {
    startWorker(client);
    await client.q.tasks.type("t").submit("first", { key: "k", ...REPLACING });
    await client.sleep(130_000);
    await checkOrder(client, REPLACING, 200);
  });

  scenario(`with perKey.${limit}, a successor keeps its turn behind a crashed worker`, async (client, world) => {
    await (await orphan(client, world)).cancel();
    startWorker(client);
    await checkOrder(client, FINISHED, 10_000);
  });
}

scenario("a successor leaves the only slot of its limit key to the cleanup", async ({ q, sleep }) => {
  const [type, events] = [q.tasks.type("t", LIMITS.concurrency), []];
  const readyAt = q.store.clock.now() + 10_000;
  work(type, async (input, task) => {
    if (input === "last") return void events.push("last starts");
    task.onCancel("undo", () => (q.store.clock.now() < readyAt ? snooze(2_000) : void events.push("undone")));
    await task.receive("never");
  });
  await type.submit("first", { key: "k", ...REPLACING });
  await sleep(1_000);
  await (await type.submit("last", { key: "k", ...REPLACING })).result({ timeoutMs: 60_000 });
  assert.deepEqual(events, ["undone", "last starts"]);
});

scenario("a long wait is reported, and leaves the only slot to the cleanup", async ({ q, sleep }) => {
  const warnings = [];
  const emit = mock.method(process, "emitWarning", (message, { code }) => warnings.push(`${code} ${message}`));
  const [type, events] = [q.tasks.type("t"), []];
  const readyAt = q.store.clock.now() + 90_000;
  const handler = async (input, task) => {
    if (input === "last") return void events.push("last starts");
    task.onCancel("undo", () => (q.store.clock.now() < readyAt ? snooze(5_000) : void events.push("undone")));
    await task.receive("never");
  };
  work(type, handler, { concurrency: 1 });
  await type.submit("first", { id: "first", ...REPLACING });
  await sleep(1_000);
  await (await type.submit("last", { id: "last", ...REPLACING })).result();
  emit.mock.restore();
  assert.deepEqual(events, ["undone", "last starts"]);
  assert.match(
    warnings.join(),
    /QUORATE_NO_PROGRESS the task "last" of type "t" is due, but waits for the end of the cancelled task "first"/,
  );
});

for (const isInStep of [false, true]) {
  scenario(
    `a ${isInStep ? "step" : "handler"} that replaces its own task and awaits the next is cancelled`,
    async ({ q }) => {
      const type = q.tasks.type("t");
      const replace = async () => (await type.submit("next", { id: "next", ...REPLACING })).result();
      work(type, (input, task) => (input === "next" ? input : isInStep ? task.step("move", replace) : replace()));
      await assert.rejects((await type.submit("first", REPLACING)).result(), { code: "TASK_CANCELLED" });
      assert.equal(await type.handle("next").result(), "next");
    },
  );
}

scenario("damaged entries block nothing and hide nothing, however many", async (client, world) => {
  const { q } = client;
  const [type, first] = [q.tasks.type("t"), await orphan(client, world)];
  await first.cancel();
  const [{ key }] = await Array.fromAsync(q.kv.range({ prefix: "task/t//unique/" }));
  for (let n = 0; n < 70; n++) await q.kv.put(`${key.slice(0, key.lastIndexOf("/"))}/!${n}`, "{");
  work(type, async () => (await first.status()).state);
  assert.deepEqual([await (await type.submit("last", FINISHED)).result(), await markers(q)], ["cancelled", 0]);
});

scenario("a step that ignores its signal does not block the next task", async ({ q, sleep }) => {
  const type = q.tasks.type("t");
  work(type, (input, task) => (input === "first" ? task.step("hang", hang) : input), { concurrency: 1 });
  const first = await type.submit("first", FINISHED);
  await sleep(500);
  await first.cancel();
  assert.equal(await (await type.submit("last", FINISHED)).result({ timeoutMs: 60_000 }), "last");
});
