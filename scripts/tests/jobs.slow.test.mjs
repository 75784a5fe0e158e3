import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { runJob } from "./jobs.mjs";

const TIMEOUT_MS = 15_000;

/** Runs a test file, and returns whether it passed and the messages of its failures. */
async function outcomeOf(t, source) {
  // With this variable, `run()` of node:test would assume a nested call and run nothing.
  delete process.env.NODE_TEST_CONTEXT;
  const cwd = mkdtempSync(join(tmpdir(), "quorate-runner-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const file = join(cwd, "example.test.mjs");
  writeFileSync(file, `import { test } from "node:test";\n${source}`);
  const stage = { name: "example", files: [file], cpuBound: false, timeout: TIMEOUT_MS, env: {} };
  const events = await runJob({ stage, file }, { cwd, signal: t.signal });
  return {
    passed: events.findLast(({ type }) => type === "test:summary").data.success,
    failures: events.filter(({ type }) => type === "test:fail").map(({ data }) => data.details.error.message),
  };
}

describe("the test runner", { concurrency: true }, () => {
  for (const [result, ending] of [
    ["passed", ""],
    ["timed out", "await new Promise(() => {});"],
  ]) {
    test(`stops and fails a file that stays alive after its test has ${result}`, async (t) => {
      const body = `setInterval(() => console.log("retrying"), 50); ${ending}`;
      const { passed, failures } = await outcomeOf(t, `test("leaks", { timeout: 100 }, async () => { ${body} });`);
      assert.equal(passed, false);
      assert.match(failures.join("\n"), /no test has run for 15 s, and the process has not exited/);
    });
  }

  test("fails a test that causes a deprecation warning", async (t) => {
    const body = `process.emitWarning("use the new call", "DeprecationWarning"); await new Promise(setImmediate);`;
    const { passed, failures } = await outcomeOf(t, `test("is outdated", async () => { ${body} });`);
    assert.equal(passed, false);
    assert.match(failures.join("\n"), /use the new call/);
  });

  test("waits for a test that has a longer timeout of its own", async (t) => {
    const wait = `new Promise((resolve) => setTimeout(resolve, ${TIMEOUT_MS + 1_000}))`;
    const source = `test("waits", { timeout: 60_000 }, () => ${wait});`;
    assert.deepEqual(await outcomeOf(t, source), { passed: true, failures: [] });
  });
});
