/**
 * Measures the CPU time per task at everyday load: 100 tasks a second at random intervals, handlers of 100 to 400 ms,
 * and four workers with a concurrency of 10. It counts clients and servers, and the subjects' runs alternate.
 *
 *   npm run bench -- everyday [--check] [--only one,three,postgres] [--rounds 5] [--seconds 4] [--warm-up 10000] [--against CHECKOUT]
 */
import { parseArgs } from "node:util";
import { parseIntegerOption } from "./command-line.ts";
import { compareOn, formatComparison } from "./everyday/comparison.ts";

const FLEET = { producers: 1, workers: 4, tasksPerSecond: 100 };
const WARM_UP_SPEED = 3;
/** Budgets against regression, with a margin for noise. */
const TARGETS: Readonly<Record<string, number>> = { one: 2.1, three: 5.6, postgres: 2.7 };

const { values } = parseArgs({
  options: {
    check: { type: "boolean", default: false },
    only: { type: "string", default: Object.keys(TARGETS).join() },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "4" },
    "warm-up": { type: "string", default: "10000" },
    against: { type: "string" },
  },
});
const rounds = parseIntegerOption("rounds", values.rounds);
const load = { tasks: FLEET.tasksPerSecond * parseIntegerOption("seconds", values.seconds), speed: 1 };
const warmUp = { tasks: parseIntegerOption("warm-up", values["warm-up"]), speed: WARM_UP_SPEED };

for (const store of values.only.split(",")) {
  const comparison = await compareOn(store, { fleet: FLEET, warmUp, load, rounds, against: values.against });
  const target = values.against === undefined ? TARGETS[store] : undefined;
  console.log(`${formatComparison(store, comparison, target)}\n`);
  if (values.check && target !== undefined && comparison.ratio > target) process.exitCode = 1;
}
