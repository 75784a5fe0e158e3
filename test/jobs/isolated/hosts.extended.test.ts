/** Isolated handlers in other programs: a script, `quorate worker` and a Nest application. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { connect } from "../../../src/index.ts";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { ProcessTask } from "../../../src/integrations/nestjs/index.ts";
import { decorate, startApplication } from "../../integrations/nestjs/fixture.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { ended, HELPERS, JOBS, newPath, q, recordedPids, writeModule } from "./fixture.ts";

const IMPORT = `import { isolated } from "${import.meta.resolve("../../../src/integrations/isolated/index.ts")}";`;

function node(t, args, env = {}) {
  const child = spawn(process.execPath, args, { env: { ...process.env, ...env }, detached: true });
  t.after(() => child.kill("SIGKILL"));
  return child;
}

/** A program that prints the result of one job, and closes nothing. */
function script(input) {
  return writeModule(`${IMPORT}
    const task = { signal: new AbortController().signal, checkpoint() {} };
    console.log(JSON.stringify(await isolated("${JOBS.href}")(${JSON.stringify(input)}, task)));`);
}

test("a blocked child and its children end when the worker is killed", async (t) => {
  const file = newPath();
  const parent = node(t, [script({ job: "block", file, helpers: HELPERS })]);
  const pids = await recordedPids(file);
  parent.kill("SIGKILL");
  await ended(pids);
});

test("a child inherits loaders but not --inspect, and does not keep its worker alive", async (t) => {
  const [file, inspect] = [newPath(), "--inspect=127.0.0.1:0"];
  const flags = ["--import", writeModule("await null;"), "--conditions=custom"];
  const parent = node(t, [inspect, ...flags, script({ job: "flags", file, helpers: HELPERS })], {
    NODE_OPTIONS: inspect,
  });
  assert.deepEqual(JSON.parse(await text(parent.stdout)), [flags, null, "undefined", "undefined"]);
  await ended([parent.pid, ...(await recordedPids(file))]);
});

test("quorate worker drains an isolated handler when its process group gets SIGTERM", async (t) => {
  const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate" });
  t.after(() => cluster.stop());
  const { endpoint } = cluster.member(0);
  await using client = await connect(endpoint);
  const handlers = writeModule(`${IMPORT} export default { job: isolated("${JOBS.href}") };`);
  const cli = fileURLToPath(import.meta.resolve("../../../bin/quorate"));
  const worker = node(t, [cli, "worker", handlers, "--endpoints", endpoint]);
  const [file, exited] = [newPath(), once(worker, "exit")];
  const handle = await client.tasks.type("job").submit({ job: "gated", file }, { attempts: 1 });
  const pids = await recordedPids(file);
  process.kill(-Number(worker.pid), "SIGTERM");
  writeFileSync(`${file}.open`, "");
  assert.deepEqual([await handle.result(), await exited], ["passed", [0, null]]);
  await ended(pids);
});

test("a Nest method delegates to an isolated handler", async () => {
  await using inChild = isolated(JOBS);
  class Handlers {
    run(input, task) {
      return inChild(input, task);
    }
  }
  await using _app = await startApplication(
    { providers: [decorate(Handlers, { run: ProcessTask("nest") })] },
    { client: q },
  );
  assert.equal(await (await q.tasks.type("nest").submit({ job: "echo", value: 7 })).result(), 7);
});
