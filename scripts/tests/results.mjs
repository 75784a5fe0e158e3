// The results of this checkout's runs, which let a run resume, and the committed record of passes, which orders runs.
import { appendFileSync, existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

export const PASSES = "test/passes.tsv";
const HEADER = "last pass\tcommit\tseconds\tCPU seconds\tjob";
const ROW = /^(-|\d{4}-[\dT:-]+Z)\t(\w+)\t(\d+(?:\.\d+)?)\t(\d+(?:\.\d+)?)\t(.+)$/;

/**
 * @typedef {object} Pass
 * @property {string} time in UTC, or "-" if only the durations are known
 * @property {string} commit later changes have not been tested by this job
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

/** @returns {Map<string, Pass>} by job ID */
export function readPasses(root) {
  const rows = readFileSync(join(root, PASSES), "utf8").trim().split(/\r?\n/).slice(1);
  return new Map(
    rows.map((row, index) => {
      const [, time, commit, seconds, cpuSeconds, id] = ROW.exec(row) ?? [];
      if (id === undefined) {
        const format = "a time, a commit, seconds, CPU seconds and a job, separated by tabs";
        throw new Error(`${PASSES}:${index + 2} is ${JSON.stringify(row)}: write ${format}, or delete the line`);
      }
      return [id, { time, commit, seconds: Number(seconds), cpuSeconds: Number(cpuSeconds) }];
    }),
  );
}

/**
 * Records the jobs that passed, unless they skipped every test. A job that failed loses the time of its last pass, so
 * that it runs early. Drops the test files that no longer exist.
 * @param {Iterable<Result>} results
 */
export function recordPasses(root, results) {
  const passes = readPasses(root);
  for (const { id, passed, ran, ...pass } of results) {
    if (passed && ran !== 0) passes.set(id, pass);
    else if (!passed && passes.has(id)) passes.get(id).time = "-";
  }
  const exists = (id) => !id.includes("/") || existsSync(join(root, id.slice(id.indexOf(": ") + 2)));
  const rowOf = (id) => {
    const { time, commit, seconds, cpuSeconds } = passes.get(id);
    return [time, commit.replace("-dirty", ""), seconds.toFixed(1), cpuSeconds.toFixed(1), id].join("\t");
  };
  const path = join(root, PASSES);
  // Tests of the runner read the file while a run records.
  writeFileSync(`${path}.partial`, `${[HEADER, ...[...passes.keys()].filter(exists).sort().map(rowOf)].join("\n")}\n`);
  renameSync(`${path}.partial`, path);
}
