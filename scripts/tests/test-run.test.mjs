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
