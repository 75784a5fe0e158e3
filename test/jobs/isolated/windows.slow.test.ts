/** How a child's subprocesses end on Windows. The platform's name and `taskkill` are imitated. */
import assert from "node:assert/strict";
import { chmodSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { Application } from "../../integrations/frameworks/application.ts";

/** The watchdog thread inherits no preload, so its script gets the same line. */
const PRELOAD = `
  const rename = 'Object.defineProperty(process, "platform", { value: "win32" });';
  eval(rename);
  const threads = require("node:worker_threads");
  threads.Worker = class extends threads.Worker {
    constructor(script, options) { super(rename + script, options); }
  };`;

const MAIN = `
  import { isolated } from "${import.meta.resolve("../../../src/integrations/isolated/index.ts")}";
  const JOBS = "${import.meta.resolve("./jobs.mjs")}";
  const controller = new AbortController();
  const task = { signal: controller.signal, checkpoint() {} };
  const patient = isolated(JOBS, { killAfterMs: 60_000 });
  await patient({ job: "pid" }, task);
  await patient.close();
  console.log(await patient({ job: "pid", helpers: [{}] }, task));
  await patient.close();

  const handler = isolated(JOBS, { killAfterMs: 0 });
  console.log(await handler({ job: "pid" }, task));
  const blocked = handler({ job: "block" }, task);
  controller.abort();
  await blocked.catch(() => {});`;

test("a child runs taskkill on itself if it is killed, or stops while a subprocess runs", async (t) => {
  const app = new Application(t);
  app.write("windows.cjs", PRELOAD);
  app.write("main.mjs", MAIN);
  app.write("System32/taskkill.exe", '#!/bin/sh\necho "$@" >>calls');
  chmodSync(app.path("System32/taskkill.exe"), 0o755);
  const pids = await app.run(["--require", "./windows.cjs", "main.mjs"], { SystemRoot: app.directory });
  assert.equal(readFileSync(app.path("calls"), "utf8"), pids.replace(/\d+/g, "/pid $& /t /f"));
});
