// The results of this checkout's runs, which let a run resume, and the durations and passes that order runs.
import { appendFileSync, existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

/** The rounded durations of all jobs, which are committed at a release. */
export const DURATIONS = "test/passes.tsv";
/** The last pass of each job in this checkout. Git ignores it. */
export const PASSES = "test-results/passes.tsv";
const NUMBER = /^\d+(?:\.\d+)?$/;
const DURATION_COLUMNS = { seconds: NUMBER, "CPU seconds": NUMBER, job: /./ };
const PASS_COLUMNS = { "last pass": /^(?:-|\d{4}-[\dT:-]+Z)$/, commit: /^\w+$/, ...DURATION_COLUMNS };

/**
 * @typedef {object} Pass
 * @property {string} [time] in UTC, or "-" if the job has failed since. Absent if it has not passed in this checkout.
 * @property {string} [commit] later changes have not been tested by this job
 * @property {number} seconds elapsed time
 * @property {number} cpuSeconds CPU time, including child processes
 */

/** @typedef {Pass & { id: string, passed: boolean, ran?: number, skipped: number }} Result */

/** A file with one JSON line for each finished job. Each line is written at once, so a killed run loses no result. */
export class ResultLog {
  #path;
  /** @type {Map<string, Result>} the latest result of each job */
  results = new Map();

  /** @param {{ resume: boolean }} options without `resume`, the existing file is renamed to `<path>.previous` */
  constructor(path, { resume }) {
    this.#path = path;
    mkdirSync(dirname(path), { recursive: true });
    if (!existsSync(path)) return;
    if (!resume) {
      renameSync(path, `${path}.previous`);
      return;
    }
    const text = readFileSync(path, "utf8");
    // A full disk or a power loss can leave an incomplete last line. Its job runs again.
    const complete = text.slice(0, text.lastIndexOf("\n") + 1);
    if (complete !== text) writeFileSync(path, complete);
    for (const line of complete.split("\n").slice(0, -1)) {
      const result = JSON.parse(line);
      this.results.set(result.id, result);
    }
  }

  /** @param {Result} result */
  add(result) {
    this.results.set(result.id, result);
    appendFileSync(this.#path, `${JSON.stringify(result)}\n`);
  }

  hasPassed(id) {
    return this.results.get(id)?.passed === true;
  }
}

/** @returns {Map<string, Pass>} by job ID: its last pass in this checkout, or else its committed durations */
export function readPasses(root) {
  return new Map([...readDurations(root), ...readLocalPasses(root)]);
}

/**
 * Records the jobs that passed, unless they skipped every test. A job that failed loses the time of its last pass, so
 * that it runs early.
 * @param {readonly Result[]} results
 */
export function recordPasses(root, results) {
  const passes = readLocalPasses(root);
  for (const { id, passed, ran, ...pass } of results) {
    if (passed && ran !== 0) passes.set(id, pass);
    else if (!passed && passes.has(id)) passes.get(id).time = "-";
  }
  writeTable(root, PASSES, PASS_COLUMNS, passes, ({ time, commit, seconds, cpuSeconds }) => [
    time,
    commit.replace("-dirty", ""),
    seconds.toFixed(1),
    cpuSeconds.toFixed(1),
  ]);
}

/**
 * Updates the committed durations of the jobs that passed, unless they skipped every test.
 * @param {readonly Result[]} results
 */
export function recordDurations(root, results) {
  const durations = readDurations(root);
  for (const result of results) if (result.passed && result.ran !== 0) durations.set(result.id, result);
  const rounded = (seconds) => Number(seconds.toFixed(seconds < 1 ? 1 : 0));
  writeTable(root, DURATIONS, DURATION_COLUMNS, durations, (it) => [rounded(it.seconds), rounded(it.cpuSeconds)]);
}

/** @returns {Map<string, Pass>} by job ID: its committed durations */
export function readDurations(root) {
  return readTable(root, DURATIONS, DURATION_COLUMNS, ([seconds, cpuSeconds]) => ({
    seconds: Number(seconds),
    cpuSeconds: Number(cpuSeconds),
  }));
}

function readLocalPasses(root) {
  if (!existsSync(join(root, PASSES))) return new Map();
  return readTable(root, PASSES, PASS_COLUMNS, ([time, commit, seconds, cpuSeconds]) => ({
    time,
    commit,
    seconds: Number(seconds),
    cpuSeconds: Number(cpuSeconds),
  }));
}

function readTable(root, path, columns, parse) {
  const rows = readFileSync(join(root, path), "utf8").trim().split(/\r?\n/).slice(1);
  const patterns = Object.values(columns);
  return new Map(
    rows.map((row, index) => {
      const cells = row.split("\t");
      if (cells.length !== patterns.length || !patterns.every((pattern, at) => pattern.test(cells[at]))) {
        const format = `${Object.keys(columns).join(", ")}, separated by tabs`;
        throw new Error(`${path}:${index + 2} is ${JSON.stringify(row)}: write ${format}, or delete the line`);
      }
      return [cells.at(-1), parse(cells)];
    }),
  );
}

/** Writes one row for each job whose test file still exists. */
function writeTable(root, path, columns, jobs, cellsOf) {
  const exists = (id) => !id.includes("/") || existsSync(join(root, id.slice(id.indexOf(": ") + 2)));
  const ids = [...jobs.keys()].filter(exists).map(String).sort();
  const rows = [Object.keys(columns), ...ids.map((id) => [...cellsOf(jobs.get(id)), id])];
  const file = join(root, path);
  mkdirSync(dirname(file), { recursive: true });
  // Tests of the runner read the file while a run records.
  writeFileSync(`${file}.partial`, rows.map((cells) => `${cells.join("\t")}\n`).join(""));
  renameSync(`${file}.partial`, file);
}
