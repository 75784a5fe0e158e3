/** Builds etcd's own test suites, and runs their tests with a bundled Quorate in place of `etcd`. */
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { engineNames } from "../../../src/server/consensus/engine-names.ts";
import { fromGoScript } from "../../support/install.ts";
import { missing, type Outcome, output, type Program, run } from "../../support/programs.ts";

export type Suite = "common" | "e2e" | "robustness";

export interface GoTest {
  readonly suite: Suite;
  readonly name: string;
  readonly engine: string;
  /** A pattern for `go test -skip`, without the test's name. */
  readonly without?: string | undefined;
}

const ROOT = join(import.meta.dirname, "..", "..", "..");
const LIMIT_SECONDS = 600;
const SUITES = fromGoScript("etcd's test suites", join(ROOT, "tools", "etcd-suites"));
/**
 * The tests use fixed ports, so each gets a network with only a loopback device. The process namespace ends the members
 * of a test that panics, and `setpriv` ends the namespace if this process is killed.
 */
const ISOLATED = [
  ..."--pdeathsig KILL unshare --map-root-user --net --pid --mount-proc --kill-child sh -c".split(" "),
  'ip link set lo up && "$@" 2>&1',
  "sh",
];
const NAMESPACES: Program = {
  name: "a network namespace",
  advice: "etcd's suites need Linux, setpriv, unshare, ip, and permission to create user namespaces",
  probe: ["setpriv", ...ISOLATED, "true"],
  optional: true,
};
const CURL: Program = { name: "curl", package: "curl", probe: ["curl", "--version"] };

export const skip: string | false = missing(NAMESPACES) || missing(CURL) || missing(SUITES);

const binary = (name: string): string => join(SUITES.directory, "bin", name);

export async function listGoTests(suite: Suite): Promise<string[]> {
  const lines = (await output(binary(`${suite}.test`), ["-test.list", "."])).split("\n");
  return lines.filter((line) => line.startsWith("Test"));
}

let bundled: Promise<string> | undefined;

export async function runGoTest({ suite, name, engine, without }: GoTest): Promise<Outcome> {
  bundled ??= bundleServer();
  const root = await bundled;
  // The tests write to their working directory, and read certificates from ../fixtures.
  const cwd = mkdtempSync(join(root, "t"));
  const flags = ["-bin-dir", join(root, engine), "-test.v", `-test.timeout=${LIMIT_SECONDS}s`, `-test.run=^${name}$`];
  if (without !== undefined) flags.push(`-test.skip=${name}/${without}`);
  try {
    return await run("setpriv", [...ISOLATED, "env", "-C", cwd, binary(`${suite}.test`), ...flags], {
      env: {
        // This setting of etcd's omits the third cluster of each test in `common`, with Auto TLS.
        E2E_TEST_MINIMAL: process.env["E2E_TEST_MINIMAL"] ?? "true",
        TMPDIR: cwd,
        PATH: `${dirname(process.execPath)}${delimiter}${process.env["PATH"]}`,
      },
      timeoutMs: (LIMIT_SECONDS + 60) * 1_000,
    });
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

/**
 * Bundles the sources as the package does, because the suites start hundreds of members. Returns a directory with a
 * folder of etcd's three programs for each engine.
 */
async function bundleServer(): Promise<string> {
  const root = mkdtempSync(join(tmpdir(), "etcd-"));
  process.once("exit", () => rmSync(root, { recursive: true, force: true }));
  const { bundle } = await import("../../../scripts/package/bundle.mjs");
  await bundle(join(root, "dist"));
  for (const name of ["bin", "package.json"]) cpSync(join(ROOT, name), join(root, name), { recursive: true });
  symlinkSync(join(ROOT, "node_modules"), join(root, "node_modules"));
  symlinkSync(join(SUITES.directory, "tests", "fixtures"), join(root, "fixtures"));
  symlinkSync("quorate", join(root, "bin", "etcd"));
  for (const engine of engineNames) {
    mkdirSync(join(root, engine));
    for (const tool of ["etcdctl", "etcdutl"]) symlinkSync(binary(tool), join(root, engine, tool));
    // The tests do not pass these variables on.
    const script = `#!/bin/sh\nQUORATE_ENGINE=${engine} NODE_COMPILE_CACHE="${root}/cache" exec "${root}/bin/etcd" "$@"\n`;
    writeFileSync(join(root, engine, "etcd"), script, { mode: 0o755 });
  }
  return root;
}
