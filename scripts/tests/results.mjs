// The results of this checkout's runs, which let a run resume, and the committed durations, which order and plan runs.
import { appendFileSync, existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

export const DURATIONS = "test/durations.tsv";
const HEADER = "seconds\tCPU seconds\tjob";

/**
 * @typedef {object} Duration
 * @property {number} seconds elapsed time
 * @property {number} cpuSeconds CPU time, including child processes
 */

/** @typedef {Duration & { id: string, passed: boolean, skipped: number, commit: string }} Result */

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

/** @returns {Map<string, Duration>} by job ID */
export function readDurations(root) {
  const rows = readFileSync(join(root, DURATIONS), "utf8").trim().split(/\r?\n/).slice(1);
  return new Map(
    rows.map((row, index) => {
      const [, seconds, cpuSeconds, id] = /^(\d+(?:\.\d+)?)\t(\d+(?:\.\d+)?)\t(.+)$/.exec(row) ?? [];
      if (id === undefined) {
        const format = "seconds, CPU seconds and a job, separated by tabs";
        throw new Error(`${DURATIONS}:${index + 2} is ${JSON.stringify(row)}: write ${format}, or delete the line`);
      }
      return [id, { seconds: Number(seconds), cpuSeconds: Number(cpuSeconds) }];
    }),
  );
}

/**
 * Stores the durations of the jobs that passed, and drops those of test files that no longer exist.
 * @param {Iterable<Result>} results
 */
export function recordDurations(root, results) {
  const durations = readDurations(root);
  for (const result of results) if (result.passed) durations.set(result.id, result);
  const exists = (id) => !id.includes("/") || existsSync(join(root, id.slice(id.indexOf(": ") + 2)));
  const rows = [...durations.keys()]
    .filter(exists)
    .sort()
    .map((id) => `${durations.get(id).seconds.toFixed(1)}\t${durations.get(id).cpuSeconds.toFixed(1)}\t${id}`);
  writeFileSync(join(root, DURATIONS), `${[HEADER, ...rows].join("\n")}\n`);
}
