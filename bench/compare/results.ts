/** Computes medians and ratios of alternating runs, checks them against the targets, and formats the table's rows. */
import { isPrecise, median, medianInterval } from "../median.ts";
import { formatNumber } from "../table.ts";
import type { Run, Workload } from "./workload.ts";

/** The maximum factor by which server CPU time per operation may grow at ten times a workload's size. */
const MAX_SCALING_GROWTH = 1.5;
/** The maximum `Run.growthPercent` of a value that counts as level. */
const MAX_LEVEL_GROWTH_PERCENT = 5;

export interface Samples {
  readonly ours: readonly Run[];
  /** The other system's runs, if there is one. `theirs[i]` and `ours[i]` ran back to back. */
  readonly theirs: readonly Run[];
}

export interface Result extends Samples {
  readonly workload: Workload;
}

/** A table's headings, and the function that gives a result's cells and the targets that it misses. */
export interface Layout {
  readonly head: readonly string[];
  row(result: Result): { readonly cells: readonly string[]; readonly misses: readonly string[] };
}

/** Returns our result divided by theirs for each pair of runs. Pairing cancels out slow changes in the machine's speed. */
export function ratios({ ours, theirs }: Samples, field: "value" | "serverUs" = "value"): number[] {
  return theirs.map((run, index) => (ours[index]?.[field] ?? 0) / (run[field] ?? 0));
}

/** Returns the ratios of server CPU time per operation. `ours` ran at ten times the size of `theirs`. */
export function growths(samples: Samples): number[] {
  return ratios(samples, "serverUs");
}

export function meetsTarget(result: Result): boolean {
  const { unit, target } = result.workload;
  if (target === undefined) return true;
  if (unit === "MiB") return (medianOf(result.ours, "value") ?? 0) <= target;
  return unit === "/s" ? median(ratios(result)) >= target : median(ratios(result)) <= target;
}

const MAX_P99_RATIO = 1.35;
const MAX_REQUESTS = 1.2;

function missesOf(result: Result): string[] {
  const { workload, ours, theirs } = result;
  const hasTailTarget = workload.peer === "etcd" && workload.target !== undefined;
  const isTailSlower =
    (medianOf(ours, "p99Ms") ?? 0) > MAX_P99_RATIO * (medianOf(theirs, "p99Ms") ?? Number.POSITIVE_INFINITY);
  return [
    ...(meetsTarget(result) ? [] : ["missed"]),
    ...(hasTailTarget && isTailSlower ? ["p99 missed"] : []),
    ...((medianOf(ours, "requests") ?? 0) > MAX_REQUESTS ? ["too many requests"] : []),
    ...((medianOf(ours, "growthPercent") ?? 0) > MAX_LEVEL_GROWTH_PERCENT ? ["not level"] : []),
  ];
}

const COST_HEAD = ["p99, ms", "Server CPU, µs", "Client CPU, µs"];

export const AGAINST_PEERS: Layout = {
  head: ["Workload", "Quorate", "Peer", "Ratio (interval)", "Pairs", "Target", ...COST_HEAD],
  row(result) {
    const { peer, unit, target } = result.workload;
    const [name = "", ours = "", theirs = "", ...ratio] = valueCells(result);
    const goal = target === undefined ? "" : `${unit === "/s" ? "≥" : "≤"} ${target}${unit === "MiB" ? " MiB" : ""}`;
    const misses = missesOf(result);
    const peerCell = peer === undefined ? "" : `${peer}: ${theirs}`;
    return { cells: [name, ours, peerCell, ...ratio, withMisses(goal, misses), ...costCells(result)], misses };
  },
};

export const AGAINST_BUILD: Layout = {
  head: ["Workload", "Quorate", "Other build", "Ratio (interval)", "Pairs", ...COST_HEAD],
  row: (result) => ({ cells: [...valueCells(result), ...costCells(result)], misses: [] }),
};

export const SCALING: Layout = {
  head: ["Workload", "Ten times the", "Growth (interval)", "Pairs", ...COST_HEAD],
  row(result) {
    const { name, scales = "" } = result.workload;
    const growth = growths(result);
    const misses = median(growth) <= MAX_SCALING_GROWTH ? [] : ["missed"];
    const cells = [name, scales, withMisses(withInterval(growth), misses), `${growth.length}`, ...costCells(result)];
    return { cells, misses };
  },
};

export function markdownRow(cells: readonly string[]): string {
  return `| ${cells.join(" | ")} |`;
}

function valueCells(result: Result): string[] {
  const { workload, ours, theirs } = result;
  const format = (runs: readonly Run[]): string => {
    const [value, growth] = [medianOf(runs, "value"), medianOf(runs, "growthPercent")];
    if (value === undefined) return "";
    const trend = growth === undefined ? "" : ` (${growth < 0 ? "" : "+"}${growth.toFixed(1)}% in the last quarter)`;
    const requests = medianOf(runs, "requests");
    const cost = requests === undefined ? "" : ` (${requests.toFixed(2)} requests each)`;
    return `${formatNumber(value)}${workload.unit === "/s" ? "" : " "}${workload.unit}${trend}${cost}`;
  };
  return [workload.name, format(ours), format(theirs), withInterval(ratios(result)), `${theirs.length || ""}`];
}

/** Each cell has our median, and then theirs. */
function costCells({ ours, theirs }: Samples): string[] {
  return (["p99Ms", "serverUs", "clientUs"] as const).map((field) => {
    const medians = [ours, theirs].filter((runs) => runs.length > 0).map((runs) => medianOf(runs, field));
    if (medians.every((value) => value === undefined)) return "";
    return medians.map((value) => (value === undefined ? "n/a" : formatNumber(value))).join(" / ");
  });
}

function medianOf(runs: readonly Run[], field: keyof Run): number | undefined {
  const values = runs.flatMap((run) => run[field] ?? []);
  return values.length === 0 ? undefined : median(values);
}

function withMisses(text: string, misses: readonly string[]): string {
  return [text, ...misses.map((miss) => `**${miss}**`)].join(", ");
}

function withInterval(values: readonly number[]): string {
  if (values.length < 2) return values.map(formatNumber).join();
  const [low, high] = medianInterval(values);
  return `${formatNumber(median(values))} (${formatNumber(low)}–${formatNumber(high)}${isPrecise(values) ? "" : ", imprecise"})`;
}
