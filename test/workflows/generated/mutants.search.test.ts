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

for (const fault of PROGRAM_FAULTS) {
  test(`programs find that ${fault.name}`, async (t) => {
    const library = await loadLibrary(checkoutWith(fault));
    const seen = new Set();
    for await (const [seed, history] of runSeeds(library, 0, 1_500, programOf)) {
      for (const { kind } of violationsOf(history)) seen.add(kind);
      if (!seen.has(fault.kind)) continue;
      t.diagnostic(`seed ${seed}`);
      if (!fault.kind.startsWith("identity")) return;
      const smallest = await shrunk(library, history, fault.kind);
      const [before, after] = [history, smallest].map(({ program }) => instructionsIn(program.script).length);
      assert.ok(after < before && after <= 6, explain(smallest));
      assert.ok(smallest.retries.length > 0);
      return assert.match(explain(smallest), /another's result.*await task\.step\(/s);
    }
    assert.fail(`found only: ${[...seen].join("; ")}`);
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
