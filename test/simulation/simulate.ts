/** Runs `quorate simulate` as users do, and says in few lines what it found. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";

const quorate = fileURLToPath(new URL("../../bin/quorate", import.meta.url));
const MINUTE_MS = 60_000;

/** What names a finding, and how to see it again. */
const FAILURE_LINE = /^(seed \d+ broke: |[a-z][\w -]*: |  quorate simulate |Error: )/;

/** Prints and returns the report. Fails if a guarantee was violated. */
export function simulate(...args: readonly string[]): string {
  const run = spawnSync(process.execPath, [quorate, "simulate", ...args], {
    encoding: "utf8",
    maxBuffer: 2 ** 28,
    timeout: 14 * MINUTE_MS,
  });
  const report = `${run.stderr.trim()}\n${run.stdout.trim()}`;
  console.log(report);
  if (run.status === 0) return report;
  const found = report.split("\n").filter((line) => FAILURE_LINE.test(line));
  assert.fail(`quorate simulate ${args.join(" ")} exited with ${run.status ?? run.signal}\n${found.join("\n")}`);
}

/** Fails unless the report's table of rare paths counts each of these marks at least once. */
export function assertReached(report: string, counters: readonly string[]): void {
  const missed = counters.filter((counter) => !new RegExp(`^│ ${counter} +│ [1-9]`, "m").test(report));
  assert.deepEqual(missed, [], `no seed reached: ${missed.join(", ")}; adjust src/simulator/cluster/plan/`);
}
