/** Seeds alone find each planted fault, and a failure shrinks to a few instructions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { instructionsIn } from "../../../src/simulator/cluster/steps/script.ts";
import { planOf } from "./combinations/dimensions.ts";
import { runPlan } from "./combinations/run.ts";
import { loadLibrary, loadMemoryLibrary } from "./library.ts";
import { COMBINATION_FAULTS, checkoutWith, PROGRAM_FAULTS } from "./mutants.ts";
import { programOf } from "./program.ts";
import { violationsOf } from "./rules/index.ts";
import { explain, runSeeds, shrunk } from "./seeds.ts";

process.removeAllListeners("warning");

const SHRUNK_SIZE = 6;
const sizeOf = ({ program }) => instructionsIn(program.script).length;

async function find(t, library, kind: string, minSize = 0) {
  const seen = new Set();
  for await (const [seed, history] of runSeeds(library, 0, 1_500, programOf)) {
    const kinds = violationsOf(history).map((finding) => finding.kind);
    if (kinds.includes(kind) && sizeOf(history) > minSize) {
      t.diagnostic(`seed ${seed}`);
      return history;
    }
    for (const each of kinds) seen.add(each);
  }
  return assert.fail(`found only: ${[...seen].join("; ")}`);
}

for (const fault of PROGRAM_FAULTS) {
  test(`programs find that ${fault.name}`, async (t) => {
    const library = await loadLibrary(checkoutWith(fault));
    const isShrunk = fault.kind.startsWith("identity");
    const history = await find(t, library, fault.kind, isShrunk ? SHRUNK_SIZE : 0);
    if (!isShrunk) return;
    const smallest = await shrunk(library, history, fault.kind);
    assert.ok(sizeOf(smallest) <= SHRUNK_SIZE && smallest.retries.length > 0, explain(smallest));
    assert.match(explain(smallest), /another's result.*await task\.step\(/s);
  });
}

for (const fault of COMBINATION_FAULTS) {
  test(`combinations find that ${fault.name}`, async (t) => {
    const library = await loadMemoryLibrary(checkoutWith(fault));
    const seen = new Set();
    for (let seed = 0; seed < 100; seed++) {
      for (const { kind } of (await runPlan(library, planOf(seed))).findings) seen.add(kind);
      if (seen.has(fault.kind)) return t.diagnostic(`seed ${seed}`);
    }
    assert.fail(`found only: ${[...seen].join("; ")}`);
  });
}
