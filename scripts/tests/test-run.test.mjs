import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

test("a file that is deleted during a run fails with its reason, and the other files still pass", (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-run-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, "kept.test.mjs"), 'import { test } from "node:test"; test("passes", () => {});');
  const program = `
    import { jobsOf } from "${import.meta.resolve("./jobs.mjs")}";
    import { ResultLog } from "${import.meta.resolve("./results.mjs")}";
    import { TestRun } from "${import.meta.resolve("./test-run.mjs")}";
    const files = ["kept", "deleted"].map((name) => process.cwd() + "/" + name + ".test.mjs");
    const run = new TestRun(process.cwd(), new ResultLog("log", { resume: false }));
    await run.run(jobsOf([{ name: "example", files, cpuBound: false, timeout: 60_000, env: {} }], process.cwd()));
    await run.finish();`;
  writeFileSync(join(cwd, "main.mjs"), program);
  const { status, stdout } = spawnSync(process.execPath, ["main.mjs"], { cwd, encoding: "utf8" });
  assert.equal(status, 1);
  assert.match(stdout, /\nFAILED:\n {2}example: deleted\.test\.mjs\n {4}cannot run it: ENOENT.*\n$/);
});

test("a deadline stops a running file, which neither passes nor fails", (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-run-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const endless = `
    import { test } from "node:test";
    test("never ends", () => new Promise(() => {
      setInterval(() => {}, 1_000);
      process.kill(process.ppid, "SIGUSR2");
    }));`;
  writeFileSync(join(cwd, "endless.test.mjs"), endless);
  const program = `
    import { jobsOf } from "${import.meta.resolve("./jobs.mjs")}";
    import { ResultLog } from "${import.meta.resolve("./results.mjs")}";
    import { TestRun } from "${import.meta.resolve("./test-run.mjs")}";
    const deadline = new AbortController();
    process.once("SIGUSR2", () => deadline.abort());
    const stage = { name: "example", files: [process.cwd() + "/endless.test.mjs"], timeout: 60_000, env: {} };
    const log = new ResultLog("log", { resume: false });
    const run = new TestRun(process.cwd(), log);
    const stopped = await run.run(jobsOf([stage], process.cwd()), { deadline: deadline.signal });
    await run.finish();
    console.log("stopped", stopped[0].path, "with", log.results.size, "results");`;
  writeFileSync(join(cwd, "main.mjs"), program);
  const { status, stdout } = spawnSync(process.execPath, ["main.mjs"], { cwd, encoding: "utf8" });
  assert.match(stdout, /stopped endless\.test\.mjs with 0 results/);
  assert.equal(status, 0);
});

test("a failure's whole error is printed before the run ends", (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-run-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const failing = 'import { test } from "node:test"; test("fails", () => { throw new Error("first\\nsecond"); });';
  writeFileSync(join(cwd, "failing.test.mjs"), failing);
  const program = `
    import { jobsOf } from "${import.meta.resolve("./jobs.mjs")}";
    import { ResultLog } from "${import.meta.resolve("./results.mjs")}";
    import { TestRun } from "${import.meta.resolve("./test-run.mjs")}";
    const stage = { name: "example", files: [process.cwd() + "/failing.test.mjs"], timeout: 60_000, env: {} };
    await new TestRun(process.cwd(), new ResultLog("log", { resume: false })).run(jobsOf([stage], process.cwd()));`;
  writeFileSync(join(cwd, "main.mjs"), program);
  const { stdout } = spawnSync(process.execPath, ["main.mjs"], { cwd, encoding: "utf8" });
  assert.match(stdout, /Error: first\nsecond\n +at .*failing\.test\.mjs/);
});
