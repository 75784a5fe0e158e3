/** Runs a command of examples/methods/README.md. */
import assert from "node:assert/strict";
import { globSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, delimiter, join } from "node:path";
import { REDIS } from "../backends/redis/server.ts";
import { missing, NGINX, type Outcome, run } from "../support/programs.ts";
import { root } from "./page.ts";

export const DEMOS: readonly string[] = globSync("examples/methods/*.ts", { cwd: root }).map((file) =>
  basename(file, ".ts"),
);

/** Installs the server that a demonstration needs, if any. Returns the reason to skip its tests, or false. */
export function missingFor(demo: string): string | false {
  return (demo === "nginx" && missing(NGINX)) || (demo === "redis" && missing(REDIS));
}

/** Also checks that the demonstration removes its files, whatever its exit code. */
export async function runDemo(demo: string, variables: Record<string, string> = {}): Promise<Outcome> {
  const TMPDIR = mkdtempSync(join(tmpdir(), "methods-"));
  const PATH = `${join(REDIS.directory, "bin")}${delimiter}${process.env["PATH"]}`;
  // A demonstration must ignore the settings for the user's own cluster.
  const env = { TMPDIR, PATH, FORCE_COLOR: "0", QUORATE_ENDPOINTS: "not a URL", ...variables };
  try {
    const args = [join(root, "scripts/setup.mjs"), "scripts/example.mjs", `methods/${demo}`];
    const outcome = await run(process.execPath, args, { env, timeoutMs: 600_000 });
    assert.deepEqual(readdirSync(TMPDIR), [], `the demonstration left files behind\n${outcome.stderr}`);
    return outcome;
  } finally {
    rmSync(TMPDIR, { recursive: true, force: true });
  }
}
