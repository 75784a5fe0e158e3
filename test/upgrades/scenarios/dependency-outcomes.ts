/** A blocked task's copies of the outcomes of dependencies that are gone. */
import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import { DECADES_MS, type Scenario, until, WAIT } from "./scenario.ts";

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

const IN_RECORD = "y".repeat(200);

function settledTypes(q, name) {
  const run = (input) => (input === "fail" ? Promise.reject(new Error("no disk")) : input);
  return {
    source: q.tasks.define(`${name}-source`, run, { attempts: 1 }),
    report: q.tasks.define(name, (_, task) => task.dependencies()),
  };
}

/** 0.11 has also copied failures and cancellations, and has kept longer results in each copy. */
export const settledOutcomes: Scenario = {
  async write({ q, name }) {
    const { source, report } = settledTypes(q, name);
    const later = { delayMs: DECADES_MS };
    const after = [await source.submit(IN_RECORD), await source.submit("fail"), await source.submit("", later)];
    const last = await source.submit("last", { id: "last", ...later });
    await report.submit(null, { id: "report", after: [...after, last], join: "settled" });
    await after[2].cancel();
    const workers = [source.start(), report.start()];
    workers[0].on("failed", () => undefined);
    await until("all are copied", async () => assert.equal(await q.kv.count({ prefix: `task/${name}//outcomes/` }), 3));
    for (const worker of workers) await worker.drain();
    for (const task of after) await task.remove();
  },
  async resume({ q, name }) {
    const { source, report } = settledTypes(q, name);
    await using _source = source.start();
    await using _report = report.start();
    await source.handle("last").reschedule({ delayMs: 0 });
    assert.partialDeepStrictEqual(await report.handle("report").result(WAIT), [
      { state: "done", result: IN_RECORD },
      { state: "failed" },
      { state: "cancelled" },
      { state: "done", result: "last" },
    ]);
  },
};
