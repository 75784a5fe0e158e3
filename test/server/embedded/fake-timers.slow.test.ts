import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { httpParticipant } from "../../../src/core.ts";

const source = (path) => JSON.stringify(import.meta.resolve(`../../../src/${path}`));

for (const moment of ["before the import", "after start()"]) {
  test(`calls and timeouts work with fake timers that are installed ${moment}`, async (t) => {
    const dataDir = mkdtempSync(join(tmpdir(), "quorate-fake-timers-"));
    t.after(() => rmSync(dataDir, { recursive: true, force: true }));
    // Vitest and Jest also stop `performance.now`.
    const fakes = "mock.timers.enable({ now: Date.now() }); performance.now = () => 0;";
    const fakeIf = (when) => (when === moment ? fakes : "");
    const program = `
      import { mock } from "node:test";
      ${fakeIf("before the import")}
      const { start } = await import(${source("index.ts")});
      const q = await start({ dataDir: ${JSON.stringify(dataDir)} });
      ${fakeIf("after start()")}
      const type = q.tasks.define("add", (n) => n + 1);
      type.start();
      console.log(await (await type.submit(1)).result());
      await q.lock("busy").acquire();
      console.log(await q.lock("busy").acquire({ timeoutMs: 50 }).catch(({ code }) => code));
      await q.close();
      const cluster = await (await import(${source("testkit/index.ts")})).testCluster({ members: 1 });
      await (await cluster.connect()).kv.put("a", "1");
      await cluster.advance(60_000);
      await cluster.close();
      console.log("done");`;
    const run = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { timeout: 100_000 });
    const { stdout, stderr } = await run;
    assert.equal(stdout, "2\nTIMEOUT\ndone\n");
    assert.equal(stderr.match(/QUORATE_FAKE_TIMERS.*fake timers have replaced Date/g)?.length, 1);
  });
}

test("an HTTP participant retries until its timeout under fake timers", { timeout: 20_000 }, async (t) => {
  let requests = 0;
  const fetch = async () => {
    requests++;
    return new Response("", { status: 503 });
  };
  const service = httpParticipant("bank", "http://127.0.0.1/bank", { secret: "s".repeat(32), fetch });
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => 0);
  await assert.rejects(service.inDoubt({ timeoutMs: 500 }), { code: "UNAVAILABLE" });
  assert.ok(requests > 1, `${requests} requests`);
});
