/**
 * Measures what more stores gain. Each store's server has the same small CPU quota, so that the stores are the limit and
 * not the machine. Needs cgroup v1 and, usually, root. bench/README.md describes the method.
 *
 *   npm run bench -- scale-out [--only member,postgres] [--rounds 3] [--seconds 3] [--warm-up 20] [--quota PERCENT] [--callers 64]
 */
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { POSTGRES } from "../test/support/postgres-server.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { callInLoops } from "./closed-loop.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { median } from "./median.ts";
import { PERIOD_MS } from "./scale-out/cpu-group.ts";
import { type Kind, type LimitedStore, startStore } from "./scale-out/stores.ts";
import { markdownTable } from "./table.ts";

interface Row {
  readonly name: string;
  readonly stores: number;
  /** Multiples of `--callers` and `--quota`. */
  readonly callers: number;
  readonly quotas: number;
}

interface Run {
  readonly rate: number;
  readonly medianMs: number;
  /** The share of the periods in which a store used up its quota, averaged over the stores. */
  readonly throttled: number;
  /** The utilization of the application's event loop. */
  readonly busy: number;
}

const STORES = 4;
const ROWS: readonly Row[] = [
  { name: "1 store", stores: 1, callers: 1, quotas: 1 },
  { name: "2 stores", stores: 2, callers: 2, quotas: 1 },
  { name: "4 stores", stores: 4, callers: 4, quotas: 1 },
  { name: "2 stores, fixed load", stores: 2, callers: 1, quotas: 1 },
  { name: "4 stores, fixed load", stores: 4, callers: 1, quotas: 1 },
  { name: "1 store, more callers", stores: 1, callers: 4, quotas: 1 },
  { name: "1 store with 4 quotas, fixed load", stores: 1, callers: 1, quotas: 4 },
];
const TITLES = { member: "Members", postgres: "PostgreSQL" } as const;
/** In percent of a core. A member needs less CPU time for a task, and four with more would saturate the application. */
const QUOTAS = { member: 5, postgres: 10 } as const;
/** Calls without a quota precede each run, because a quota would magnify the cost of opening connections. */
const UNLIMITED_MS = 250;
const SETTLE_MS = 750;
/** Beyond these, the quotas were not the limit. */
const MIN_THROTTLED = 0.7;
const MAX_BUSY = 0.85;

const { values } = parseArgs({
  options: {
    only: { type: "string", default: "member,postgres" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "3" },
    "warm-up": { type: "string", default: "20" },
    quota: { type: "string" },
    callers: { type: "string", default: "64" },
  },
});
const kinds = values.only.split(",").map(parseKind);
const rounds = parseIntegerOption("rounds", values.rounds);
const windowMs = 1000 * parseIntegerOption("seconds", values.seconds);
const warmUpMs = 1000 * parseIntegerOption("warm-up", values["warm-up"], 0);
// The kernel's smallest quota is 1 ms in a period.
const quota = values.quota === undefined ? null : parseIntegerOption("quota", values.quota, 100 / PERIOD_MS);
const callers = parseIntegerOption("callers", values.callers);
const missingProgram = kinds.includes("postgres") && missing(POSTGRES);
if (missingProgram !== false) exitWithUsageError(missingProgram);

console.log(describeEnvironment() + (kinds.includes("postgres") ? `, ${versionOf(POSTGRES)}` : ""));
for (const kind of kinds) report(kind, await measure(kind));

function parseKind(text: string): Kind {
  if (text === "member" || text === "postgres") return text;
  return exitWithUsageError(`--only has "${text}": use member, postgres or both`);
}

/** Returns the runs of each row, in the order of the rounds. */
async function measure(kind: Kind): Promise<readonly Run[][]> {
  const stores: LimitedStore[] = [];
  while (stores.length < STORES) stores.push(await startStore(kind, STORES * callers));
  await callInLoops(callers, performance.now(), warmUpMs, callAny(stores));
  const runs = ROWS.map((): Run[] => []);
  for (let round = 0; round < rounds; round++) {
    for (const [at, row] of round % 2 === 0 ? ROWS.entries() : [...ROWS.entries()].reverse()) {
      // The stores take turns, so that they hold similar numbers of finished tasks.
      stores.push(...stores.splice(0, 1));
      const result = await run(
        stores.slice(0, row.stores),
        row.callers * callers,
        row.quotas * (quota ?? QUOTAS[kind]),
      );
      runs[at]?.push(result);
      console.error(`${kind}, ${row.name}: ${summarize([result])}`);
    }
  }
  await Promise.all(stores.map((store) => store.stop()));
  return runs;
}

function callAny(stores: readonly LimitedStore[]): (caller: number) => Promise<void> {
  return async (caller) => await stores[Math.floor(Math.random() * stores.length)]?.run(caller);
}

async function run(stores: readonly LimitedStore[], load: number, percent: number): Promise<Run> {
  await callInLoops(load, performance.now(), UNLIMITED_MS, callAny(stores));
  for (const { group } of stores) group.limit(percent);
  const throttledPeriods = (): number => stores.reduce((sum, { group }) => sum + group.throttledPeriods(), 0);
  const observe = async (): Promise<Pick<Run, "throttled" | "busy">> => {
    await delay(SETTLE_MS);
    const [periods, loop] = [throttledPeriods(), performance.eventLoopUtilization()];
    await delay(windowMs);
    const throttled = ((throttledPeriods() - periods) * PERIOD_MS) / windowMs / stores.length;
    return { throttled, busy: performance.eventLoopUtilization(loop).utilization };
  };
  const [usage, { count, latencies }] = await Promise.all([
    observe(),
    callInLoops(load, performance.now() + SETTLE_MS, windowMs, callAny(stores)),
  ]);
  for (const { group } of stores) group.limit(null);
  return { ...usage, rate: (1000 * count) / windowMs, medianMs: median(latencies) };
}

function medianOf(runs: readonly Run[], figure: keyof Run): number {
  return median(runs.map((each) => each[figure]));
}

function summarize(runs: readonly Run[]): string {
  const [rate, ms] = [medianOf(runs, "rate").toFixed(0), medianOf(runs, "medianMs").toFixed(0)];
  const percent = (figure: keyof Run): string => `${(100 * medianOf(runs, figure)).toFixed(0)}%`;
  return `${rate} tasks/s, ${ms} ms, stores throttled ${percent("throttled")}, application busy ${percent("busy")}`;
}

function report(kind: Kind, runs: readonly (readonly Run[])[]): void {
  const [base = []] = runs;
  const rows = ROWS.map((row, at) => {
    const own = runs[at] ?? [];
    const rates = own.map(({ rate }) => rate);
    return [
      row.name,
      String(row.callers * callers),
      medianOf(own, "rate").toFixed(0),
      `${Math.min(...rates).toFixed(0)} to ${Math.max(...rates).toFixed(0)}`,
      (medianOf(own, "rate") / medianOf(base, "rate")).toFixed(1),
      medianOf(own, "medianMs").toFixed(0),
    ];
  });
  console.log(
    `\n${markdownTable([[TITLES[kind], "Callers", "Tasks per second", "Range", "Ratio", "Median ms"], ...rows])}\n`,
  );
  for (const [at, own] of runs.entries()) {
    if (medianOf(own, "throttled") >= MIN_THROTTLED && medianOf(own, "busy") <= MAX_BUSY) continue;
    console.log(
      `The quota was not the only limit of "${ROWS[at]?.name}" (${summarize(own)}): use an idle machine, or lower --quota.`,
    );
  }
}
