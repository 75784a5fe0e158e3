// Groups the test files into stages, each with the engine and the target that its tests use.
import { existsSync, globSync, readFileSync } from "node:fs";
import { basename, join, relative, resolve, sep } from "node:path";

const MINUTE_MS = 60_000;
/** This file runs once per file of mutants, as `mutants-<file>`. */
const MUTANT_DETECTION = "test/simulation/mutation/detection.search.test.ts";
/** A file's stage is its folder of test/. These subfolders need other settings, and are stages of their own. */
const SUBFOLDER_STAGES = [
  "backends/behaviour",
  "etcd/conformance",
  "etcd/interop",
  "integrations/frameworks",
  "integrations/platforms",
  "server/chaos",
  "server/fuzz",
];
const CPU_BOUND_STAGES = ["simulation", "fuzz"];
/** The timeout of long CPU-bound tests. At their low priority, they can take five times their CPU time. */
const CPU_BOUND_MINUTES = 60;
/** These stages run once per consensus engine: as `<stage>` with the default one, and as `<stage>-<engine>` with the others. */
const ENGINE_STAGES = ["interop", "behaviour", "chaos"];
/**
 * The number of chaos rounds on the non-default engines, unless the user sets QUORATE_CHAOS_ROUNDS or
 * QUORATE_TEST_ENGINE.
 */
const ROUNDS_OF_OTHER_ENGINES = "6";
/** The stores of the behaviour suite besides a cluster, each with the kind of its stage. */
const OTHER_TARGETS = {
  embedded: "quick",
  postgres: "integration",
  etcd: "extended",
  "etcd-current": "extended",
  pgbouncer: "soak",
};

/**
 * @typedef {object} Stage
 * @property {string} name
 * @property {string[]} files
 * @property {string} [kind] for a stage that repeats files: none of them counts as cheaper than this kind of suites.mjs
 * @property {boolean} cpuBound false if the tests mostly wait for clusters
 * @property {number} timeout per test, in milliseconds
 * @property {Record<string, string>} env additional environment variables for the tests
 */

/**
 * Returns all stages of the checkout.
 * @param {string} root the checkout's directory
 * @param {readonly string[]} engines engine names, the default first
 * @param {NodeJS.ProcessEnv} env if it sets an engine or a target, stages for the others are omitted
 * @returns {Stage[]}
 */
export function findStages(root, engines, env) {
  const filesOf = (directory) =>
    globSync(`${directory}/**/*.test.{ts,mjs}`, { cwd: root })
      .map((file) => join(root, file))
      .sort();
  const cpuBoundStage = (name, files, minutes) => ({
    name,
    files,
    cpuBound: true,
    timeout: minutes * MINUTE_MS,
    env: {},
  });
  const stages = [cpuBoundStage("unit", filesOf("src"), 15), cpuBoundStage("scripts", filesOf("scripts"), 5)];
  const [detection] = globSync(MUTANT_DETECTION, { cwd: root }).map((file) => join(root, file));
  for (const file of globSync("test/simulation/mutation/mutants/*.ts", { cwd: root })) {
    const group = basename(file, ".ts");
    stages.push({
      ...cpuBoundStage(`mutants-${group}`, [detection], CPU_BOUND_MINUTES),
      env: { QUORATE_TEST_MUTANTS: group },
    });
  }
  const byFolder = Map.groupBy(
    filesOf("test").filter((file) => file !== detection),
    (file) => stageOf(relative(root, file).replaceAll(sep, "/")),
  );
  for (const [name, files] of byFolder) {
    const stage = CPU_BOUND_STAGES.includes(name)
      ? cpuBoundStage(name, files, CPU_BOUND_MINUTES)
      : { ...cpuBoundStage(name, files, name === "steady-load" ? 75 : 15), cpuBound: false };
    stages.push(name === "behaviour" ? { ...stage, kind: "integration" } : stage);
    if (name === "conformance") {
      const repeated = files.filter(usesDebianEtcd);
      const onCurrent = { QUORATE_TEST_ETCD: "3.7" };
      stages.push({ ...stage, name: `${name}-etcd-current`, kind: "soak", files: repeated, env: onCurrent });
    }
    if (!ENGINE_STAGES.includes(name) || env.QUORATE_TEST_ENGINE !== undefined) continue;
    for (const engine of engines.slice(1)) {
      const stageEnv = {
        QUORATE_CHAOS_ROUNDS: ROUNDS_OF_OTHER_ENGINES,
        ...userOverrides(env),
        QUORATE_TEST_ENGINE: engine,
      };
      stages.push({ ...stage, name: `${name}-${engine}`, kind: "soak", env: stageEnv });
    }
    if (name !== "behaviour" || env.QUORATE_TEST_TARGET !== undefined) continue;
    for (const [target, kind] of Object.entries(OTHER_TARGETS)) {
      stages.push({ ...stage, name: `${name}-${target}`, kind, env: { QUORATE_TEST_TARGET: target } });
    }
  }
  const onMysql = filesOf("test").filter(usesMysql);
  stages.push({
    ...cpuBoundStage("mysql-9", onMysql, 15),
    kind: "soak",
    cpuBound: false,
    env: { QUORATE_TEST_MYSQL: "9" },
  });
  const properties = [...new Set(stages.flatMap(({ files }) => files))].filter(usesFastCheck);
  stages.push({
    ...cpuBoundStage("properties", properties, 15),
    kind: "search",
    env: { QUORATE_PROPERTY_SEED: "sources" },
  });
  return stages.sort((a, b) => a.name.localeCompare(b.name));
}

