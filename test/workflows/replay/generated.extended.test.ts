/** Replays the generated programs as they were after each write, unchanged and with planted changes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInThisContext } from "node:vm";
import { hasCode, OperationContext } from "../../../src/client/context/operation-context.ts";
import { prefixRange } from "../../../src/client/kv/requests.ts";
import { NonRetryableError, type Quorate, type RunningTask } from "../../../src/index.ts";
import { replayWorkflow, type TaskHistory, testCluster } from "../../../src/testkit/index.ts";
import { exportTaskAt } from "../../../src/work/tasks/worker/replay/export-history.ts";
import { defineErrors, LOSSY_TESTS } from "../generated/errors.ts";
import { History } from "../generated/history.ts";
import { type Input, Probe } from "../generated/probe.ts";
import { type Program, programOf, SCHEMAS } from "../generated/program.ts";
import { rewoundProgramOf } from "../generated/rewinds.ts";
import { runPrograms } from "../generated/runner.ts";
import { sourceOf } from "../generated/source.ts";

const PROGRAMS = Number(process.env["QUORATE_TEST_PROGRAMS"] ?? 50);
const BATCH = 50;

process.removeAllListeners("warning");

const programFor = (seed: number): Program => (seed % 3 === 0 ? rewoundProgramOf : programOf)(seed);

/** Exports each task at every revision at which its steps have changed, until the key `task/end` is written. */
async function exportAll({ store, tasks }: Quorate): Promise<TaskHistory[]> {
  using ctx = new OperationContext(store.clock, {});
  const exports = new Map<string, Promise<TaskHistory | []>>();
  const ifGone = (error: unknown): [] => (hasCode(error, "TASK_FINISHED") ? [] : assert.fail(error as Error));
  const request = { ...prefixRange("task/"), startRevision: 1, prevKv: false, without: [], progress: false };
  for await (const { events } of store.watch(request)) {
    for (const { key, modRevision } of events.map(({ kv }) => kv)) {
      if (key === "task/end") return (await Promise.all(exports.values())).flat();
      const [prefix, type = "", part = ""] = /^task\/(\w+)\/\/steps\/([^/]+)\/s\//.exec(key) ?? [];
      if (prefix === undefined || exports.has(prefix + modRevision)) continue;
      const { typeContext, id } = tasks.type(type).handle(decodeURIComponent(part));
      exports.set(prefix + modRevision, exportTaskAt(typeContext, id, modRevision, ctx).catch(ifGone));
    }
  }
  return assert.fail("the watch has ended");
}

async function historiesOf(programs: readonly Program[]): Promise<TaskHistory[]> {
  const cluster = await testCluster({ members: 1, clock: "manual", seed: 1 });
  const [q, close] = [await cluster.connect(), cluster[Symbol.asyncDispose].bind(cluster)];
  const histories = exportAll(q);
  cluster[Symbol.asyncDispose] = () => cluster.play(Promise.all([q.kv.put("task/end", ""), histories])).then(close);
  await runPrograms({ testCluster: async () => cluster, NonRetryableError }, programs);
  return await histories;
}

async function replay(program: Program, stored: TaskHistory, plant = (task: RunningTask): unknown => task) {
  const [history, errors] = [new History(program), defineErrors(NonRetryableError)];
  const { schema } = program;
  const validate = (input: unknown) => ({ value: { ...(input as Input), fee: SCHEMAS[schema ?? "constant"][1] } });
  const define = (q: Quorate): object => {
    const host = { history, errors, type: q.tasks.type(stored.type), sleep: async () => {}, onFirstCall: () => {} };
    const handler = async (input: Input, task: RunningTask): Promise<unknown> =>
      // The errors that are injected outside steps stand for outages.
      await runInThisContext(sourceOf(program))(
        input,
        await plant(task),
        Object.assign(new Probe(host, input, task), { fail() {} }),
      );
    return q.tasks.define(stored.type, handler, {
      errors: errors.declared,
      ...(schema && { schema: { "~standard": { version: 1, vendor: "generated", validate } } }),
    });
  };
  const report = await replayWorkflow(define, stored);
  assert.deepEqual(history.executions, []);
  // Such a handler decides by what a stored error has lost, so it takes another path on a worker too.
  const isLossy = history.decisions.some(({ at }) => {
    const instruction = history.instructionAt(at);
    return instruction !== undefined && "test" in instruction && LOSSY_TESTS.includes(instruction.test);
  });
  return { ...report, isLossy };
}

/** Returns the name of the last finished step that the handler must call again. */
function lastStepOf({ steps }: TaskHistory): string | undefined {
  return Object.entries(steps)
    .filter(([path]) => /^s\/[^:]+:step:\w+:/.test(path))
    .map(([, value]) => JSON.parse((value as string).split("\n")[0] ?? ""))
    .findLast(({ state, isDetached }) => state === "done" && !isDetached)?.name;
}

test("unchanged programs report no difference, and planted changes are found", async (t) => {
  const counts = { same: 0, empty: 0, lossy: 0, planted: 0 };
  const problems: string[] = [];
  for (let start = 0; start < PROGRAMS; start += BATCH) {
    const check = async (stored: TaskHistory, index: number): Promise<unknown> => {
      const seed = start + Number(stored.type.slice(1));
      const program = programFor(seed);
      const fail = (what: string, found: object) =>
        problems.push(`seed ${seed}, revision ${stored.revision}, ${what}: ${JSON.stringify(found)}`);
      const report = await replay(program, stored);
      if (report.verdict !== "same" && report.verdict !== "empty")
        return report.isLossy ? counts.lossy++ : fail("unchanged", report);
      counts[report.verdict]++;
      const name = lastStepOf(stored);
      if (name === undefined || report.verdict === "empty" || report.unchecked.length > 0) return undefined;
      const changes = {
        removed: async () => "value",
        renamed: (task, run) => task.step("new", run),
        added: (task, run) => task.step("new", run).then(() => task.step(name, run)),
      };
      const kind = (["removed", "renamed", "added"] as const)[index % 3] ?? "added";
      const planted = await replay(program, stored, (task) =>
        Object.assign(Object.create(task), {
          step: (called, run, options) =>
            called === name ? changes[kind](task, run) : task.step(called, run, options),
        }),
      );
      const isNamed = [...planted.skipped, ...planted.unchecked].some((step) => step.name === name);
      return isNamed && ["changed", "failed"].includes(planted.verdict)
        ? counts.planted++
        : fail(`${name} ${kind}`, planted);
    };
    const histories = await historiesOf(Array.from({ length: BATCH }, (_, at) => programFor(start + at)));
    await Promise.all(histories.map(check));
  }
  t.diagnostic(JSON.stringify(counts));
  assert.deepEqual(problems, []);
  assert.ok(counts.planted > 2 * PROGRAMS && counts.lossy + counts.empty < counts.same / 5, JSON.stringify(counts));
});
