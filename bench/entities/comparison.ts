/** Starts the subjects, and prints a table for each load. Runs in the network namespace. */
import { formatNumber, table } from "../table.ts";
import { CallLoads } from "./call-loads.ts";
import { CALL_LOADS, isStore, type Plan, SCALE_LOADS } from "./plan.ts";
import { Running } from "./running.ts";
import { ScaleLoads } from "./scale-loads.ts";

/** All ports are free in a new namespace. */
const FIRST_PORT = 24_000;

const plan = JSON.parse(process.argv[2] ?? "") as Plan;
Object.assign(process.env, { RESTATE_LOGGING: "ERROR", DO_NOT_TRACK: "1" });
// Each child process has a listener that ends it.
process.setMaxListeners(0);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

const all = await Promise.all(plan.subjects.map((name, at) => Running.start(name, plan.project, FIRST_PORT + 10 * at)));
const calls = new CallLoads(plan);
for (const running of all) await calls.warmUp(running);
for (const load of CALL_LOADS) if (plan.loads.includes(load)) print(await calls.measure(load, all));
await calls.check();
for (const load of SCALE_LOADS) {
  for (const running of plan.loads.includes(load) ? all.filter(({ subject }) => isStore(subject)) : [])
    print([ScaleLoads.header(load), ...(await new ScaleLoads(running).measure(load, plan.scale))]);
}
process.exit(0);

function print(rows: readonly (readonly (string | number)[])[]): void {
  const format = (cell: string | number): string => {
    if (typeof cell === "string") return cell;
    return Number.isNaN(cell) ? "" : formatNumber(cell);
  };
  console.log(`\n${table(rows.map((row) => row.map(format)))}`);
}
