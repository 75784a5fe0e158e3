/** Runs seeds, shows progress and prints the results. For a failure, prints everything needed to replay it. */
import { writeFileSync } from "node:fs";
import { describeFault } from "../../simulator/cluster/faults/fault.ts";
import { faultCount } from "../../simulator/cluster/plan/draw.ts";
import { describeClientFault } from "../../simulator/cluster/plan/recipe-plan.ts";
import { runSeed, type SeedOptions, type SeedResult } from "../../simulator/cluster/run-seed.ts";
import { shrink } from "../../simulator/cluster/shrink.ts";
import { restoreFrames } from "../../simulator/cluster/stack-frames.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { hideClientWarnings } from "./client-warnings.ts";
import { runPool } from "./pool.ts";
import type { Run } from "./run.ts";
import { type SeedSummary, Totals } from "./summary.ts";

/** The number of trace lines that are printed for a failure. `LINES_KEPT` is the number retained for the trace file. */
const LINES_SHOWN = 60;
const LINES_KEPT = 1_000_000;
/** No new seed is started after this many failures. */
const MAX_FAILURES = 5;
const PROGRESS_MS = 500;
/** The time limit for minimizing a failure, in real milliseconds. */
const SHRINK_MS = 60_000;

/** @returns true if no run violated a guarantee */
export async function simulate(run: Run, terminal: Terminal): Promise<boolean> {
  hideClientWarnings();
  process.on("uncaughtExceptionMonitor", restoreFrames);
  const totals = new Totals();
  const startedAt = performance.now();
  let next = run.first;
  const bar = progressBar(run.count, totals, terminal, startedAt);
  if (run.count > 1) {
    const last = run.first + run.count - 1;
    terminal.err(`seeds ${run.first} to ${last} on ${run.jobs} thread${run.jobs === 1 ? "" : "s"}\n`);
  }
  await runPool({
    jobs: run.jobs,
    next: () => {
      if (next >= run.first + run.count || totals.failures.length >= MAX_FAILURES) return null;
      return { ...run.sharedOptions, seed: next++ };
    },
    done: (summary) => {
      totals.add(summary);
      if (summary.failure !== null) bar.clear();
      if (summary.failure !== null) terminal.out(`seed ${summary.seed} broke: ${summary.failure.property}\n`);
    },
  });
  bar.clear();
  report(totals, performance.now() - startedAt, terminal);
  const [failure] = totals.failures;
  if (failure !== undefined) await explain(failure, run, terminal);
  else if (run.traceFile !== null) await trace({ ...run.sharedOptions, seed: run.first }, run.traceFile, terminal);
  return failure === undefined;
}

function progressBar(count: number, totals: Totals, terminal: Terminal, startedAt: number): { clear: () => void } {
  if (!terminal.isTTY || terminal.isErrTTY !== true || count === 1) return { clear: () => {} };
  const timer = setInterval(() => {
    const done = totals.seeds / count;
    const filled = Math.floor(done * 30);
    const rate = totals.seeds / ((performance.now() - startedAt) / 1_000);
    const bar = "█".repeat(filled) + "░".repeat(30 - filled);
    terminal.clearErrLine?.();
    terminal.err(`${bar} ${totals.seeds} of ${count}, ${rate.toFixed(1)} seeds/s `);
  }, PROGRESS_MS);
  timer.unref();
  return {
    clear: () => {
      clearInterval(timer);
      terminal.clearErrLine?.();
    },
  };
}

function report(totals: Totals, realMs: number, terminal: Terminal): void {
  const { seeds, virtualMs, busyMs, calls, succeeded, entries, events, failures } = totals;
  const hours = virtualMs / 3_600_000;
  const lines = [
    `${seeds} run${seeds === 1 ? "" : "s"}, ${failures.length} failed; ${(seeds / (realMs / 1_000)).toFixed(1)} runs/s`,
    `${hours.toFixed(2)} virtual hours in ${(realMs / 1_000).toFixed(1)} s: ${(virtualMs / busyMs).toFixed(0)}x real time per thread`,
    `${calls} client requests, ${succeeded} answered; ${entries} entries committed; ${events} events`,
  ];
  terminal.out(`${lines.join("\n")}\n`);
  const faults = [...totals.faults].sort(([a], [b]) => (a < b ? -1 : 1));
  if (faults.length > 0) {
    terminal.out(
      `\nfaults\n${table(
        ["FAULT", "TIMES"],
        faults.map(([kind, count]) => [kind, String(count)]),
      )}`,
    );
  }
  const coverage = [...totals.coverage].sort(([a], [b]) => (a < b ? -1 : 1));
  const reached = coverage.filter(([, count]) => count > 0);
  const never = coverage.filter(([, count]) => count === 0).map(([name]) => name);
  terminal.out(
    `\nrare paths\n${table(
      ["PATH", "TIMES"],
      reached.map(([name, count]) => [name, String(count)]),
    )}`,
  );
  terminal.out(`never reached: ${never.length === 0 ? "none" : never.join(", ")}\n`);
}

