/** Shows that the rules detect planted bugs. `../mutants.search.test.ts` shows it for crashes and repeated children. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadMemoryLibrary } from "../library.ts";
import { runPlan } from "./run.ts";

process.removeAllListeners("warning");
const library = await loadMemoryLibrary();

/** Returns a library whose task types come from `plant(create, options)`. */
function planted(plant) {
  class Quorate extends library.core.Quorate {
    constructor(store, settings) {
      super(store, settings);
      const type = this.tasks.type.bind(this.tasks);
      this.tasks.type = (name, options) => plant((given) => type(name, given), options);
    }
  }
  return { ...library, core: { ...library.core, Quorate } };
}

const ignoresOptions = (create) => create({});
const replaces = (method, replacement) => (create, options) => {
  const type = create(options);
  return Object.assign(type, { [method]: replacement.bind(null, type[method].bind(type)) });
};
const inHandlers = (methodsFor) =>
  replaces("work", (work, handler, options) =>
    work(
      (input, task) => handler(input, new Proxy(task, { get: (_, name) => methodsFor(task)[name] ?? task[name] })),
      options,
    ),
  );
const CROWD = ["many tasks", "TaskWorkerOptions.concurrency", "several workers"];

for (const [kind, dimensions, plant] of [
  ["limits: the concurrency of a type", [...CROWD, "TypeLimits.concurrency"], ignoresOptions],
  ["limits: the rate of a key", [...CROWD, "KeyLimits.rate"], ignoresOptions],
  ["limits: tasks outlived their retention", ["TaskOptions.keepMs", "time beyond retention"], ignoresOptions],
  ["limits: a paused task started", ["TaskType.pause"], replaces("pause", () => undefined)],
  ["endings: a task never ends", ["TaskType.pause"], replaces("resume", () => undefined)],
  [
    "counts: counts() differs from list()",
    [],
    replaces("counts", async (counts) => ({ ...(await counts()), done: 0 })),
  ],
  [
    "once: a finished step ran again",
    [],
    inHandlers((task) => ({
      step: (name, ...rest) => task.step(name, ...rest).finally(() => task.step(`${name} again`, ...rest)),
    })),
  ],
  [
    "endings: a cancelled task did not clean up",
    ["RunningTask.onCancel", "TaskCancelOptions.allDescendants"],
    inHandlers(() => ({ onCancel: () => undefined })),
  ],
]) {
  test(kind, async () => {
    const kindsOn = async (version) =>
      (await runPlan(version, { seed: 1, dimensions })).findings.map((each) => each.kind);
    assert.deepEqual(await kindsOn(library), []);
    assert.ok((await kindsOn(planted(plant))).includes(kind));
  });
}

test("a plan gives the same run each time", async () => {
  const plan = { seed: 1, dimensions: ["several workers", "killed worker", "TaskHandle.rewind"] };
  assert.deepEqual((await runPlan(library, plan)).trace, (await runPlan(library, plan)).trace);
});
