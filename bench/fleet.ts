/**
 * Measures the CPU time per task as workers are added. Four producers submit 20 tasks a second in all, so most workers
 * are idle. The handlers and the method are those of `everyday`.
 *
 *   npm run bench -- fleet [--check] [--only one,postgres] [--workers 4,16,40] [--rounds 3] [--seconds 4] [--warm-up 300] [--against CHECKOUT] [--chart FILE]
 */
import { writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { chart, type Point } from "./everyday/chart.ts";
import { compareOn, formatComparison } from "./everyday/comparison.ts";

const FLEET = { producers: 4, tasksPerSecond: 20, graphile: { maxPoolSize: 4 } };
const WARM_UP_SPEED = 3;
/** The highest allowed ratio, by store and number of workers. */
const TARGETS: Readonly<Record<string, Record<number, number>>> = {
  one: { 4: 3.2, 40: 4.4 },
  postgres: { 4: 3.1, 40: 1.9 },
};

const { values } = parseArgs({
  options: {
    check: { type: "boolean", default: false },
    only: { type: "string", default: Object.keys(TARGETS).join() },
    workers: { type: "string", default: "4,16,40" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "4" },
    "warm-up": { type: "string", default: "300" },
    against: { type: "string" },
    chart: { type: "string" },
  },
});
if (values.chart !== undefined && values.against !== undefined) exitWithUsageError("--chart excludes --against");
const sizes = values.workers
  .split(",")
  .map((text) => parseIntegerOption("workers", text))
  .sort((a, b) => a - b);
const plan = {
  rounds: parseIntegerOption("rounds", values.rounds),
  load: { tasks: FLEET.tasksPerSecond * parseIntegerOption("seconds", values.seconds), speed: 1 },
  warmUp: { tasks: parseIntegerOption("warm-up", values["warm-up"]), speed: WARM_UP_SPEED },
  against: values.against,
};

const points: Point[] = [];
for (const store of values.only.split(",")) {
  for (const workers of sizes) {
    const comparison = await compareOn(store, { ...plan, fleet: { ...FLEET, workers } });
    const target = values.against === undefined ? TARGETS[store]?.[workers] : undefined;
    console.log(`${formatComparison(`${store}, ${workers} workers`, comparison, target)}\n`);
    if (values.check && target !== undefined && comparison.ratio > target) process.exitCode = 1;
    points.push({ store, workers, ...comparison });
    if (values.chart !== undefined) writeFileSync(values.chart, chart(points));
  }
}
