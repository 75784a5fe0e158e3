// Assigns every test file to a suite and a run, by the suffix of its name.
import { relative } from "node:path";

/** The command that runs each suite. */
export const SUITES = { quick: "npm test", integration: "npm run test:integration", soak: "npm run test:soak" };

/**
 * The suite and the run of `.ci/run` for each kind of test file, cheapest first. A file such as `a.slow.test.ts` names
 * its kind, and one without such a suffix is quick.
 */
const KINDS = {
  quick: { suite: "quick", run: "gate" },
  slow: { suite: "integration", run: "gate" },
  integration: { suite: "integration", run: "gate" },
  extended: { suite: "integration", run: "rest" },
  browser: { suite: "integration", run: "rest" },
  soak: { suite: "soak", run: "rest" },
  search: { suite: "soak", run: "search" },
};

/** Returns the kind of a file, or that of a stage which repeats the file at a higher cost. */
export function kindOf(stage, path) {
  const suffix = /\.(\w+)\.test\.\w+$/.exec(path)?.[1];
  return Object.keys(KINDS).findLast((kind) => kind === suffix || kind === stage.kind) ?? "quick";
}

export function suiteOf(stage, path) {
  return KINDS[kindOf(stage, path)].suite;
}

/**
 * @param {import("./jobs.mjs").Job} job
 * @returns {"gate" | "search" | "rest"}
 */
export function runOf({ stage, path }) {
  return KINDS[kindOf(stage, path)].run;
}

/** Of these stages, a release runs only the gate's files and those of PostgreSQL, so that it fits in two hours. */
const SHORTENED_STAGES = ["backends", "scripts", "server"];

/**
 * Whether `.ci/run --release` runs a job: the gate, and the `.extended` and `.browser` files of most stages.
 * @param {import("./jobs.mjs").Job} job
 */
export function isInRelease({ stage, path }) {
  const { suite, run } = KINDS[kindOf(stage, path)];
  const isShortened = SHORTENED_STAGES.includes(stage.name) && !path.startsWith("test/backends/postgres/");
  return run === "gate" || (suite === "integration" && !isShortened);
}

export function isSlow(stage, path) {
  return kindOf(stage, path) === "slow";
}

/**
 * Narrows the stages to the files of one suite.
 * @param {import("./stages.mjs").Stage[]} stages
 * @throws if there is no such suite
 */
export function selectSuite(stages, suite, root) {
  if (!Object.hasOwn(SUITES, suite)) {
    throw new Error(`unknown suite "${suite}": use one of ${Object.keys(SUITES).join(", ")}`);
  }
  return stages
    .map((stage) => ({ ...stage, files: stage.files.filter((file) => suiteOf(stage, relative(root, file)) === suite) }))
    .filter(({ files }) => files.length > 0);
}
