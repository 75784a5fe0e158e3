/** Workers and clients of a release never run or damage a task that has steps. */
import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { NonRetryableError } from "../../src/core.ts";
import { addClient } from "../work/program.ts";
import { checkOut, importEntryPoint, missingHistory } from "./releases.ts";

const OPTIONS = { retry: { baseMs: 20_000 }, perKey: { concurrency: 1 } };
const IDS = ["backoff", "keyed", "keyed backoff", "killed", "parent", "receiving", "sleeping"];

/** Leaves a task in each state, and kills their worker. */
async function setUp(released) {
  const world = new MemoryWorld();
  const run = (promise) => world.runUntil(promise);
  const { q } = addClient(world);
  const old = new released.Quorate(world.client().store);
  const steps: string[] = [];
  const oldRuns: string[] = [];
  const startWorkers = (isFirst) => {
    const client = addClient(world);
    const child = client.q.tasks.define(
      "child",
      (_, task) => task.step("only", () => steps.push("child") > 0),
      OPTIONS,
    );
    const handler = async (_, task) => {
      const { id } = task;
      await task.step("first", () => steps.push(id));
      if (id === "killed" && isFirst) await new Promise(() => undefined);
      if (id.endsWith("backoff") && isFirst) throw new Error("injected failure");
      if (id === "failed" && isFirst) throw new NonRetryableError("injected failure");
      if (id === "sleeping" || id === "keyed") await task.sleep("pause", 20_000);
      if (id === "receiving") await task.receive("go");
      if (id === "parent") await task.call("help", child, null, { key: "c" });
      return id;
    };
    client.q.tasks
      .define("job", handler, OPTIONS)
      .start({ concurrency: 4 })
      .on("failed", () => undefined);
    if (!isFirst) child.start();
    return client;
  };
  const first = startWorkers(true);
  const type = q.tasks.type("job");
  for (const id of ["failed", ...IDS]) await run(type.submit(null, { id, ...(id.startsWith("keyed") && { key: id }) }));
  await world.advance(2_000);
  assert.equal(steps.length, IDS.length + 1);
  first.process.kill();
  const [child] = (await run(type.handle("parent").status())).waitingFor.map((wait) => wait.child);
  const startOldWorkers = () => {
    for (const name of ["job", "child"]) old.tasks.define(name, (_, { id }) => void oldRuns.push(id), OPTIONS).start();
  };
  const assertClean = async () => {
    await world.advance(3_000);
    const keys = await run(Array.fromAsync(q.kv.range({ prefix: "task/" }), ({ key }) => key));
    assert.deepEqual(
      keys.filter((key) => /\/\/(steps|g\/[wzl]|[mdlvac])\//.test(key)),
      [],
    );
  };
  const startNewWorkers = () => startWorkers(false);
  return { world, run, q, old, type, child, steps, oldRuns, startOldWorkers, startNewWorkers, assertClean };
}

for (const release of ["e0cf9c7", "597440a"]) {
  describe(`tasks with steps beside ${release}`, { skip: missingHistory(release) }, () => {
    let released;
    before(async () => {
      released = await importEntryPoint(checkOut(release, ["src", "package.json"]), "./core");
    });

    test("its workers leave them alone and run other tasks, and a current worker completes them", async () => {
      const { world, run, old, type, steps, oldRuns, ...fixture } = await setUp(released);
      fixture.startOldWorkers();
      await run(type.handle("receiving").send("go"));
      assert.equal(await run(type.handle("failed").retry()), true);
      await world.advance(60_000);
      await run((await run(type.submit(null, { id: "plain", key: "other" }))).result());
      fixture.startNewWorkers();
      const ids = ["failed", ...IDS];
      assert.deepEqual(await run(Promise.all(ids.map((id) => old.tasks.type("job").handle(id).result()))), ids);
      assert.deepEqual(oldRuns, ["plain"]);
      assert.deepEqual(steps.toSorted(), ["child", ...ids].sort());
      await fixture.assertClean();
    });

    test("its idle workers do not take a new child, whatever its options", async () => {
      const world = new MemoryWorld();
      const { q } = addClient(world);
      const oldRuns = [];
      new released.Quorate(world.client().store).tasks.define("child", (n) => oldRuns.push(n), OPTIONS).start();
      await world.advance(2_000);
      const child = q.tasks.define("child", (n) => n, OPTIONS);
      const options = [{}, { key: "k" }, { delayMs: 500 }, { priority: 0, affinity: "a" }, { attempts: 1 }];
      const parent = q.tasks.define("parent", (_, { call }) =>
        Promise.all(options.map((each, n) => call("child", child, n, each))),
      );
      parent.start();
      const task = await world.runUntil(parent.submit(null));
      await world.advance(20_000);
      child.start();
      assert.deepEqual([await world.runUntil(task.result()), oldRuns], [[0, 1, 2, 3, 4], []]);
    });

    test("its clients see their state", async () => {
      const { world, run, old } = await setUp(released);
      const type = old.tasks.type("job");
      const states = async () => (await run(Array.fromAsync(type.list()))).map(({ id, state }) => [id, state]);
      const expected = (killed) =>
        ["failed", ...IDS].sort().map((id) => [id, { failed: "failed", killed }[id] ?? "waiting"]);
      assert.deepEqual(await states(), expected("running"));
      await world.advance(6_000);
      assert.deepEqual(await states(), expected("waiting"));
      for (const [id, state] of expected("waiting")) {
        const options = release === "e0cf9c7" ? {} : { details: true };
        assert.equal((await run(type.handle(id).status(options))).state, state);
      }
    });

    test("a current worker completes its clients' cancellations, children included", async () => {
      const { world, run, q, old, child, steps, oldRuns, ...fixture } = await setUp(released);
      fixture.startOldWorkers();
      await world.advance(6_000);
      for (const id of IDS) assert.equal(await run(old.tasks.type("job").handle(id).cancel()), true);
      await world.advance(2_000);
      await run(q.tasks.type("child").pause());
      fixture.startNewWorkers();
      for (const id of IDS) {
        await assert.rejects(run(old.tasks.type("job").handle(id).result()), { code: "TASK_CANCELLED" }, id);
      }
      await assert.rejects(run(q.tasks.type("child").handle(child.id).result()), { code: "TASK_CANCELLED" });
      assert.deepEqual([oldRuns, steps.length], [[], IDS.length + 1]);
      await fixture.assertClean();
    });

    test("the parent of a child that its client cancels behind a per-key limit is told", async () => {
      const { run, old, type, child, ...fixture } = await setUp(released);
      assert.equal(await run(old.tasks.type("child").handle(child.id).cancel()), true);
      fixture.startNewWorkers();
      await assert.rejects(run(type.handle("parent").result()), { code: "TASK_FAILED", message: /cancelled/ });
    });

    if (release === "e0cf9c7") return;

    test("its clients cannot retry a failed one without its steps, and can remove it", async () => {
      const { run, old, type, steps, ...fixture } = await setUp(released);
      const oldType = old.tasks.type("job");
      await assert.rejects(run(oldType.handle("failed").retry()), { code: "INVALID_ARGUMENT" });
      assert.equal(await run(oldType.retryFailed()), 0);
      for (const id of IDS) {
        assert.deepEqual(await run(Promise.all([oldType.handle(id).retry(), oldType.handle(id).remove()])), [
          false,
          false,
        ]);
      }
      assert.equal((await run(type.handle("failed").status({ details: true }))).steps.length, 1);
      assert.equal(await run(oldType.handle("failed").remove()), true);
      fixture.startNewWorkers();
      assert.equal(await run((await run(type.submit(null, { id: "failed" }))).result()), "failed");
      assert.equal(steps.filter((id) => id === "failed").length, 2);
    });
  });
}
