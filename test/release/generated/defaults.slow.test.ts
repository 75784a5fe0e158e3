/** Runs generated programs with the option `defaults`, and shows that their further rules detect planted bugs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { assertDefaults } from "./assertions.ts";
import { loadMemoryLibrary } from "./library.ts";
import { inMemory } from "./memory-cluster.ts";
import { violationsOf } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";

process.removeAllListeners("warning");
const library = inMemory(await loadMemoryLibrary());

test("generated programs give no wrong result with the defaults of 0.6", async () => {
  await assertDefaults(0, 25);
});

test("nor while deploys turn them on and off", async () => {
  const histories = await assertDefaults(0, 8, "--deploys");
  const switched = histories.filter(({ faults, runs }) => runs.some(({ time }) => time > faults[0]?.time));
  assert.deepEqual(new Set(switched.map(({ program }) => program.firstDeploy)), new Set(["on", "off"]));
});

const step = (fields = {}) => ({ kind: "step", label: 1, name: "a", ...fields });
const caught = (body, fields = {}) => ({ kind: "try", label: 0, body: [body], recovery: [], otherwise: [], ...fields });
const withStep = (replace) => (task) =>
  Object.create(task, { step: { value: (name, run) => replace(task, name, run) } });
const writesOnTask = withStep((task, name) => task.step(name, () => task.effect("key", "value")));
const onError = (change) =>
  withStep((task, name, run) => task.step(name, run).catch((error) => Promise.reject(change(error))));

const BUGS: [string, object, unknown][] = [
  ["refusals: an explicit program was refused", { script: [step()], isExplicit: true }, writesOnTask],
  ["refusals: without a reason", { script: [step()] }, writesOnTask],
  [
    "refusals: a catch handled one",
    { script: [caught(step({ fails: 1 }))] },
    onError(() => new Error('planted (onAmbiguity is "refuse")')),
  ],
  [
    "errors: a catch took the wrong branch (listed)",
    { script: [caught(step({ fails: 1, error: "listed" }), { test: "listed" })] },
    onError(({ message }) => new Error(message)),
  ],
  [
    "errors: a catch took the wrong branch (unlisted)",
    { script: [caught(step({ fails: 1, error: "unlisted" }), { test: "unlisted" })] },
    onError(({ message }) => new Error(message)),
  ],
  [
    "errors: a catch took the wrong branch (headers)",
    { script: [caught(step({ fails: 1, error: "headers" }), { test: "headers" })] },
    onError(({ message }) => new Error(message)),
  ],
  [
    "errors: a correct program got a warning",
    { script: [step({ fails: 1, error: "unlisted" })] },
    onError((error) => (error instanceof RangeError ? null : error)),
  ],
  [
    "attempts: a step had too few",
    { script: [caught(step({ fails: 1 }))], attempts: 2 },
    withStep((task, name, run) => task.step(name, run, { attempts: 1 })),
  ],
];

for (const [kind, program, plant] of BUGS) {
  test(`a planted bug is reported as "${kind}"`, async () => {
    const kindsWith = async (options) => {
      const [history] = await runPrograms(library, [{ ...program, defaults: "0.6" }], options);
      return violationsOf(history).map((finding) => finding.kind);
    };
    assert.deepEqual(await kindsWith({}), []);
    assert.ok((await kindsWith({ plant })).includes(kind));
  });
}
