/** Tests queues, tasks and schedules on simulated clusters of one engine, with a fixed batch of seeds. */
import { test } from "node:test";
import { HANDOFF_COUNTER } from "../../src/simulator/cluster/work/handoffs.ts";
import { assertReached, simulate } from "./simulate.ts";

/** Number of seeds per engine; `QUORATE_TEST_WORK_SEEDS` overrides it. */
const DEFAULT_SEEDS = 4;
const seedsOverride = Number(process.env["QUORATE_TEST_WORK_SEEDS"] ?? 0);

export function testWorkBatch(engine: string): void {
  test(`no work is lost on ${engine}, in a fixed batch of seeds that reaches direct handoffs`, () => {
    const seeds = seedsOverride || DEFAULT_SEEDS;
    const report = simulate("--work", "--engine", engine, "--seed", "1", "--seeds", String(seeds));
    if (seeds >= DEFAULT_SEEDS) assertReached(report, [HANDOFF_COUNTER]);
  });
}
