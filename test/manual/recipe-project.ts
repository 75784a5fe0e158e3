/** Runs a recipe that needs other packages. Each of its blocks starts with its file's name. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import type { Installable } from "../support/install.ts";
import { onWrite } from "../workflows/store-faults.ts";
import { type Code, codeOn, root } from "./page.ts";
import { createProject } from "./project.ts";

export class RecipeProject {
  readonly files = new Map<string, Code>();
  readonly #directory: string;

  /** The project lasts until the file's tests end. */
  constructor(page: string, packages: Installable) {
    this.#directory = createProject(join(packages.directory, "node_modules"));
    after(() => rmSync(this.#directory, { recursive: true }));
    for (const code of codeOn(page)) {
      const file = /^\/\/ (\S+)\n/.exec(code.source.text)?.[1];
      assert.ok(file !== undefined, `${page}:${code.line} does not start with a file name`);
      this.files.set(file, code);
      this.write(file, code.source.text);
    }
  }

  /** Returns the file's path. */
  write(file: string, text: string): string {
    const path = join(this.#directory, file);
    writeFileSync(path, text);
    return path;
  }

  import(file: string) {
    return import(pathToFileURL(join(this.#directory, file)).href);
  }

  /** Uses the repository's strict options, and allows no way around them. */
  async assertCompiles(): Promise<void> {
    for (const { source } of this.files.values())
      assert.doesNotMatch(source.text.replace(/^import .*|\/\/ [^@].*/gm, ""), /\b(as|any)\b|@ts-|[\w)\]]![.,;)]/);
    const compilerOptions = {
      declaration: false,
      isolatedDeclarations: false,
      typeRoots: [join(root, "node_modules/@types")],
    };
    const include = [...this.files.keys(), join(root, "src/client/**/*.d.ts")];
    this.write("tsconfig.json", JSON.stringify({ extends: join(root, "tsconfig.json"), compilerOptions, include }));
    await this.#execute(join(root, "node_modules/.bin/tsc"), ["-p", "."]);
  }

  /** Runs a file, and compares its output with the page's. */
  async assertPrints(file: string, env: object): Promise<void> {
    assert.equal(await this.#execute(process.execPath, [file], env), this.files.get(file).output.text);
  }

  async #execute(program: string, args: readonly string[], variables: object = {}): Promise<string> {
    const env = { ...process.env, FORCE_COLOR: "0", NODE_TEST_CONTEXT: undefined, ...variables };
    const running = promisify(execFile)(program, args, { cwd: this.#directory, env, timeout: 240_000 });
    return (await running.catch((error) => assert.fail(error.stdout + error.message))).stdout;
  }
}

/**
 * Runs `scenario` once for each write of its worker. The scenario calls `inject` with that worker's store and a fault,
 * which precedes the write. The write waits for the fault's promise.
 */
export async function atEachWrite(
  scenario: (inject: (store: object, fault: () => Promise<unknown>) => void) => Promise<void>,
): Promise<void> {
  for (let at = 0; ; at++) {
    let writes = 0;
    await scenario((store, fault) => onWrite(store, () => (writes++ === at ? fault() : undefined)));
    assert.ok(writes > 0, "the worker wrote nothing");
    if (writes <= at) return;
  }
}
