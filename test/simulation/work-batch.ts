/** Tests queues, tasks and schedules on simulated clusters of one engine, with a fixed batch of seeds. */
import { test } from "node:test";
import { simulate } from "./simulate.ts";

/** Number of seeds per engine; `QUORATE_TEST_WORK_SEEDS` overrides it. */
const DEFAULT_SEEDS = 4;
const seedsOverride = Number(process.env["QUORATE_TEST_WORK_SEEDS"] ?? 0);

export function testWorkBatch(engine: string): void {
  test(`no work is lost on ${engine}, in a fixed batch of seeds`, () => {
    const seeds = seedsOverride || DEFAULT_SEEDS;
    simulate("--work", "--engine", engine, "--seed", "1", "--seeds", String(seeds));
  });
}
