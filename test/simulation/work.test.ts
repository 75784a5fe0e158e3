/** Tests queues, tasks and schedules on simulated clusters of every engine, with fixed seeds. */
import { test } from "node:test";
import { engines } from "../../src/server/consensus/engines.ts";
import { HANDOFF_COUNTER } from "../../src/simulator/cluster/work/handoffs.ts";
import { assertReached, simulate } from "./simulate.ts";

/** Number of seeds per engine; `QUORATE_TEST_WORK_SEEDS` overrides it. */
const DEFAULT_SEEDS = 4;
const seedsOverride = Number(process.env["QUORATE_TEST_WORK_SEEDS"] ?? 0);

/** Regression seeds for a bug that left a claim without a consumer. */
const REGRESSION_SEEDS = [
  ["raft", 2001],
  ["zab", 2005],
  ["paxos", 2024],
  ["zab", 3055],
] as const;

for (const [engine, seed] of REGRESSION_SEEDS) {
  test(`regression seed ${seed} leaves no orphaned claim on ${engine}`, () => {
    simulate("--work", "--engine", engine, "--seed", String(seed), "--seeds", "1");
  });
}

for (const engine of engines.keys()) {
  test(`no work is lost on ${engine}, in a fixed batch of seeds that reaches direct handoffs`, () => {
    const seeds = seedsOverride || DEFAULT_SEEDS;
    const report = simulate("--work", "--engine", engine, "--seed", "1", "--seeds", String(seeds));
    if (seeds >= DEFAULT_SEEDS) assertReached(report, [HANDOFF_COUNTER]);
  });
}
