/** Computes medians and ratios of alternating runs, checks them against the targets, and formats the result tables. */
import { isPrecise, median, medianInterval } from "../median.ts";
import { formatNumber } from "../table.ts";
import type { Run, Workload } from "./workload.ts";

/**
 * The maximum factor by which server CPU time per operation may grow when the workload is scaled to ten times its size.
 */
const MAX_GROWTH = 1.5;

export interface Result {
  readonly workload: Omit<Workload, "open">;
  readonly ours: readonly Run[];
  /** The baseline's runs. `theirs[i]` and `ours[i]` ran back to back. */
  readonly theirs: readonly Run[];
}

export interface Row {
  readonly cells: Readonly<Record<string, string>>;
  readonly met: boolean;
}

export function medianOf(runs: readonly Run[], field: keyof Run): number {
  return median(runs.map((run) => run[field] ?? 0));
}

/**
 * Returns the ratio of our result to the baseline's for each pair of runs. Pairing cancels out slow changes in the
 * machine's speed.
 */
export function ratios({ ours, theirs }: Result, of: (run: Run) => number = ({ value }) => value): number[] {
  return theirs.map((run, index) => of(ours[index] as Run) / of(run));
}

export function meetsTarget(result: Result): boolean {
  const { unit, target } = result.workload;
  if (unit === "MiB") return medianOf(result.ours, "value") <= target;
  return unit === "ms" ? median(ratios(result)) <= target : median(ratios(result)) >= target;
}

export function comparisonRow(result: Result, other: string = result.workload.peer): Row {
  const { name, peer, unit, target } = result.workload;
  const slowTail = peer === "etcd" && medianOf(result.ours, "p99Ms") > medianOf(result.theirs, "p99Ms");
  const value = (runs: readonly Run[]): string =>
    `${formatNumber(medianOf(runs, "value"))}${unit === "/s" ? "" : " "}${unit}`;
  const goal = `${unit === "/s" ? "≥" : "≤"} ${target}${unit === "MiB" ? " MiB" : ""}`;
  const verdict = `${goal}${meetsTarget(result) ? "" : ", **missed**"}${slowTail ? ", **p99 missed**" : ""}`;
  const cells = {
    Workload: name,
    Quorate: value(result.ours),
    Peer: `${other} ${value(result.theirs)}`,
    "Ratio (interval)": withInterval(ratios(result)),
    Pairs: `${result.theirs.length}`,
    ...(other === peer ? { Target: verdict } : {}),
    "p99, ms": both(result, "p99Ms"),
    "Server CPU, µs": both(result, "serverUs"),
    "Client CPU, µs": both(result, "clientUs"),
  };
  return { cells, met: meetsTarget(result) && !slowTail };
}

/** Returns the ratios of server CPU time per operation. `ours` ran at ten times the size of `theirs`. */
export function growths(result: Result): number[] {
  return ratios(result, ({ serverUs = 0 }) => serverUs);
}

export function scalingRow(result: Result): Row {
  const growth = growths(result);
  const met = median(growth) <= MAX_GROWTH;
  const cells = {
    Workload: result.workload.name,
    "Ten times the": result.workload.scales ?? "",
    "Server CPU, µs": both(result, "serverUs"),
    "Growth (interval)": `${withInterval(growth)}${met ? "" : ", **missed**"}`,
    Pairs: `${growth.length}`,
    "Client CPU, µs": both(result, "clientUs"),
  };
  return { cells, met };
}

export function markdown(rows: readonly Row[]): string {
  const head = Object.keys(rows[0]?.cells ?? {});
  const lines = [head, head.map(() => "---"), ...rows.map(({ cells }) => Object.values(cells))];
  return lines.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

function both({ ours, theirs }: Result, field: keyof Run): string {
  return ours[0]?.[field] === undefined
    ? ""
    : `${formatNumber(medianOf(ours, field))} / ${formatNumber(medianOf(theirs, field))}`;
}

function withInterval(values: readonly number[]): string {
  const [low, high] = medianInterval(values);
  return `${formatNumber(median(values))} (${formatNumber(low)}–${formatNumber(high)}${isPrecise(values) ? "" : ", imprecise"})`;
}
