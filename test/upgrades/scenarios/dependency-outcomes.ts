/** A blocked task's copies of the outcomes of dependencies that are gone. */
import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import { type Scenario, WAIT } from "./scenario.ts";

const RESULTS = ["small", "x".repeat(2_000), "last"];

function types(q, name) {
  return {
    source: q.tasks.define(`${name}-source`, (input) => input),
    report: q.tasks.define(name, async (_, task) => (await task.dependencies()).map(({ result }) => result)),
  };
}

export const dependencyOutcomes: Scenario = {
  async write({ q, name }) {
    const { source, report } = types(q, name);
    const after = [await source.submit(RESULTS[0]), await source.submit(RESULTS[1])];
    const last = await source.submit(RESULTS[2], { id: "last", delayMs: 20 * 365 * 86_400_000 });
    await report.submit(null, { id: "report", after: [...after, last] });
    const workers = [source.start(), report.start()];
    const areCopied = async () => assert.equal(await q.kv.count({ prefix: `task/${name}//outcomes/` }), 2);
    await eventually("both outcomes are copied", areCopied, { withinMs: 30_000 });
    for (const worker of workers) await worker.drain();
    for (const task of after) await task.remove();
  },
  async resume({ q, name }) {
    const { source, report } = types(q, name);
    await using _source = source.start();
    await using _report = report.start();
    await source.handle("last").reschedule({ delayMs: 0 });
    assert.deepEqual(await report.handle("report").result(WAIT), RESULTS);
  },
};

/** 0.11 has kept a longer result in each copy, and has also copied a failure, which is now ignored. */
export const settledOutcomes: Scenario = {
  async resume({ q, name }) {
    const source = q.tasks.define(`${name}-source`, (input) => input);
    const report = q.tasks.define(name, (_, task) => task.dependencies());
    await using _source = source.start();
    await using _report = report.start();
    await source.handle("last").reschedule({ delayMs: 0 });
    assert.partialDeepStrictEqual(await report.handle("report").result(WAIT), [
      { state: "done", result: "y".repeat(200) },
      { state: "unknown" },
      { state: "cancelled" },
      { state: "done", result: "last" },
    ]);
  },
};
