import assert from "node:assert/strict";
import { test } from "node:test";
import { decide, type GroupEvidence, logEnd } from "./recovery-policy.ts";

const both = [false, true];

test("logEnd() classifies the end of a segment as clean, torn or damaged for every combination of inputs", () => {
  const table = new Map<string, number>();
  for (const newest of both) {
    for (const header of both) {
      for (const zeros of both) {
        for (const later of both) {
          const end = logEnd({ newest, header, zeros, later });
          table.set(end, (table.get(end) ?? 0) + 1);
          // Any evidence of more data than was found means damage. Without it, the tail is clean or torn.
          if (!newest || !header || later) assert.equal(end, "damaged");
          else assert.equal(end, zeros ? "clean" : "torn");
        }
      }
    }
  }
  assert.deepEqual(Object.fromEntries(table), { damaged: 14, torn: 1, clean: 1 });
});

test("decide() trusts a log that lost no data, and otherwise distrusts it if it is repairable or refuses it if it is not", () => {
  const counts = { trust: 0, distrust: 0, doubt: 0, refuse: 0 };
  for (const end of ["clean", "torn", "damaged"] as const) {
    for (const hint of ["doubtful", "reached", "beyond"] as const) {
      for (const cover of ["whole", "gap"] as const) {
        for (const markedUntrusted of both) {
          for (const repairable of both) {
            const evidence: GroupEvidence = { end, hint, cover, markedUntrusted, repairable };
            const { verdict, reasons } = decide(evidence);
            counts[verdict]++;
            const lossless = end !== "damaged" && hint !== "beyond" && cover === "whole" && !markedUntrusted;
            const alone = lossless ? "doubt" : "refuse";
            const expected = lossless && hint === "reached" ? "trust" : repairable ? "distrust" : alone;
            assert.equal(verdict, expected, JSON.stringify(evidence));
            const facts = [end !== "clean", hint === "beyond", cover === "gap", markedUntrusted].filter(Boolean).length;
            assert.equal(reasons.length, facts, "there is one reason per anomaly");
          }
        }
      }
    }
  }
  // The trusted cases are a clean or torn end, with a reached hint, with or without peers.
  assert.deepEqual(counts, { trust: 4, distrust: 34, doubt: 2, refuse: 32 });
});
