/**
 * Measures each optimization of the queue against the same code with it turned off by load-time patches.
 *
 *   npm run bench -- queue-optimizations [--only NAME,NAME] [--rounds 5] [--run-ms 800]
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { parseArgs } from "node:util";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { median, medianInterval } from "./median.ts";
import { OPTIMIZATIONS, type Optimization } from "./queue-optimizations/catalogue.ts";
import { describe, type Run } from "./queue-optimizations/workloads.ts";
import { formatNumber, table } from "./table.ts";
import { patchedSources } from "./variants.ts";

/** An optimization must be worth this ratio. */
const MIN_GAIN = 1.1;
/** Sizes the first backlog, in messages per second. */
const ASSUMED_RATE = 8_000;
const MIN_BACKLOG = 100;

interface Side extends AsyncDisposable {
  measure(run: Run): Promise<number>;
}

function startSide(name: string, side: "on" | "off", endpoints: readonly string[]): Side {
  const child = fork(new URL("queue-optimizations/side.ts", import.meta.url), [name, side, endpoints.join()]);
  const exited = once(child, "exit");
  return {
    async measure(run) {
      child.send(run);
      const failed = exited.then(([code]) => Promise.reject(new Error(`${name} (${side}) exited with code ${code}`)));
      const [result] = await Promise.race([once(child, "message"), failed]);
      return result as number;
    },
    async [Symbol.asyncDispose]() {
      child.kill();
      await exited;
    },
  };
}

/** Returns a row of the table. The first round warms up and sizes the backlog, and the sides take turns to go first. */
async function compare(optimization: Optimization, rounds: number, seconds: number): Promise<string[]> {
  const { name, workload, members = 1 } = optimization;
  await using stack = new AsyncDisposableStack();
  const cluster =
    workload.type === "fleet"
      ? null
      : stack.adopt(await ClusterUnderTest.start({ size: members }), (started) => started.stop());
  const start = (side: "on" | "off"): Side => stack.use(startSide(name, side, cluster?.endpoints ?? []));
  const sides = { on: start("on"), off: start("off") };
  const results: { on: number; off: number }[] = [];
  let rate = ASSUMED_RATE;
  for (let round = 0; round <= rounds; round++) {
    const messages = Math.max(MIN_BACKLOG, Math.round(rate * seconds));
    const result = { on: 0, off: 0 };
    for (const side of round % 2 === 0 ? (["on", "off"] as const) : (["off", "on"] as const)) {
      result[side] = await sides[side].measure({ queue: `${side}-${round}`, messages, seconds });
    }
    rate = Math.max(result.on, result.off);
    if (round > 0) results.push(result);
  }
  const gains = results.map(({ on, off }) => (workload.type === "drain" ? on / off : off / on));
  const [low, high] = medianInterval(gains);
  const verdict = low >= MIN_GAIN ? "keep" : high < MIN_GAIN ? "remove" : "unclear";
  const figures = [median(results.map(({ on }) => on)), median(results.map(({ off }) => off)), median(gains)];
  return [name, describe(workload), ...figures.map(formatNumber), `${low.toFixed(2)} to ${high.toFixed(2)}`, verdict];
}

/** Fails before anything is measured if a patch no longer matches the sources. */
function checkPatches(optimization: Optimization): void {
  try {
    patchedSources(`${optimization.name} off`);
  } catch (error) {
    exitWithUsageError(`bench/queue-optimizations/catalogue.ts is out of date: ${String(error)}`);
  }
}

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    rounds: { type: "string", default: "5" },
    "run-ms": { type: "string", default: "800" },
  },
});
const rounds = parseIntegerOption("rounds", values.rounds);
const seconds = parseIntegerOption("run-ms", values["run-ms"]) / 1_000;
const names = OPTIMIZATIONS.map(({ name }) => name);
const selected = (values.only?.split(",") ?? names).map(
  (name) =>
    OPTIMIZATIONS.find((each) => each.name === name) ??
    exitWithUsageError(`--only "${name}" is none of: ${names.join(", ")}`),
);
for (const optimization of selected) checkPatches(optimization);

const rows = [["optimization", "workload", "on", "off", "gain", "interval", `at ${MIN_GAIN}`]];
for (const optimization of selected) {
  const row = await compare(optimization, rounds, seconds);
  console.error(row.join("  "));
  rows.push(row);
}
console.log(table(rows));
