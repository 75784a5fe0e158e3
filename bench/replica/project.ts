/** The libraries under test, and the programs that run them in processes of their own. */

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { dirname, join, resolve } from "node:path";
import { entryUrl } from "../../test/upgrades/releases.ts";
import { exitWithUsageError } from "../command-line.ts";
import { installPacked } from "../packed.ts";
import type { Job, Result, Settings } from "./programs/job.ts";

const PROGRAMS = join(import.meta.dirname, "programs");

export class Project {
  readonly settings: Settings;
  /** The `quorate` command. */
  readonly bin: string;
  readonly #scratch: string;

  private constructor(scratch: string, bin: string, settings: Settings) {
    this.#scratch = scratch;
    this.bin = bin;
    this.settings = settings;
  }

  /** @param given a checkout or an installed package; by default, this checkout is packed */
  static async create(
    scratch: string,
    given: string | undefined,
    options: Pick<Settings, "valueBytes" | "batchSize">,
  ): Promise<Project> {
    const directory = resolve(given ?? (await installPacked(scratch)));
    if (!existsSync(join(directory, "package.json"))) exitWithUsageError(`${directory} is no checkout or package`);
    const modules = {
      main: entryUrl(directory, "."),
      replica: entryUrl(directory, "./replica"),
      postgres: entryUrl(directory, "./postgres"),
    };
    // Loading TypeScript would add memory that a user's process does not use.
    for (const name of readdirSync(PROGRAMS)) {
      const code = stripTypeScriptTypes(readFileSync(join(PROGRAMS, name), "utf8"));
      writeFileSync(join(scratch, name.replace(/\.ts$/, ".mjs")), code.replaceAll('.ts"', '.mjs"'));
    }
    const peersFrom = join(given === undefined ? scratch : dirname(import.meta.dirname), "package.json");
    return new Project(scratch, join(directory, "bin", "quorate"), { ...options, modules, peersFrom });
  }

  newDirectory(): string {
    return mkdtempSync(join(this.#scratch, "data-"));
  }

  /** Starts one of `programs/`. It exits when this process disconnects. */
  launch(program: "site" | "pouchdb-hub", argument: object): ChildProcess {
    const args = [JSON.stringify({ ...this.settings, ...argument })];
    return fork(join(this.#scratch, `${program}.mjs`), args, { execArgv: ["--expose-gc"] });
  }

  /** Runs a job in a new process. */
  async run<J extends Job>(job: J): Promise<Result<J["action"]>> {
    const child = this.launch("site", job);
    const exited = once(child, "exit");
    const result = await firstMessage<Result<J["action"]>>(child, `"${job.action}" of ${job.library}`);
    await exited;
    return result;
  }
}

export function firstMessage<T>(child: ChildProcess, description: string): Promise<T> {
  return new Promise((resolve, reject) => {
    child.once("message", (message) => resolve(message as T));
    child.once("close", (code, signal) => reject(new Error(`${description} exited with ${code ?? signal}`)));
  });
}
