/** Formats the results of `coordination`. A figure is the median over the rounds, and so is a ratio. */
import { median, medianInterval } from "../median.ts";
import { sample } from "../sample.ts";
import { formatNumber, markdownTable } from "../table.ts";
import type { Load } from "./plan.ts";
import type { Figures, Plan } from "./subject.ts";

export interface Measured {
  readonly load: Load;
  readonly plan: Plan;
  readonly runs: readonly Figures[];
}

type Group = readonly Measured[];

const COSTS = ["Load", "Subject", "Client CPU, µs", "Server CPU, µs", "Time, µs", "Requests", "SQL statements"];

/**
 * @param versions for each load and store, the package and any baseline
 * @param comparisons for each load, Quorate on each store and the peers
 */
export function report(versions: readonly Group[], comparisons: readonly Group[]): string {
  const [alone, beside] = [false, true].map((hasNeighbour) =>
    versions.filter(([first]) => (first?.load.hasNeighbour ?? false) === hasNeighbour),
  );
  const latencies = ["Load", "Subject", "Puts", "Median, ms", "p99, ms", "p99 ratio"];
  return [
    section("For each operation", [...COSTS, "CPU ratio (90% interval)"], alone?.flatMap(versionRows)),
    section("Another client's lone put beside a load", latencies, beside?.flatMap(latencyRows)),
    section("Beside the peers", [...COSTS, "Quorate's CPU ratio, by store"], comparisons.flatMap(peerRows)),
  ].join("");
}

function section(title: string, header: readonly string[], rows: readonly string[][] = []): string {
  return rows.length === 0 ? "" : `\n${title}\n\n${markdownTable([header, ...rows])}\n`;
}

function costs({ load, plan, runs }: Measured): string[] {
  const fields = ["clientUs", "serverUs", "wallUs", "requests", "statements"] as const;
  const figures = fields.map((field) => median(runs.map((run) => run[field])));
  return [load.title, plan.title, ...figures.map((figure) => (figure === 0 ? "" : formatNumber(figure)))];
}

/** Returns the ratio of the CPU time of client and server in each round. */
function cpuRatios(ours: Measured, theirs: Measured): number[] {
  const cpu = (run: Figures | undefined): number => (run === undefined ? Number.NaN : run.clientUs + run.serverUs);
  return ours.runs.map((run, round) => cpu(run) / cpu(theirs.runs[round]));
}

function versionRows([ours, baseline]: Group): string[][] {
  if (ours === undefined) return [];
  if (baseline === undefined) return [[...costs(ours), ""]];
  const ratios = cpuRatios(ours, baseline);
  const ratio = `${formatNumber(median(ratios))} (${medianInterval(ratios).map(formatNumber).join(" to ")})`;
  return [
    [...costs(ours), ratio],
    [...costs(baseline), ""],
  ];
}

/** The percentiles are those of all rounds together. */
function latencyRows(group: Group): string[][] {
  const rows = group.map(({ load, plan, runs }) => {
    const latencies = runs.flatMap(({ lonePuts }) => lonePuts);
    return { names: [load.title, plan.title, `${latencies.length}`], ...sample(latencies, 0) };
  });
  const [, baseline] = rows;
  return rows.map(({ names, p50Ms, p99Ms }, at) => {
    const ratio = at === 0 && baseline !== undefined ? formatNumber(p99Ms / baseline.p99Ms) : "";
    return [...names, formatNumber(p50Ms), formatNumber(p99Ms), ratio];
  });
}

function peerRows(group: Group): string[][] {
  const ours = group.filter(({ plan }) => plan.library === "quorate");
  return group.map((row) => {
    const ratios = ours.includes(row) ? [] : ours.map((each) => median(cpuRatios(each, row)));
    return [...costs(row), ratios.map(formatNumber).join("; ")];
  });
}
