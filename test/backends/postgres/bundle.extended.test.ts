/** The manual's esbuild commands, on a program that imports `pg`. The bundle runs without node_modules. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { inlineSql } from "../../../scripts/package/file-locations.mjs";
import { blocksIn, read, root } from "../../manual/page.ts";
import { createProject } from "../../manual/project.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const PAGE = read("docs/reference/package.md");
const COMMANDS = blocksIn(PAGE).filter(({ text }) => text.startsWith("esbuild "));

// Its own import of createRequire must not collide with the banner's.
const PROGRAM = `
import { createRequire } from "node:module";
import pg from "pg";
import { connect } from "quorate/postgres";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const q = await connect(pool, { connectTimeoutMs: 60_000, timeoutMs: 60_000 });
const double = q.tasks.define("double", (n) => n * 2);
double.start();
console.log(String(await (await double.submit(21)).result()), typeof createRequire);
await q.close();
await pool.end();`;

/** Gives the project a copy of the sources in which the SQL is embedded, as it is in the package. */
function embedSql(project: string): void {
  const module = "src/backends/postgres/sql/files.ts";
  rmSync(join(project, "src"));
  cpSync(join(root, "src"), join(project, "src"), { recursive: true });
  writeFileSync(join(project, module), inlineSql().load(join(root, module)));
}

test("an ESM bundle that includes pg runs only with the banner", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  const env = {
    ...process.env,
    NODE_TEST_CONTEXT: undefined,
    PATH: [join(root, "node_modules/.bin"), process.env.PATH].join(delimiter),
    DATABASE_URL: server.connectionString,
  };
  const bundleAndRun = async ({ text }) => {
    const cwd = createProject();
    t.after(() => rmSync(cwd, { recursive: true }));
    const run = (file, args) => promisify(execFile)(file, args, { cwd, env, timeout: 120_000, killSignal: "SIGKILL" });
    embedSql(cwd);
    writeFileSync(join(cwd, "app.js"), PROGRAM);
    await run("sh", ["-c", text]);
    rmSync(join(cwd, "node_modules"));
    return (await run(process.execPath, ["out/app.mjs"])).stdout;
  };

  const error = /Dynamic require of "events" is not supported/;
  assert.match(PAGE, error);
  await assert.rejects(bundleAndRun(COMMANDS.find(({ text }) => !text.includes("--banner"))), { stderr: error });
  assert.equal(await bundleAndRun(COMMANDS.find(({ text }) => text.includes("--banner"))), "42 function\n");
});