/**
 * Makes the behaviour stages test an installed package instead of the sources. Frameworks and platforms need one.
 * @param {string} directory absolute path of the package, such as `/app/node_modules/quorate`
 * @returns {Stage[]}
 */
export function withPackage(stages, directory) {
  // Reject a directory that contains src/, because bin/quorate would run those sources instead of dist/.
  if (!existsSync(join(directory, "dist", "index.js")) || existsSync(join(directory, "src"))) {
    throw new Error(`--package ${directory} is not an installed package: give a project's node_modules/quorate`);
  }
  if (!stages.some(usesPackage)) {
    throw new Error("--package applies only to the behaviour stages, frameworks and platforms: select one of them");
  }
  return stages.map((stage) => (usesPackage(stage) ? onPackage(stage, directory) : stage));
}

/**
 * Returns the stages of `.ci/run`: all of them, on the package in `directory` where that applies. `behaviour-embedded`
 * also runs on the sources, as in the quick suite.
 * @returns {Stage[]}
 */
export function allStages(root, engines, directory) {
  return findStages(root, engines, {}).flatMap((stage) => {
    if (!usesPackage(stage)) return [stage];
    const packaged = onPackage(stage, directory);
    return stage.name === "behaviour-embedded" ? [stage, { ...packaged, kind: "extended" }] : [packaged];
  });
}

function stageOf(path) {
  // The steady load runs for an hour, and needs a longer timeout.
  if (path.endsWith("/steady-load.search.test.ts")) return "steady-load";
  const subfolder = SUBFOLDER_STAGES.find((folder) => path.startsWith(`test/${folder}/`));
  return subfolder === undefined ? path.split("/")[1] : basename(subfolder);
}

function usesPackage({ name }) {
  return ["behaviour", "frameworks", "platforms"].includes(name.split("-")[0]);
}

function onPackage(stage, directory) {
  return { ...stage, env: { ...stage.env, QUORATE_TEST_PACKAGE: directory } };
}

/** Whether a test file contains property-based tests. */
export function usesFastCheck(file) {
  return readFileSync(file, "utf8").includes('from "fast-check"');
}

/** Whether a test file starts MySQL, itself or through the participants' list of databases. */
function usesMysql(file) {
  return /\bMYSQL\b|\bKINDS\b.*\/accounts\.ts"/.test(readFileSync(file, "utf8"));
}

/** Whether a conformance test compares with etcd 3.4. The others start 3.7 themselves, or no etcd. */
function usesDebianEtcd(file) {
  return readFileSync(file, "utf8").includes("missing(ETCD)");
}

function userOverrides({ QUORATE_CHAOS_ROUNDS: rounds }) {
  return rounds === undefined ? {} : { QUORATE_CHAOS_ROUNDS: rounds };
}

/**
 * Narrows the stages to the files that the selectors match. A selector is a stage name or a path.
 * @returns {Stage[]}
 * @throws if a selector matches nothing
 */
export function select(stages, selectors, root) {
  const selected = new Map(stages.map((stage) => [stage, new Set()]));
  for (const selector of selectors) {
    const path = resolve(root, selector);
    let matched = false;
    for (const stage of stages) {
      for (const file of stage.files) {
        if (stage.name !== selector && file !== path && !file.startsWith(path + sep)) continue;
        selected.get(stage).add(file);
        matched = true;
      }
    }
    if (!matched) {
      const names = stages.map(({ name }) => name).join(", ");
      throw new Error(`"${selector}" is neither a stage (${names}) nor a path with test files`);
    }
  }
  return stages
    .map((stage) => ({ ...stage, files: stage.files.filter((file) => selected.get(stage).has(file)) }))
    .filter(({ files }) => files.length > 0);
}
