// The test runner. It continues after a failure and prints totals at the end. See --help and CONTRIBUTING.md.
import { availableParallelism } from "node:os";
import { dirname, join, relative, resolve } from "node:path";
import { PassThrough } from "node:stream";
import { spec } from "node:test/reporters";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { runInParallel } from "./tests/parallel.mjs";
import { findStages, select, withPackage } from "./tests/stages.mjs";
import { SUITES, selectSuite } from "./tests/suites.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
// NODE_TEST_CONTEXT is set when a test starts this runner. With it, `run()` of node:test would assume a nested call and
// silently run nothing.
delete process.env.NODE_TEST_CONTEXT;
// Share a compile cache, because the tests start thousands of processes that would each compile the same sources.
process.env.NODE_COMPILE_CACHE ??= join(root, "node_modules", ".cache", "compile");

const { engineNames } = await import("../src/server/consensus/engine-names.ts");
const stages = await selectedStages();
const abort = new AbortController();
for (const [signal, code] of [
  ["SIGINT", 130],
  ["SIGTERM", 143],
]) {
  process.once(signal, () => {
    process.exitCode = code;
    abort.abort(new Error(`stopped by ${signal}`));
  });
}

const started = performance.now();
const totals = { tests: 0, suites: 0, passed: 0, failed: 0, cancelled: 0, skipped: 0, todo: 0 };
const skipped = new Set();
/** Maps each failed file to its failure reasons, one line each. */
const failed = new Map();
const reporter = new PassThrough({ objectMode: true });
const printed = print(reporter.compose(spec));
await runInParallel(stages, { cores: availableParallelism(), cwd: root, signal: abort.signal }, reportFile);
reportTotals();
// The summary event makes the reporter list the failed tests again.
reporter.end({ type: "test:summary", data: {} });
await printed;
reportOutcome();

async function selectedStages() {
  const all = findStages(root, engineNames, process.env);
  if (all.find(({ name }) => name === "unit").files.length === 0) usageError("there are no unit tests under src/");
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        suite: { type: "string", default: "quick" },
        package: { type: "string" },
        list: { type: "boolean" },
        help: { type: "boolean" },
      },
    });
    if (values.help) await exitWith(usage(all));
    const suite = selectSuite(all, values.suite, root);
    const selected = positionals.length > 0 ? select(all, positionals, root) : suite;
    const toRun = values.package === undefined ? selected : withPackage(selected, resolve(values.package));
    if (values.list) {
      await exitWith(toRun.flatMap(({ name, files }) => files.map((file) => `${name}: ${relative(root, file)}`)));
    }
    return toRun;
  } catch (error) {
    return usageError(error.message);
  }
}

function usage(all) {
  const rows = [
    ...Object.entries(SUITES).map(([suite, command]) => [command, `run the ${suite} suite`]),
    ["npm test -- STAGE|PATH ...", "run these stages or paths, whichever suite they are in"],
    ["... -- --package DIR", "run the behaviour and frameworks stages on the installed package in DIR"],
    ["... -- --list", "list the selected files without running them"],
  ];
  return [
    ...rows.map(([command, text]) => command.padEnd(30) + text),
    "",
    `Stages: ${all.map(({ name }) => name).join(", ")}`,
  ];
}

async function exitWith(lines) {
  await new Promise((flushed) => process.stdout.write(`${lines.join("\n")}\n`, flushed));
  process.exit(0);
}

/** Reports all events of a file together, so that the output of parallel files does not interleave. */
function reportFile({ stage, file }, events, seconds) {
  const path = relative(root, file);
  reporter.write({ type: "test:stdout", data: { message: `\n== ${stage.name}: ${path}, ${seconds.toFixed(1)} s\n` } });
  let passed = false;
  const reasons = [];
  for (const event of events) {
    const { type, data } = event;
    if (type === "test:fail" && data.details.error.failureType !== "subtestsFailed") reasons.push(reasonOf(data));
    if (type === "test:pass" && data.skip !== undefined) {
      skipped.add(`${data.name} (${path})${data.skip === true ? "" : `: ${data.skip}`}`);
    }
    // Omit each file's totals: the totals of the whole run are printed at the end.
    if (type === "test:diagnostic" && data.nesting === 0 && data.file === undefined) continue;
    if (type !== "test:summary") {
      reporter.write(event);
    } else if (data.file === undefined) {
      passed = data.success && data.counts.tests > 0;
      addToTotals(data.counts);
    }
  }
  if (passed) return;
  failed.set(`${stage.name}: ${path}`, reasons);
  const message = `\nFAILED ${path}\n${reasons.map((reason) => `    ${reason}\n`).join("")}`;
  reporter.write({ type: "test:stdout", data: { message } });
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

function addToTotals(counts) {
  for (const key of ["tests", "suites", "passed", "cancelled", "skipped", "todo"]) totals[key] += counts[key];
  totals.failed += counts.tests - counts.passed - counts.cancelled - counts.skipped - counts.todo;
}

/** Prints the totals in the format of Node's test runner, which tools can parse. */
function reportTotals() {
  const lines = [
    `tests ${totals.tests}`,
    `suites ${totals.suites}`,
    `pass ${totals.passed}`,
    `fail ${totals.failed}`,
    `cancelled ${totals.cancelled}`,
    `skipped ${totals.skipped}`,
    `todo ${totals.todo}`,
    `duration_ms ${Math.round(performance.now() - started)}`,
  ];
  const heading = `\n== ${stages.map(({ name }) => name).join(", ")}\n`;
  reporter.write({ type: "test:stdout", data: { message: heading } });
  for (const message of lines) {
    reporter.write({ type: "test:diagnostic", data: { nesting: 0, message, level: "info" } });
  }
}

async function print(texts) {
  for await (const text of texts) process.stdout.write(text);
}

function reportOutcome() {
  if (skipped.size > 0) {
    console.log(`\nSKIPPED (${skipped.size}):`);
    for (const line of skipped) console.log(`  - ${line}`);
  }
  if (abort.signal.aborted) console.log(`\n${abort.signal.reason.message}: some tests did not run`);
  else if (failed.size > 0) {
    console.log("\nFAILED:");
    for (const [file, reasons] of failed) console.log(`  ${[file, ...reasons].join("\n    ")}`);
  } else console.log("\nall tests passed");
  if (process.exitCode === undefined) process.exitCode = failed.size > 0 ? 1 : 0;
}

function usageError(line) {
  process.stderr.write(`npm test: ${line}\n`);
  process.exit(2);
}
