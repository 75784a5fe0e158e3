/**
 * The process that measures one workload, in runs that alternate between the systems. Each workload has a process of
 * its own, so that its result does not depend on the workloads before it, and its failure does not end the others.
 */
import { pathToFileURL } from "node:url";
import { isPrecise } from "../median.ts";
import { formatNumber } from "../table.ts";
import { growths, ratios, type Samples } from "./results.ts";
import type { Build, Run, Workload } from "./workload.ts";
import { listWorkloads } from "./workloads.ts";

/** Without `--runs`, pairs of runs are added until the ratio is precise, or until there are this many. */
const MAX_RUNS = 32;
/** The default number of runs if there is no second system. */
const SINGLE_RUNS = 5;

export interface System {
  readonly label: string;
  /** The directory of a Quorate build, and its library's main module. */
  readonly directory: string;
  readonly entry: string;
  readonly profile?: string | undefined;
  readonly isPeer: boolean;
  readonly scale: number;
}

/** The process's argument, as JSON. It responds with `Samples`. */
export interface Job {
  readonly id: string;
  /** Quorate first, and then the system that it is compared with, if any. */
  readonly systems: readonly System[];
  readonly fresh: boolean;
  readonly runs: number | null;
  readonly seconds: number;
  readonly warmUp: number;
  readonly minutes: number;
}

async function measure(workload: Workload, job: Job): Promise<Samples> {
  await using resources = new AsyncDisposableStack();
  const systems: { label: string; run: (seconds: number) => Promise<Run>; counted: Run[] }[] = [];
  for (const { label, directory, entry, profile, isPeer, scale } of job.systems) {
    const build = { directory, profile, library: (await import(pathToFileURL(entry).href)) as Build["library"] };
    const run = await workload.open({ isPeer, build, scale, minutes: job.minutes, resources });
    systems.push({ label, run, counted: [] });
  }
  const samples = { ours: systems[0]?.counted ?? [], theirs: systems[1]?.counted ?? [] };
  for (let round = workload.repeat === undefined ? -job.warmUp : 0; !isEnough(workload, job, samples); round++) {
    const seconds = round < 0 ? job.seconds : job.seconds * (workload.stretch ?? 1);
    for (const { label, run, counted } of round % 2 === 0 ? systems : systems.toReversed()) {
      const title = `${workload.id}, ${round < 0 ? "warm-up" : `run ${round + 1}`}, ${label}`;
      // A lost message would otherwise make a run wait forever. The steps of `once` workloads have their own timeouts.
      const result = await (workload.repeat === "once" ? run(seconds) : within(60 + 20 * seconds, title, run(seconds)));
      if (round >= 0) counted.push(result);
      const fields = Object.entries(result).map(([field, value]) => `${field} ${formatNumber(value as number)}`);
      console.error(`${title}: ${fields.join(", ")}`);
    }
  }
  return samples;
}

function isEnough({ repeat, stretch = 1 }: Workload, { runs, systems }: Job, samples: Samples): boolean {
  const done = samples.ours.length;
  if (repeat === "once") return done > 0;
  if (runs !== null || systems.length === 1) return done >= (runs ?? SINGLE_RUNS) / stretch;
  const isScaled = systems.some(({ scale }) => scale > 1);
  return done >= MAX_RUNS / stretch || isPrecise(isScaled ? growths(samples) : ratios(samples));
}

async function within(seconds: number, title: string, running: Promise<Run>): Promise<Run> {
  const timer = setTimeout(() => {
    console.error(`${title}: the run did not end within ${seconds} s`);
    process.exit(1);
  }, 1_000 * seconds);
  return await running.finally(() => clearTimeout(timer));
}

// Exiting also kills the servers.
process.once("disconnect", () => process.exit(1));
const job = JSON.parse(process.argv[2] ?? "") as Job;
const samples = await measure(listWorkloads(job.fresh).find(({ id }) => id === job.id) as Workload, job);
process.send?.(samples, () => process.exit(0));
