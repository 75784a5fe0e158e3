/** Checks that a worker of a release without task codecs never passes an encoded value to its handler, and loses none. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { structured } from "../../src/client/codec/index.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../work/program.ts";
import { checkOut, importEntryPoint, missingHistory } from "./releases.ts";

const RELEASE = "597440a";

test(`a worker of ${RELEASE} fails encoded tasks without running them, and they can be retried`, {
  skip: missingHistory(RELEASE),
}, async () => {
  const released = await importEntryPoint(checkOut(RELEASE, ["src", "package.json"]), "./core");
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const old = new released.Quorate(world.client().store);
  const input = { at: new Date(0), id: 1n };
  const scenario = async () => {
    const type = q.tasks.type("t", { codec: structured(), retry: { baseMs: 5_000 } });
    const saving = type.work((_, { checkpoint }) => checkpoint(input).then(() => Promise.reject(new Error("once"))));
    const resumed = await type.submit("has a checkpoint");
    await new Promise((resolve) => saving.on("failed", resolve));
    await saving.drain();

    const seen = [];
    const oldWorker = old.tasks.define("t", (given) => void seen.push(given)).start();
    const encoded = [await type.submit(input), await type.submit(input, { attempts: 1 })];
    await (await type.submit({ plain: true })).result();
    for (const task of [...encoded, resumed]) await assert.rejects(task.result(), { code: "TASK_FAILED" });
    await old.tasks.type("t").handle(encoded[0].id).retry();
    await assert.rejects(encoded[0].result(), { message: /crashed or stalled in each of 0 attempts/ });
    assert.deepEqual(seen, [{ plain: true }]);
    await oldWorker.drain();

    type.work((given, { attempt }) => (attempt === 1 ? Promise.reject(new Error("once")) : given));
    assert.equal(await old.tasks.type("t").retryFailed(), 3);
    assert.deepEqual(await encoded[0].result(), input);
    await assert.rejects(encoded[1].result(), { message: /once/ });
    assert.equal(await resumed.result(), "has a checkpoint");
  };
  await world.runUntil(scenario());
});
