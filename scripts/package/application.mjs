// A temporary project that depends on the package. It starts as a copy of app/.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freeUrl } from "../../test/support/ports.ts";
import { root } from "./project.mjs";

/** The timeout for child processes. It is long because it only guards against a hang. */
export const TIMEOUT_MS = 600_000;

/** The environment, without the project-specific variables set by the `npm run` that started this process. */
const inherited = Object.entries(process.env).filter(
  ([name]) => !/^npm_(config_(local_prefix|allow_scripts)|package)/.test(name),
);
const env = { ...Object.fromEntries(inherited), CLIENT_URL: await freeUrl() };

export class Application {
  constructor(directory) {
    this.directory = directory;
    this.cli = this.path("node_modules/quorate/bin/quorate");
    cpSync(join(import.meta.dirname, "app"), directory, { recursive: true });
    cpSync(join(root, ".npmrc"), this.path(".npmrc"));
    this.write("package.json", '{ "name": "application", "private": true }');
  }

  path(file) {
    return join(this.directory, file);
  }

  write(file, text) {
    writeFileSync(this.path(file), text);
  }

  /** Runs `npm install` on the given Node. */
  install(args) {
    this.run("npm", ["install", "--prefer-offline", ...args]);
  }

  spawn(command, args, options) {
    return spawnSync(command, args, { cwd: this.directory, env, encoding: "utf8", timeout: TIMEOUT_MS, ...options });
  }

  /** Runs a command and returns its trimmed stdout. Throws unless it exits with code 0 within the timeout. */
  run(command, args, options) {
    const { status, error, stdout, stderr } = this.spawn(command, args, options);
    assert.equal(status, 0, `${command} ${args.join(" ")} failed: ${error ?? ""}\n${stdout}${stderr}`);
    return stdout.trim();
  }
}
