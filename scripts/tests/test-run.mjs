// One run of test jobs: schedules them, prints each file's output, logs the results and prints the totals.
import { spawnSync } from "node:child_process";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { spec } from "node:test/reporters";
import { inspect } from "node:util";
import { takeChildCpuSeconds, totalCpuSeconds } from "./cpu.mjs";
import { entryOf, longestFirst, runJob } from "./jobs.mjs";
import { isFailure, outcomesOf } from "./outcomes.mjs";
import { runInParallel } from "./parallel.mjs";
import { RunProcesses } from "./processes.mjs";
import { recordDurations, recordPasses } from "./results.mjs";
import { shareProcesses } from "./sharing.mjs";
import { skipReason } from "./unix-only.mjs";

/** @typedef {import("./jobs.mjs").Job} Job */

const SIGNALS = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 };

export class TestRun {
  #root;
  #log;
  #commit;
  #recordsDurations;
  #recordsPasses;
  #abort = new AbortController();
  #processes = new RunProcesses();
  #started = performance.now();
  #totals = { tests: 0, suites: 0, passed: 0, failed: 0, cancelled: 0, skipped: 0, todo: 0 };
  #skipped = new Set();
  /** Maps each failed job to its failure reasons, one line each. */
  #failed = new Map();
  #reporter = new PassThrough({ objectMode: true });
  #printed = print(this.#reporter.compose(spec));

  /**
   * @param {import("./results.mjs").ResultLog} log
   * @param {object} [options]
   * @param {boolean} [options.record] each result updates the committed durations
   * @param {boolean} [options.remember] each result updates this checkout's passes. Default: as `record`
   */
  constructor(root, log, { record = false, remember = record } = {}) {
    this.#recordsDurations = record;
    this.#recordsPasses = remember;
    this.#root = root;
    this.#log = log;
    const described = spawnSync("git", ["describe", "--always", "--dirty", "--exclude=*"], {
      cwd: root,
      encoding: "utf8",
    });
    this.#commit = described.stdout?.trim() || "unknown";
    // The set-up's CPU time belongs to no job.
    takeChildCpuSeconds();
    // NODE_TEST_CONTEXT is set when a test starts this runner. With it, `run()` of node:test would assume a nested call
    // and silently run nothing.
    delete process.env.NODE_TEST_CONTEXT;
    // Share a compile cache, because the tests start thousands of processes that would each compile the same sources.
    process.env.NODE_COMPILE_CACHE ??= join(root, "node_modules", ".cache", "compile");
    for (const [signal, code] of Object.entries(SIGNALS)) {
      const stop = () => {
        process.exitCode = code;
        // A repeated signal must not end the runner before its processes.
        void this.#processes.end().then(() => process.off(signal, stop));
        this.#abort.abort(new Error(`stopped by ${signal}`));
      };
      process.on(signal, stop);
    }
  }

  /** Aborted by SIGHUP, SIGINT or SIGTERM. */
  get signal() {
    return this.#abort.signal;
  }

