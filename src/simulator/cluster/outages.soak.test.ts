import assert from "node:assert/strict";
import { test } from "node:test";
import { engines } from "../../server/consensus/engines.ts";
import type { Fault } from "./faults/fault.ts";
import { drawPlan } from "./plan/draw.ts";
import { outagesOf, withOutages } from "./plan/draw-outages.ts";
import { runPlan } from "./run-seed.ts";

const pause = (target: Fault["target"], forMs: number): Fault => ({
  kind: "pause",
  at: 1_800,
  forMs,
  target,
  other: 0,
  amount: 0,
});

const SCENARIOS = [
  ["a frozen leader finds a successor", 3, [pause("follower", 4_000), pause("leader", 5_200)]],
  ["all members freeze", 3, [0, 1, 2].map((slot) => pause(slot, 4_000))],
  ["the only member freezes", 1, [pause(0, 4_000)]],
] as const;

for (const engine of engines.keys()) {
  for (const [name, members, faults] of SCENARIOS) {
    test(`the outage does not count against leases if ${name} (${engine})`, async () => {
      const drawn = withOutages(drawPlan(1, { engine, faults: [] }));
      const plan = { ...drawn, durationMs: 8_000, faults, cluster: { ...drawn.cluster, members } };
      assert.deepEqual(outagesOf(plan), [{ at: 1_800, forMs: 4_000 }]);
      const result = await runPlan(plan);
      assert.equal(result.faults.get("pause"), faults.length);
      assert.equal(result.failure, null);
    });
  }
}
