/** Interrupts the README's workflow, and runs it again: embedded, and on PostgreSQL as the README advises. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { describe, type TestContext, test } from "node:test";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { blocksIn, codeOn, read } from "./page.ts";
import { createProject } from "./project.ts";

const [, { source, output }] = codeOn("README.md");
const [charged, packed, shipped] = output.text.split(/(?<=\n)/);

/** Sends SIGINT at a fixed point on any machine: when the second step has printed, before its result is stored. */
const CTRL_C = `const { log } = console;
console.log = (line) => {
  log(line);
  if (line.startsWith("Packed")) process.kill(process.pid, "SIGINT");
};`;

async function interruptAndResume(t: TestContext, program: string, env: object = {}): Promise<void> {
  const cwd = createProject();
  t.after(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, "app.mjs"), program);
  writeFileSync(join(cwd, "ctrl-c.mjs"), CTRL_C);
  const run = (...flags: string[]) => {
    const child = spawn(process.execPath, [...flags, "app.mjs"], {
      cwd,
      env: { ...process.env, NODE_TEST_CONTEXT: undefined, ...env },
      signal: t.signal,
    });
    return Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
  };
  assert.deepEqual(await run("--import=./ctrl-c.mjs"), [charged + packed, "", [null, "SIGINT"]]);
  // Only the interrupted step runs again.
  assert.deepEqual(await run(), [packed + shipped, "", [0, null]]);
}

describe("the README's workflow continues after Ctrl-C", { concurrency: true }, () => {
  test("embedded", (t) => interruptAndResume(t, source.text));

  test("on PostgreSQL", { skip: missing(POSTGRES) }, async (t) => {
    const diff = blocksIn(read("README.md")).find(({ language }) => language === "diff");
    let program = source.text;
    for (const [, before, after] of diff.text.matchAll(/^-(.*)\n\+(.*)/gm)) {
      assert.ok(program.includes(before), before);
      program = program.replace(before, after);
    }
    assert.match(program, /quorate\/postgres/);
    const server = await PostgresServer.start();
    t.after(() => server.stop());
    await interruptAndResume(t, program, { DATABASE_URL: server.connectionString });
  });
});