  /**
   * Runs the jobs that the log does not show as passed. A failure does not stop the others.
   * @param {readonly Job[]} jobs
   * @param {object} [options]
   * @param {(jobs: Job[]) => Job[]} [options.order]
   * @param {(job: Job) => boolean | Promise<boolean>} [options.mayStart] called when it is the job's turn
   * @param {(job: Job) => boolean} [options.isRequired] such a job fails unless all its tests run
   * @param {AbortSignal} [options.deadline] stops the jobs, which then have no result unless a test has already failed
   * @returns {Promise<Job[]>} the jobs that have neither passed nor failed
   */
  async run(jobs, { order = longestFirst, mayStart = () => true, isRequired = () => false, deadline } = {}) {
    const signal = AbortSignal.any([this.signal, deadline ?? this.signal]);
    deadline?.addEventListener("abort", () => void this.#processes.end());
    const remaining = jobs.filter(({ id }) => !this.#log.hasPassed(id));
    if (remaining.length < jobs.length) {
      this.print(`\nresuming: ${jobs.length - remaining.length} of ${jobs.length} files have already passed\n`);
    }
    for (const { id, passed, skipped } of this.#log.results.values()) {
      if (passed && skipped > 0) this.#skipped.add(`${skipped} in the earlier run of ${id}`);
    }
    const runnable = remaining.filter(({ path }) => {
      const reason = skipReason(path);
      if (reason !== undefined) this.#skipped.add(`${path}: ${reason}`);
      return reason === undefined;
    });
    await runInParallel(order(shareProcesses(runnable)), { cores: availableParallelism(), signal }, async (job) => {
      if (!(await mayStart(job)) || signal.aborted) return;
      await this.measure(job.id, async () => {
        const events = await runJob(job, { cwd: this.#root, signal });
        const hasFailed = events.some((event) => isFailure(event) && event.data.name !== entryOf(job));
        return hasFailed || !deadline?.aborted ? () => this.#report(job, events, isRequired) : undefined;
      });
    });
    if (signal.aborted) await this.#processes.end();
    const left = remaining.filter(({ id }) => !this.#log.hasPassed(id) && !this.#failed.has(id));
    for (const { id } of left.filter(isRequired)) this.#failed.set(id, ["it did not run"]);
    return left;
  }

  /**
   * Times `work`, logs and reports its results, and returns whether it passed. Output is printed only afterwards, so that
   * the output of parallel jobs does not interleave.
   * @param {() => Promise<() => Partial<import("./outcomes.mjs").Outcome>[]>} work resolves with a function that prints
   *   the output and returns the outcomes, or with undefined if there are none
   */
  async measure(title, work) {
    const started = performance.now();
    // An error must not escape: while a file runs, node:test catches it and fails that file without a reason.
    const report = await work().catch((error) => () => [{ reasons: [`cannot run it: ${error.message}`] }]);
    const seconds = (performance.now() - started) / 1_000;
    const cpuSeconds = takeChildCpuSeconds();
    if (report === undefined) return false;
    this.print(`\n== ${title}, ${seconds.toFixed(1)} s\n`);
    const when = { time: `${new Date().toISOString().slice(0, 19)}Z`, commit: this.#commit };
    const results = report().map(({ job: { id } = { id: title }, reasons, ran, skips = [], share = 1 }) => {
      for (const skip of skips) this.#skipped.add(skip);
      if (reasons.length > 0) {
        this.#failed.set(id, reasons);
        this.print(`\nFAILED ${id}\n${reasons.map((reason) => `    ${reason}\n`).join("")}`);
      }
      const durations = { seconds: seconds * share, cpuSeconds: cpuSeconds * share };
      return { id, passed: reasons.length === 0, ran, skipped: skips.length, ...durations, ...when };
    });
    // A job that was interrupted has no result.
    if (this.signal.aborted) return false;
    for (const result of results) this.#log.add(result);
    if (this.#recordsPasses) recordPasses(this.#root, results);
    if (this.#recordsDurations) recordDurations(this.#root, results);
    return results.every(({ passed }) => passed);
  }

  print(message) {
    this.#reporter.write({ type: "test:stdout", data: { message } });
  }

  /**
   * Prints the totals and the failures, and sets the exit code.
   * @param {{ onlyChecks?: boolean }} [options] with `onlyChecks`, no test file has run, so there are no totals
   */
  async finish({ onlyChecks = false } = {}) {
    if (!onlyChecks) this.#reportTotals();
    // The summary event makes the reporter list the failed tests again.
    this.#reporter.end({ type: "test:summary", data: {} });
    await this.#printed;
    const cpuSeconds = totalCpuSeconds();
    if (cpuSeconds !== undefined) console.log(`\nused ${cpuSeconds.toFixed(0)} CPU seconds`);
    if (this.#skipped.size > 0) {
      console.log(`\nSKIPPED (${this.#skipped.size}):`);
      for (const line of this.#skipped) console.log(`  - ${line}`);
    }
    if (this.signal.aborted) console.log(`\n${this.signal.reason.message}: add --resume to run the remaining tests`);
    else if (this.#failed.size > 0) {
      console.log("\nFAILED:");
      for (const [id, reasons] of this.#failed) console.log(`  ${[id, ...reasons].join("\n    ")}`);
    } else console.log(`\nall ${onlyChecks ? "static checks" : "tests"} passed`);
    process.exitCode ??= this.#failed.size > 0 ? 1 : 0;
  }

  #report(job, events, isRequired) {
    for (const event of events) {
      const { type, data } = event;
      // Omit each file's totals: the totals of the whole run are printed at the end.
      if (type === "test:diagnostic" && data.nesting === 0 && data.file === undefined) continue;
      if (type !== "test:summary") this.#reporter.write(event);
      else if (data.file === undefined) this.#addToTotals(data.counts);
    }
    // The reporter prints errors only when the run ends, which can be hours later, or never if it is killed.
    for (const { data } of events.filter(isFailure)) {
      this.print(`\n${data.name}\n${inspect(data.details.error.cause ?? data.details.error)}\n`);
    }
    const outcomes = outcomesOf(job, events);
    for (const { ran, skips, reasons } of outcomes.filter((outcome) => isRequired(outcome.job))) {
      reasons.push(...skips.map((skip) => `this test must run, but was skipped: ${skip}`));
      if (ran === 0 && reasons.length === 0) reasons.push("it ran no test");
    }
    return outcomes;
  }

  #addToTotals(counts) {
    for (const key of ["tests", "suites", "passed", "cancelled", "skipped", "todo"]) this.#totals[key] += counts[key];
    this.#totals.failed += counts.tests - counts.passed - counts.cancelled - counts.skipped - counts.todo;
  }

  /** Prints the totals in the format of Node's test runner, which tools can parse. */
  #reportTotals() {
    const { tests, suites, passed: pass, failed: fail, cancelled, skipped, todo } = this.#totals;
    const totals = { tests, suites, pass, fail, cancelled, skipped, todo };
    const lines = Object.entries(totals).map(([name, count]) => `${name} ${count}`);
    this.print("\n== totals\n");
    for (const message of [...lines, `duration_ms ${Math.round(performance.now() - this.#started)}`]) {
      this.#reporter.write({ type: "test:diagnostic", data: { nesting: 0, message, level: "info" } });
    }
  }
}

async function print(texts) {
  for await (const text of texts) process.stdout.write(text);
}
