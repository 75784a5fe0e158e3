/** Release 0.9 has no `defaults` of its own. Every entry point says so, and names the recommended value. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect as connectPostgres } from "../../src/client/backends/postgres/index.ts";
import { createDashboard } from "../../src/dashboard/handler.ts";
import { connect, Quorate, start } from "../../src/index.ts";
import { QuorateModule } from "../../src/nestjs/index.ts";
import { checkWorkflow, exportHistory, replayWorkflow, testCluster } from "../../src/simulator/testkit/index.ts";
import { quorate } from "../e2e/command.ts";

const cwd = mkdtempSync(join(tmpdir(), "quorate-defaults-"));
after(() => rmSync(cwd, { recursive: true, force: true }));
const ADVICE = 'release 0.9 has no new defaults, and "0.8" is still recommended: give "0.8"';

test('the library refuses "0.9", and recommends "0.8"', async () => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const q = await cluster.connect({ defaults: "0.8" });
  const define = (client) => client.tasks.define("t", () => 1);
  const history = await cluster.play(define(q).submit(1).then(exportHistory));
  for (const defaults of ["0.9", "0.9.0", 0.9]) {
    for (const call of [
      () => start({ dataDir: cwd, defaults }),
      () => connect(`unix://${cwd}/none`, { defaults }),
      () => connectPostgres(`postgres:///none?host=${cwd}`, { defaults }),
      () => new Quorate(q.store, { defaults }),
      () => q.tasks.type("t", { defaults }),
      () => q.tasks.define("t", () => 1, { defaults }),
      () => QuorateModule.forRoot({ start: {}, defaults }),
      () => createDashboard({ endpoints: [`unix://${cwd}/none`], connection: { defaults } }),
      () => testCluster({ defaults }),
      () => cluster.connect({ defaults }),
      () => checkWorkflow(define, { input: 1, defaults }),
      () => replayWorkflow(define, history, { defaults }),
    ]) {
      const message = new RegExp(RegExp.escape(`defaults is ${JSON.stringify(defaults)}: ${ADVICE}`));
      await assert.rejects(async () => await call(), { code: "INVALID_ARGUMENT", message }, String(call));
    }
  }
  assert.throws(() => q.tasks.type("t", { defaults: "0.10" }), /"0.10": give "0.5" or "0.6" or "0.7" or "0.8"$/);
});

test("so do the flag and the environment variable", async () => {
  const file = join(cwd, "handlers.mjs");
  writeFileSync(file, "export default { t: () => 1 };");
  for (const [args, env, source] of [
    [["task", "replay", file, "--defaults=0.9"], {}, "--defaults"],
    [["worker", file], { QUORATE_DEFAULTS: "0.9" }, "QUORATE_DEFAULTS"],
  ] as const) {
    const { code, stderr } = await quorate([...args, `--endpoints=unix://${cwd}/none`], { cwd, env });
    assert.equal(code, 2, stderr);
    assert.ok(stderr.includes(`${source} is "0.9": ${ADVICE}`), stderr);
  }
});
