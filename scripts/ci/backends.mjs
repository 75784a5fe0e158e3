// Selects the backends that the gate tests on their real servers: those whose files have changed since a recorded pass.
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { kindOf } from "../tests/suites.mjs";

/** For each backend, the hash of its files when its tests last passed in `.ci/run --record`. */
export const BACKEND_PASSES = "test/backend-passes.json";

const DRIVERS = [
  "src/client/drivers",
  "src/brokers",
  ...["conformance", "messages", "overload"].map((name) => `test/backends/${name}`),
];
const FILES = ["src/backends/files", "src/client/files", "test/backends/files", "test/backends/file-sets"];

/** The paths on which the tests in each folder of test/backends depend, besides that folder and the lock file. */
export const OPTIONAL_BACKENDS = {
  ...Object.fromEntries(
    ["consul", "kafka", "kubernetes", "rabbitmq", "redis", "zookeeper"].map((name) => [
      name,
      [`src/backends/${name}`, ...DRIVERS],
    ]),
  ),
  files: FILES,
  hdfs: FILES,
  s3: FILES,
};

/**
 * Returns the optional backend whose server a job of the gate needs, if any.
 * @param {import("../tests/jobs.mjs").Job} job
 */
export function backendOf({ stage, path }) {
  if (kindOf(stage, path) !== "integration") return undefined;
  return Object.keys(OPTIONAL_BACKENDS).find((name) => path.startsWith(`test/backends/${name}/`));
}

/** Returns the hash of each backend's files. It depends on their contents alone, so a clone or a rebase keeps it. */
export function backendHashes(root) {
  const hashOf = (paths) => {
    const args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", ...paths];
    const files = execFileSync("git", args, { cwd: root, encoding: "utf8" }).split("\0").slice(0, -1).sort();
    const hash = createHash("sha256");
    for (const file of files.filter((path) => existsSync(join(root, path)))) {
      hash.update(`\0${file}\0`).update(readFileSync(join(root, file)));
    }
    return hash.digest("hex").slice(0, 16);
  };
  return new Map(
    Object.entries(OPTIONAL_BACKENDS).map(([name, paths]) => [
      name,
      hashOf([...paths, `test/backends/${name}`, "package-lock.json"]),
    ]),
  );
}

/** @param {Map<string, string>} hashes from `backendHashes` */
export function unchangedBackends(root, hashes) {
  const passed = readBackendPasses(root);
  return new Set(hashes.keys().filter((name) => passed[name] === hashes.get(name)));
}

/**
 * Records the backends whose jobs have all passed.
 * @param {Map<string, string>} hashes from before the jobs ran
 * @param {readonly import("../tests/jobs.mjs").Job[]} jobs all jobs of the checkout, also those that did not run
 * @param {(id: string) => boolean} hasPassed
 */
export function recordBackendPasses(root, hashes, jobs, hasPassed) {
  const passed = readBackendPasses(root);
  for (const [name, own] of Map.groupBy(jobs, backendOf)) {
    if (name !== undefined && own.every(({ id }) => hasPassed(id))) passed[name] = hashes.get(name);
  }
  writeFileSync(join(root, BACKEND_PASSES), `${JSON.stringify(passed, Object.keys(passed).sort(), 2)}\n`);
}

function readBackendPasses(root) {
  return JSON.parse(readFileSync(join(root, BACKEND_PASSES), "utf8"));
}
