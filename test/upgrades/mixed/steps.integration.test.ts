/** Workflows, encoded values and large results pass between the workers of the latest release and current ones. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import * as current from "../../../src/core.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const IDS = ["backoff", "keyed", "keyed backoff", "killed", "parent", "receiving", "sleeping", "snoozed", "delayed"];

/** Leaves a workflow in each stage, and kills their worker. */
async function setUp(first, second) {
  const world = new MemoryWorld();
  const run = (promise) => world.runUntil(promise);
  const options = { retry: { baseMs: 20_000 }, perKey: { concurrency: 1 }, codec: structured() };
  const steps = [];
  const startWorkers = (library) => {
    const { store, process } = world.client();
    const q = new library.Quorate(store, { sessionTtlMs: 4_000 });
    const isFirst = library === first;
    const child = q.tasks.define("child", (_, task) => task.step("only", () => steps.push("child") > 0));
    const handler = async (input, task) => {
      const { id } = task;
      await task.step("first", () => steps.push(id));
      if (task.state === null) await task.checkpoint(input + 1n);
      if (id === "killed" && isFirst) await new Promise(() => undefined);
      if (id.endsWith("backoff") && isFirst) throw new Error("injected failure");
      if (id === "failed" && isFirst) throw new library.NonRetryableError("injected failure");
      if (id === "snoozed" && isFirst) library.snooze(20_000);
      if (id === "sleeping" || id === "keyed") await task.sleep("pause", 20_000);
      if (id === "receiving") await task.receive("go");
      if (id === "parent") await task.call("help", child, null, { key: "c" });
      return task.state;
    };
    const type = q.tasks.define("job", handler, options);
    type.start({ concurrency: 4 }).on("failed", () => undefined);
    if (!isFirst) child.start();
    return { type, process };
  };
  const { type, process } = startWorkers(first);
  for (const id of ["failed", ...IDS]) {
    const delayed = id === "delayed" && { delayMs: 20_000, after: [type.handle("failed")], join: "settled" };
    await run(type.submit(1n, { id, ...(id.startsWith("keyed") && { key: id }), ...delayed }));
  }
  await world.advance(2_000);
  process.kill();
  await world.advance(5_000);
  const q = new second.Quorate(world.client().store);
  const assertClean = async () => {
    await world.advance(3_000);
    const keys = await run(Array.fromAsync(q.kv.range({ prefix: "task/" }), ({ key }) => key));
    assert.deepEqual(
      keys.filter((key) => /\/\/(steps|started|g\/[wzlj]|[mdlvacjh])\//.test(key)),
      [],
    );
  };
  return { run, q, type: q.tasks.type("job", options), steps, startWorkers: () => startWorkers(second), assertClean };
}

describe(`tasks beside ${LATEST}`, { skip: missingHistory(LATEST) }, () => {
  for (const direction of ["released ones take over", "current ones take over"]) {
    const libraries = async () => {
      const released = await importLatest("./core");
      return direction.startsWith("released") ? [current, released] : [released, current];
    };

    test(`each step runs once when ${direction}`, async () => {
      const { run, type, steps, startWorkers, assertClean } = await setUp(...(await libraries()));
      assert.equal((await run(type.handle("receiving").status())).waitingFor[0].name, "go");
      await run(type.handle("receiving").send("go"));
      assert.equal(await run(type.handle("failed").retry({ keepCheckpoint: true })), true);
      startWorkers();
      for (const id of ["failed", ...IDS]) assert.equal(await run(type.handle(id).result()), 2n, id);
      assert.deepEqual([steps.length, new Set(steps)], [IDS.length + 2, new Set(["child", "failed", ...IDS])]);
      await assertClean();
    });

    test(`cancellations reach every stage when ${direction}`, async () => {
      const { run, q, type, assertClean } = await setUp(...(await libraries()));
      assert.equal(await run(type.cancelAll()), IDS.length);
      assert.equal((await run(q.tasks.type("child").counts())).cancelled, 1);
      await assertClean();
    });
  }

  for (const oldOnes of ["children", "parents"]) {
    test(`children in the ordinary partition report to their parent if released workers run the ${oldOnes}`, async () => {
      const world = new MemoryWorld();
      const run = (promise) => world.runUntil(promise);
      const old = new (await importLatest("./core")).Quorate(world.client().store);
      const q = new current.Quorate(world.client().store);
      const runs: string[] = [];
      const kinds = ["plain", "steps", "fails", "receives", "waits", "unclaimed"];
      const child = async (kind, task) => {
        if (kind === "steps") return await task.step("only", () => (runs.push(kind), kind));
        if (kind === "receives") return await task.receive("go");
        runs.push(kind);
        if (kind === "fails" && runs.indexOf(kind) === runs.length - 1) throw new Error("injected failure");
        if (kind === "waits") await new Promise((resolve) => task.signal.addEventListener("abort", resolve));
        return kind;
      };
      const parent = (client) => async (kind, task) => {
        const type = client.tasks.type("child");
        if (kind !== "receives")
          return await task.call("c", type, kind, { attempts: 1, ...(kind === "unclaimed" && { delayMs: 60_000 }) });
        const spawned = await task.spawn("c", type, kind);
        await spawned.send("go", kind);
        return await spawned.result();
      };
      // A current worker submits the children.
      const first = q.tasks.define("parent", parent(q)).start({ concurrency: 6 });
      await run(q.tasks.type("parent").submitAll(kinds.map((id) => ({ input: id, id }))));
      await world.advance(2_000);
      if (oldOnes === "parents") {
        await run(first.drain());
        old.tasks
          .define("parent", parent(old))
          .start()
          .on("failed", () => undefined);
      } else first.on("failed", () => undefined);
      (oldOnes === "children" ? old : q).tasks
        .define("child", child)
        .start({ concurrency: 6 })
        .on("failed", () => undefined);
      await world.advance(2_000);
      const handle = (id) => old.tasks.type("parent").handle(id);
      await assert.rejects(run(handle("fails").result()), { code: "TASK_FAILED" });
      await run(handle("fails").retry());
      for (const id of kinds.slice(0, 4)) assert.equal(await run(handle(id).result()), id);
      for (const id of kinds.slice(4)) await run(handle(id).cancel());
      await world.advance(5_000);
      const { done, cancelled } = await run(old.tasks.type("child").counts());
      assert.deepEqual([done, cancelled, runs.toSorted()], [4, 2, ["fails", "fails", "plain", "steps", "waits"]]);
      const keys = await run(Array.fromAsync(q.kv.range({ prefix: "task/" }), ({ key }) => key));
      assert.deepEqual(
        keys.filter((key) => /\/\/(steps|started|g\/[wzlj]|[mdlvacjh])\//.test(key)),
        [],
      );
    });
  }

  test("a released client gets the whole of a result in chunks", async () => {
    const world = new MemoryWorld();
    const old = new (await importLatest("./core")).Quorate(world.client().store);
    new current.Quorate(world.client().store).tasks.define("job", () => "x".repeat(2_000_000)).start();
    const task = await world.runUntil(old.tasks.type("job").submit(null));
    assert.ok((await world.runUntil(task.result())) === "x".repeat(2_000_000));
  });
});
