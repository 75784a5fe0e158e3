// One run of test jobs: schedules them, prints each file's output, logs the results and prints the totals.
import { spawnSync } from "node:child_process";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { spec } from "node:test/reporters";
import { inspect } from "node:util";
import { takeChildCpuSeconds } from "./cpu.mjs";
import { runJob } from "./jobs.mjs";
import { runInParallel } from "./parallel.mjs";
import { skipReason } from "./unix-only.mjs";

const SIGNALS = { SIGINT: 130, SIGTERM: 143 };

export class TestRun {
  #root;
  #log;
  #commit;
  #abort = new AbortController();
  #started = performance.now();
  #totals = { tests: 0, suites: 0, passed: 0, failed: 0, cancelled: 0, skipped: 0, todo: 0 };
  #skipped = new Set();
  /** Maps each failed job to its failure reasons, one line each. */
  #failed = new Map();
  #reporter = new PassThrough({ objectMode: true });
  #printed = print(this.#reporter.compose(spec));

  /** @param {import("./results.mjs").ResultLog} log */
  constructor(root, log) {
    this.#root = root;
    this.#log = log;
    const described = spawnSync("git", ["describe", "--always", "--dirty"], { cwd: root, encoding: "utf8" });
    this.#commit = described.stdout?.trim() || "unknown";
    // The set-up's CPU time belongs to no job.
    takeChildCpuSeconds();
    // NODE_TEST_CONTEXT is set when a test starts this runner. With it, `run()` of node:test would assume a nested call
    // and silently run nothing.
    delete process.env.NODE_TEST_CONTEXT;
    // Share a compile cache, because the tests start thousands of processes that would each compile the same sources.
    process.env.NODE_COMPILE_CACHE ??= join(root, "node_modules", ".cache", "compile");
    for (const [signal, code] of Object.entries(SIGNALS)) {
      process.once(signal, () => {
        process.exitCode = code;
        this.#abort.abort(new Error(`stopped by ${signal}`));
      });
    }
  }

  /** Aborted by SIGINT or SIGTERM. */
  get signal() {
    return this.#abort.signal;
  }

