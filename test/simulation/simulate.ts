/** Runs `quorate simulate` as a child process, and summarizes any failure. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";

const quorate = fileURLToPath(new URL("../../bin/quorate", import.meta.url));
const MINUTE_MS = 60_000;

/** Matches the output lines that describe a failure or give the command to replay it. */
const FAILURE_LINE = /^(seed \d+ broke: |[a-z][\w -]*: |  quorate simulate |Error: )/;

/** Prints and returns the report. Fails if a guarantee was violated. */
export function simulate(...args: readonly string[]): string {
  const run = spawnSync(process.execPath, [quorate, "simulate", ...args], {
    encoding: "utf8",
    maxBuffer: 2 ** 28,
    timeout: 59 * MINUTE_MS,
  });
  const report = `${run.stderr.trim()}\n${run.stdout.trim()}`;
  console.log(report);
  assert.doesNotMatch(run.stderr, /QuorateWarning/, "the report includes warnings of the simulated clients");
  if (run.status === 0) return report;
  const found = report.split("\n").filter((line) => FAILURE_LINE.test(line));
  assert.fail(`quorate simulate ${args.join(" ")} exited with ${run.status ?? run.signal}\n${found.join("\n")}`);
}

/** Fails unless each of these coverage counters is at least 1 in the report's table of rare paths. */
export function assertReached(report: string, counters: readonly string[]): void {
  const missed = counters.filter((counter) => !new RegExp(`^│ ${counter} +│ [1-9]`, "m").test(report));
  assert.deepEqual(missed, [], `no seed reached: ${missed.join(", ")}; adjust src/simulator/cluster/plan/`);
}
