/** Workers of the latest release and of this version read and sweep each other's copies of dependencies' outcomes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import * as current from "../../../src/core.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const SWEPT_MS = 1_300_000;
const RESULTS = ["small", new Map([["x".repeat(200), new Date(1)]]), "x".repeat(2_000)];
const summary = async (_, task) => (await task.dependencies()).map((each) => each.result ?? each.state);

for (const isWriterOld of [false, true]) {
  const title = isWriterOld ? `this version uses the copies of ${LATEST}` : `${LATEST} uses the copies of this version`;
  test(title, { skip: missingHistory(LATEST) }, async () => {
    const released = await importLatest("./core");
    const world = new MemoryWorld();
    const run = (promise) => world.runUntil(promise);
    const start = ({ Quorate }) => new Quorate(world.client().store).tasks.define("report", summary).start();
    const q = new current.Quorate(world.client().store);
    const source = q.tasks.define("source", (input) => input ?? Promise.reject(new Error("broken")), { attempts: 1 });
    source.start().on("failed", () => undefined);
    const cancelled = await run(source.submit(1, { delayMs: 60_000 }));
    await run(cancelled.cancel());
    const after = [...(await run(source.submitAll([...RESULTS, null].map((input) => ({ input }))))), cancelled];
    const last = await run(source.submit("last", { delayMs: SWEPT_MS }));
    const report = await run(q.tasks.type("report").submit(null, { after: [...after, last], join: "settled" }));

    const writer = start(isWriterOld ? released : current);
    await world.advance(5_000);
    await run(writer.drain());
    for (const task of after) assert.ok(await run(task.remove()));
    start(isWriterOld ? current : released);
    await world.advance(SWEPT_MS);
    assert.deepEqual(await run(report.result()), [...RESULTS, "unknown", "cancelled", "last"]);
    await world.advance(SWEPT_MS);
    for (const kind of ["outcomes", "results"])
      assert.equal(await run(q.kv.count({ prefix: `task/report//${kind}` })), 0);
  });
}