async function explain(failure: SeedSummary, run: Run, terminal: Terminal): Promise<void> {
  const options: SeedOptions = { ...run.sharedOptions, seed: failure.seed, keepLines: LINES_KEPT };
  let shown = await runSeed(options);
  let replay = options;
  if (shown.traceHash !== failure.traceHash) {
    terminal.out(`\nseed ${failure.seed} produced a different trace on replay: the simulator is not deterministic\n`);
  }
  if (run.shrink && shown.failure !== null && faultCount(shown.plan) > 0) {
    const until = performance.now() + SHRINK_MS;
    const smaller = await shrink(shown, options, () => performance.now() > until);
    terminal.out(
      `\n${faultCount(smaller.result.plan)} of ${smaller.faults} faults are needed (${smaller.runs} runs)\n`,
    );
    shown = smaller.result;
    replay = smaller.options;
  }
  printFailure(shown, terminal);
  terminal.out(`\nreplay it with\n  ${commandFor(replay)}\n`);
  if (run.traceFile !== null) writeTrace(shown, run.traceFile, terminal);
}

function printFailure(result: SeedResult, terminal: Terminal): void {
  const { plan, failure, trace: lines } = result;
  terminal.out(`\nseed ${plan.seed}: ${plan.cluster.members} members, ${JSON.stringify(plan.cluster)}\n`);
  const faults = [...plan.faults.map(describeFault), ...(plan.recipes?.faults.map(describeClientFault) ?? [])];
  terminal.out(`faults:\n${faults.map((fault) => `  ${fault}\n`).join("")}`);
  terminal.out(`the last of ${lines.length} events:\n${lines.slice(-LINES_SHOWN).join("\n")}\n`);
  if (failure !== null) terminal.out(`\n${failure.property}: ${failure.message}\n`);
}

async function trace(options: SeedOptions, file: string, terminal: Terminal): Promise<void> {
  writeTrace(await runSeed({ ...options, keepLines: LINES_KEPT }), file, terminal);
}

function writeTrace(result: SeedResult, file: string, terminal: Terminal): void {
  const head = `${JSON.stringify(result.plan)}\n`;
  writeFileSync(file, `${head}${result.trace.join("\n")}\nhash ${result.traceHash}\n`);
  terminal.out(`${result.trace.length} lines written to ${file}, hash ${result.traceHash}\n`);
}

/** Returns the command line that replays a run. */
export function commandFor({
  seed,
  engine,
  phase2Quorum,
  members,
  durationMs,
  faults,
  keep,
  recipes,
  work,
  steps,
  transactions,
  threePhase,
  fairness,
  outages,
  unique,
  groups,
  routing,
  entities,
}: SeedOptions): string {
  const args = ["quorate simulate", `--seed ${seed}`];
  if (recipes === true) args.push("--recipes");
  if (routing === true) args.push("--routing");
  if (entities === true) args.push("--entities");
  if (work === true) args.push("--work");
  if (steps === true) args.push("--steps");
  if (transactions === true) args.push("--transactions");
  if (fairness === true) args.push("--fairness");
  if (groups === true) args.push("--groups");
  if (unique === true) args.push("--unique");
  if (outages === true) args.push("--outages");
  if (threePhase === true) args.push("--three-phase");
  if (engine !== undefined) args.push(`--engine ${engine}`);
  if (phase2Quorum !== undefined) args.push(`--phase2-quorum ${phase2Quorum}`);
  if (members !== undefined) args.push(`--members ${members}`);
  if (durationMs !== undefined) args.push(`--minutes ${durationMs / 60_000}`);
  if (faults !== undefined) args.push(`--faults ${faults.join(",") || "none"}`);
  if (keep !== undefined) args.push(`--keep ${keep.join(",") || "none"}`);
  return args.join(" ");
}
