/** The comparison with a release notices warnings that vanish or appear. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { compare } from "./compare.ts";
import { loadLibrary } from "./library.ts";
import { runPrograms } from "./runner.ts";
import { mayVanish } from "./warning-changes.ts";

process.removeAllListeners("warning");
const library = await loadLibrary();
const step = (label, name, fields = {}) => ({ kind: "step", label, name, ...fields });

async function versionWith(codes) {
  const plant = (task, { warnings }) => {
    warnings.push(...codes.map((code) => ({ code, text: "", time: 0 })));
    return task;
  };
  const [history] = await runPrograms(library, [{ script: [step(0, "a")] }], { plant });
  return { library, history, plant };
}

test("a warning may not vanish, and only a listed one may appear", async () => {
  const [listed, unlisted] = ["QUORATE_STEP_SKIPPED", "QUORATE_STEP_REUSED"];
  assert.deepEqual(await compare(await versionWith([listed]), await versionWith([unlisted])), {
    verdict: "different",
    differences: [`only the release: warned with ${listed}`, `only the tree: warned with ${unlisted}`],
  });
  assert.equal((await compare(await versionWith([]), await versionWith([listed]))).verdict, "same");
});

test("the warning of 0.4 about a skipped refund needs a successor", async () => {
  const body = [step(2, "ship", { fails: "until retry", error: "code" })];
  const script = [step(0, "charge"), { kind: "try", label: 1, body, recovery: [step(3, "refund")], rethrows: true }];
  const [history] = await runPrograms(library, [{ script, retries: [{}] }]);
  const isAccepted = () => mayVanish({ ...library, isLegacy: true }, "QUORATE_CHANGED_PATH", history);
  assert.equal(isAccepted(), true);
  history.warnings.length = 0;
  assert.equal(isAccepted(), false);
});
