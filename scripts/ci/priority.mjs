// Orders the jobs of a run that has a time limit.
import { spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { posix } from "node:path";
import { changedFiles } from "../tests/changed.mjs";
import { suiteOf } from "../tests/suites.mjs";

const REPLICATION = ["consensus", "replica", "persistence", "peers"].map((name) => `src/server/${name}`);
const ETCD_API = ["src/server/member", "src/server/state-machine", "src/shared/grpc", "src/shared/wire"];
const inClient = (...names) => names.map((name) => `src/client/${name}`);
const FILES = ["src/backends/files", "src/client/files"];
const DRIVERS = ["consul", "kafka", "kubernetes", "postgres", "rabbitmq", "redis", "zookeeper"];

/**
 * The folders that each folder of test/ is about. Imports would not tell, because most tests load the whole library.
 * A subfolder comes after its parent, and replaces its entry.
 */
export const SUBJECTS = {
  ...Object.fromEntries(
    DRIVERS.map((name) => [`backends/${name}`, [`src/backends/${name}`, "src/brokers", "src/client/drivers"]]),
  ),
  ...Object.fromEntries(["file-sets", "files", "hdfs", "s3"].map((name) => [`backends/${name}`, FILES])),
  "backends/cli": ["src/cli", "src/client/drivers"],
  "backends/conformance": ["src/brokers", "src/client/coordination", "src/client/drivers"],
  "backends/credentials": ["src/backends", "src/client/connection"],
  "backends/messages": ["src/work"],
  "backends/behaviour": [...inClient("coordination", "discovery", "kv", "session"), "src/transactions", "src/work"],
  "backends/cluster": ["src/client/connection"],
  "backends/overload": [...inClient("connection", "drivers", "session"), "src/backends", "src/transactions"],
  cli: ["bin", "src/cli"],
  coordination: ["src/client/coordination", "src/work"],
  "data/encryption": ["src/integrations/encryption"],
  "data/files": FILES,
  "data/replica": ["src/integrations/merging"],
  entities: ["src/entities"],
  etcd: [...ETCD_API, "src/cli/etcd-snapshot", "src/client/connection"],
  "etcd/conformance": ETCD_API,
  "etcd/interop": ETCD_API,
  "integrations/dashboard": ["src/dashboard"],
  "integrations/frameworks": ["scripts/package", "src/integrations/nestjs"],
  "integrations/http": ["src/integrations/http"],
  "integrations/platforms": ["scripts/package", "src/shared/node"],
  "integrations/telemetry": ["src/client/telemetry", "src/integrations/monitoring"],
  jobs: ["src/client/context", "src/work"],
  "jobs/isolated": ["src/integrations/isolated"],
  "jobs/outages": ["src/work"],
  manual: ["docs", "examples"],
  messaging: ["src/work"],
  server: ["deploy", "src/cli/backup", "src/cli/move", "src/cli/serve", "src/server/member"],
  "server/chaos": [...REPLICATION, "src/client/session"],
  "server/embedded": ["src/api", "src/embedded", "src/server/member"],
  "server/fuzz": ["src/server/peers", "src/server/persistence", "src/shared/grpc", "src/shared/wire"],
  "server/storage": ["src/server/persistence", "src/shared/direct-io", "src/shared/node"],
  "server/transport": ["src/server/peers"],
  services: ["src/client/discovery", "src/client/placement"],
  "services/templates": ["src/cli/template"],
  simulation: [...REPLICATION, "src/client/coordination", "src/transactions", "src/work", "src/simulator"],
  "simulation/mutation": ["src/simulator"],
  transactions: ["src/transactions"],
  upgrades: [...REPLICATION, "src/work"],
  workflows: ["src/client/context", "src/work"],
  "workflows/replay": ["format/steps", "legacy", "run", "worker/replay"].map((name) => `src/work/tasks/${name}`),
};

/** Returns the folders in which a change makes a test file urgent: its own, and those that it is about. */
export function foldersOf(path) {
  const folder = Object.keys(SUBJECTS).findLast((name) => path.startsWith(`test/${name}/`));
  return folder === undefined ? [posix.dirname(path)] : [`test/${folder}`, ...SUBJECTS[folder]];
}

/**
 * Whether `--rest --changed` runs a job only if its own file has changed. That holds for soak tests, and for the data
 * of earlier releases, as in `data-0.1.extended.test.ts`. They take most of the time of the rest.
 * @param {import("../tests/jobs.mjs").Job} job
 */
export function needsOwnChange({ stage, path }) {
  return suiteOf(stage, path) === "soak" || /^test\/upgrades\/data-[\d.]+\.extended\.test\.ts$/.test(path);
}

/**
 * Returns the jobs whose folders have changed since their last pass in this checkout, or since the release if they have
 * none. Uncommitted changes count.
 * @param {readonly import("../tests/jobs.mjs").Job[]} jobs
 * @param {Map<string, import("../tests/results.mjs").Pass>} passes
 * @param {string} release the commit of the latest release
 * @param {(job: import("../tests/jobs.mjs").Job) => boolean} [isJudgedAlone] for such a job, only its own file counts
 */
export function changedJobs(jobs, passes, root, release, isJudgedAlone = () => false) {
  const commitOf = ({ id }) => passes.get(id)?.commit ?? release;
  const changes = new Map(Array.from(new Set(jobs.map(commitOf)), (commit) => [commit, changesSince(commit, root)]));
  return jobs.filter((job) => {
    const folders = isJudgedAlone(job) ? [] : foldersOf(job.path);
    const counts = (path) => path === job.path || folders.some((folder) => path.startsWith(`${folder}/`));
    return changes.get(commitOf(job))?.some(counts) ?? true;
  });
}

/**
 * Returns first the `changedJobs`, and then the others. In both parts, the oldest pass comes first. The current commit
 * seeds the order of the jobs without a pass, so that fresh clones do not always run the same ones.
 */
export function mostUrgentFirst(jobs, passes, root, release) {
  const changed = new Set(changedJobs(jobs, passes, root, release));
  const seed = spawnSync("git", ["rev-parse", "HEAD"], { cwd: root, encoding: "utf8" }).stdout;
  const ranked = jobs.map((job) => {
    const { time = "-" } = passes.get(job.id) ?? {};
    const rank = hash("sha256", `${seed} ${job.id}`, "buffer").readUInt32BE();
    return { job, hasChanged: changed.has(job), passedMs: time === "-" ? 0 : Date.parse(time), rank };
  });
  return ranked
    .sort((a, b) => b.hasChanged - a.hasChanged || a.passedMs - b.passedMs || a.rank - b.rank)
    .map(({ job }) => job);
}

function changesSince(commit, root) {
  try {
    return changedFiles(root, commit);
  } catch {
    console.error(`git does not know commit ${commit}, so the files that last passed on it count as changed`);
    return undefined;
  }
}
