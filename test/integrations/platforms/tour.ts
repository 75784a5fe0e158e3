/**
 * The tour: each program in `app/parts` uses one part of the installed package (`--package`) on a given runtime, asserts
 * the results, and must then exit by itself. This driver also runs on Windows and macOS, so it uses no shell tools.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync } from "node:fs";
import { mkdir, mkdtemp, open, readFile, realpath, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { after, before, describe, test } from "node:test";
import { freePort } from "../../support/ports.ts";
import { createProject } from "./project.ts";

const installed = process.env["QUORATE_TEST_PACKAGE"] ?? "";
/** After this time, a part prints the output of its processes and fails. */
const PART_TIMEOUT_MS = 420_000;

export interface Runtime {
  /** The runtime and the `process.platform` that the parts must see, such as `node on win32`. */
  readonly identity: string;
  /** Installs the runtime. Returns the reason to skip the tour, or false. */
  readonly missing?: () => string | false;
  /** `scratch` is a directory for the runtime's own files. */
  readonly prepare: (scratch: string) => Launcher;
}

export interface Launcher {
  /** The command that runs a script. */
  readonly command: readonly [string, ...string[]];
  readonly env?: NodeJS.ProcessEnv;
}

export function tour(title: string, runtime: Runtime): void {
  describe(title, { skip: missingPackage() || (runtime.missing?.() ?? false) }, () => {
    let scratch: string;
    let project: string;
    let launcher: Launcher | undefined;

    before(async () => {
      scratch = await realpath(await mkdtemp(join(tmpdir(), "quorate-tour-")));
      // Home directories often have spaces and letters outside ASCII.
      project = join(scratch, "José 中");
      await createProject(project, resolve(installed));
      launcher = runtime.prepare(scratch);
    });

    after(() => rm(scratch, { recursive: true, maxRetries: 10 }));

    for (const file of readdirSync(join(import.meta.dirname, "app", "parts"))) {
      const part = basename(file, ".mjs");
      test(part, async (t) => {
        const output = await runPart(part, project, launcher as Launcher);
        const others = output.replace(`passed with ${runtime.identity}\n`, "");
        assert.notEqual(others, output, `the part did not finish with ${runtime.identity}:\n${output}`);
        if (others !== "") t.diagnostic(others);
      });
    }
  });
}

function missingPackage(): string | false {
  if (existsSync(installed)) return false;
  const reason = "the installed package is missing: pass --package; see Testing the package in scripts/tests/README.md";
  assert.notEqual(process.env["CI"], "true", reason);
  return reason;
}

/** Runs a part in a new directory of the project. It must exit with code 0. Returns its output. */
async function runPart(part: string, project: string, { command, env }: Launcher): Promise<string> {
  const cwd = join(project, `in ${part}`);
  await mkdir(cwd);
  const logFile = join(project, `${part}.log`);
  await using log = await open(logFile, "a");
  const inherited = Object.entries(process.env).filter(([name]) => !/^(QUORATE|ETCD|ETCDCTL|NODE_TEST)_/.test(name));
  const child = spawn(command[0], [...command.slice(1), "../main.mjs", part], {
    cwd,
    env: {
      ...Object.fromEntries(inherited),
      ...env,
      NO_COLOR: "1",
      no_proxy: "127.0.0.1",
      TOUR_PORT: String(await freePort([1, 100, 101, 200, 201])),
      TOUR_TIMEOUT_MS: String(PART_TIMEOUT_MS),
    },
    stdio: ["ignore", log.fd, log.fd],
    timeout: PART_TIMEOUT_MS + 30_000,
    killSignal: "SIGKILL",
  });
  const [code, signal] = await once(child, "exit");
  const output = await readFile(logFile, "utf8");
  assert.ok(code === 0, `the part ended with ${code ?? signal}:\n${output}`);
  return output;
}