  /**
   * Runs the jobs that the log does not show as passed. A failure does not stop the others.
   * @param {readonly import("./jobs.mjs").Job[]} jobs
   * @param {(job: import("./jobs.mjs").Job) => boolean | Promise<boolean>} [mayStart] called when it is the job's turn
   * @param {(job: import("./jobs.mjs").Job) => AbortSignal | undefined} [deadlineOf] stops a job, which then has no
   *   result unless one of its tests has already failed
   * @returns {Promise<import("./jobs.mjs").Job[]>} the jobs that were stopped without a result
   */
  async run(jobs, mayStart = () => true, deadlineOf = () => undefined) {
    const { signal } = this;
    const stopped = [];
    const remaining = jobs.filter(({ id }) => !this.#log.hasPassed(id));
    if (remaining.length < jobs.length) {
      this.print(`\nresuming: ${jobs.length - remaining.length} of ${jobs.length} files have already passed\n`);
    }
    for (const { id, passed, skipped } of this.#log.results.values()) {
      if (passed && skipped > 0) this.#skipped.add(`${skipped} in the earlier run of ${id}`);
    }
    await runInParallel(remaining, { cores: availableParallelism(), signal }, async (job) => {
      const reason = skipReason(job.path);
      if (reason !== undefined) {
        this.#skipped.add(`${job.path}: ${reason}`);
        return;
      }
      if (!(await mayStart(job))) return;
      await this.measure(job.id, async () => {
        const deadline = deadlineOf(job);
        const events = await runJob(job, { cwd: this.#root, signal: AbortSignal.any([signal, deadline ?? signal]) });
        const hasFailed = events.some(({ type, data }) => type === "test:fail" && data.name !== job.file);
        if (hasFailed || !deadline?.aborted) return () => this.#reportEvents(job, events);
        stopped.push(job);
        return undefined;
      });
    });
    return stopped;
  }

  /**
   * Times `work`, and logs and reports its result under `id`. Output is printed only afterwards, so that the output of
   * parallel jobs does not interleave.
   * @param {() => Promise<() => { passed: boolean, reasons: string[], skipped?: number }>} work resolves with a
   *   function that prints the output and returns the outcome, or with undefined if there is none
   */
  async measure(id, work) {
    const started = performance.now();
    // An error must not escape: while a file runs, node:test catches it and fails that file without a reason.
    const report = await work().catch((error) => () => ({
      passed: false,
      reasons: [`cannot run it: ${error.message}`],
    }));
    const seconds = (performance.now() - started) / 1_000;
    const cpuSeconds = takeChildCpuSeconds();
    if (report === undefined) return false;
    this.print(`\n== ${id}, ${seconds.toFixed(1)} s\n`);
    const { passed, reasons, skipped = 0 } = report();
    // A job that was interrupted has no result.
    if (!this.signal.aborted) this.#log.add({ id, passed, skipped, seconds, cpuSeconds, commit: this.#commit });
    if (passed) return true;
    this.#failed.set(id, reasons);
    this.print(`\nFAILED ${id}\n${reasons.map((reason) => `    ${reason}\n`).join("")}`);
    return false;
  }

  print(message) {
    this.#reporter.write({ type: "test:stdout", data: { message } });
  }

  /** Prints the totals and the failures, and sets the exit code. */
  async finish() {
    this.#reportTotals();
    // The summary event makes the reporter list the failed tests again.
    this.#reporter.end({ type: "test:summary", data: {} });
    await this.#printed;
    if (this.#skipped.size > 0) {
      console.log(`\nSKIPPED (${this.#skipped.size}):`);
      for (const line of this.#skipped) console.log(`  - ${line}`);
    }
    if (this.signal.aborted) console.log(`\n${this.signal.reason.message}: add --resume to run the remaining tests`);
    else if (this.#failed.size > 0) {
      console.log("\nFAILED:");
      for (const [id, reasons] of this.#failed) console.log(`  ${[id, ...reasons].join("\n    ")}`);
    } else console.log("\nall tests passed");
    process.exitCode ??= this.#failed.size > 0 ? 1 : 0;
  }

  #reportEvents({ path }, events) {
    const outcome = { passed: false, reasons: [], skipped: 0 };
    const errors = [];
    for (const event of events) {
      const { type, data } = event;
      if (type === "test:fail" && data.details.error.failureType !== "subtestsFailed") {
        outcome.reasons.push(reasonOf(data));
        errors.push(`\n${data.name}\n${inspect(data.details.error.cause ?? data.details.error)}\n`);
      }
      if (type === "test:pass" && data.skip !== undefined) {
        outcome.skipped++;
        this.#skipped.add(`${data.name} (${path})${data.skip === true ? "" : `: ${data.skip}`}`);
      }
      // Omit each file's totals: the totals of the whole run are printed at the end.
      if (type === "test:diagnostic" && data.nesting === 0 && data.file === undefined) continue;
      if (type !== "test:summary") {
        this.#reporter.write(event);
      } else if (data.file === undefined) {
        outcome.passed = data.success && data.counts.tests > 0;
        this.#addToTotals(data.counts);
      }
    }
    // The reporter prints errors only when the run ends, which can be hours later, or never if it is killed.
    if (errors.length > 0) this.print(errors.join(""));
    return outcome;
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

/** Returns the first line of the error and of each cause, for a summary that survives when a CI log is truncated. */
function reasonOf({ name, details }) {
  const lines = [];
  for (let error = details.error; error instanceof Error; error = error.cause) {
    const [line] = error.message.split("\n");
    if (!lines.includes(line)) lines.push(line);
  }
  return `${name}: ${lines.join(" < ").slice(0, 500)}`;
}

async function print(texts) {
  for await (const text of texts) process.stdout.write(text);
}
