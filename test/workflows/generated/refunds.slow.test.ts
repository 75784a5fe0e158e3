/** Runs generated programs whose refund is both a cleanup and a step in `catch`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { missingHistory } from "../../upgrades/releases.ts";
import { loadMemoryLibrary } from "./library.ts";
import { inMemory } from "./memory-cluster.ts";
import { pairedAt, withRefunds } from "./refunds.ts";
import { violationsOf } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";
import { explain } from "./seeds.ts";
import { variantOf } from "./variants.ts";

/** Release 0.11, which runs every cleanup under its own key. */
const FAULTY = "f562a48c5";

process.removeAllListeners("warning");

async function historiesOn(commit, count, changes = {}, options = {}) {
  const [library, histories] = [inMemory(await loadMemoryLibrary(commit)), []];
  for (let seed = 0; seed < count; seed++)
    histories.push(...(await runPrograms(library, [{ ...variantOf(seed, withRefunds), ...changes }], options)));
  return histories;
}

function assertFound(histories, ...expected) {
  const kinds = new Set(histories.flatMap(violationsOf).map(({ kind }) => kind));
  for (const kind of expected) assert.ok(kinds.has(kind), `${kind} is not among ${[...kinds].join()}`);
}

test("programs keep the rules, and reach each of those events", async () => {
  const histories = await historiesOn(undefined, 80);
  for (const history of histories) assert.deepEqual(violationsOf(history), [], explain(history));
  const cancelled = histories.filter(({ tasks }) => tasks.get("root").state === "cancelled");
  const stepsOf = ({ executions, program }) => executions.filter(({ at }) => pairedAt(program.order, at) !== at);
  const cleanupsOf = (history, step) =>
    history.executions.filter(({ at }) => at === pairedAt(history.program.order, step.at));
  const has = (isMatch) => (history) => stepsOf(history).some((step) => isMatch(step, cleanupsOf(history, step)));
  const sharesKey = has((step, cleanups) => cleanups.some(({ key }) => key === step.key));
  const isSkipped = has((_, cleanups) => cleanups.length === 0);
  for (const [event, isIn] of Object.entries({
    "a skipped cleanup": isSkipped,
    "a shared key after a crash": (history) => sharesKey(history) && history.faults.some(({ kind }) => kind === "kill"),
    "a new refund after a retry": has((step, cleanups) => cleanups.some(({ key }) => key !== step.key)),
    "a cancellation with keepSteps": (history) =>
      isSkipped(history) && history.cancellations.some(({ result }) => result === "refused"),
    "a partial refund": ({ program, executions }) =>
      program.order.isPartial && executions.some(({ at }) => at.endsWith(`/${program.order.step}`)),
  })) {
    assert.ok(cancelled.some(isIn), `no program has ${event}`);
  }
});

test("the rule finds the fault of release 0.11", { skip: missingHistory(FAULTY) }, async () => {
  assertFound(await historiesOn(FAULTY, 20, { cancelKeepsSteps: false }), "refunds: two keys", "refunds: repeated");
});

test("the rule finds a cleanup that is dropped once its step has been called", async () => {
  const plant = (task, history) => {
    const isCalled = () => history.calls.some(({ at }) => pairedAt(history.program.order, at) !== at);
    const onCancel = (name, run) => task.onCancel(name, (step) => isCalled() || run(step));
    return new Proxy(task, { get: (_, name) => (name === "onCancel" ? onCancel : task[name]) });
  };
  assertFound(await historiesOn(undefined, 20, {}, { plant }), "refunds: lost");
});
