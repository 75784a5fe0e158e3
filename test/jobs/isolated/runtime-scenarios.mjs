// A worker without a store, for any runtime. It runs the scenario that its first argument names, and must exit by itself.
import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { isolated } from "../../../src/integrations/isolated/index.ts";

const JOBS = new URL("./jobs.mjs", import.meta.url);
const task = { signal: new AbortController().signal, checkpoint() {} };
const withHelpers = (job) => ({ job, file: "pids", helpers: [{}, { detached: true }] });

function moduleOf(source) {
  writeFileSync("handler.mts", source);
  return resolve("handler.mts");
}

const scenarios = {
  async values() {
    const handler = isolated(JOBS);
    const values = [{ a: [1n, new Date(1), new Map([[1, new Set([2])]])] }, Uint8Array.of(1), { b: Buffer.from("b") }];
    for (const value of values) assert.deepEqual(await handler({ job: "echo", value }, task), value);
    const large = "x".repeat(2 ** 23);
    assert.ok((await handler({ job: "echo", value: large }, task)) === large);
    await assert.rejects(handler(withHelpers("error"), task), { name: "HttpError", code: 429, message: "outer" });
  },
  async crashes() {
    const handler = isolated(JOBS);
    const causes = {
      exit: /exited with code 3/,
      kill: /killed with SIGKILL/,
      uncaught: /uncaught error: Error: stray/,
    };
    for (const [job, message] of Object.entries(causes)) {
      await assert.rejects(handler({ job, file: "pids", helpers: [{}] }, task), { code: "PROCESS_DIED", message });
    }
    const first = await handler({ job: "pid" }, task);
    process.kill(first, "SIGTERM");
    assert.equal(await handler({ job: "pid" }, task), first);
    process.kill(first, "SIGKILL");
    assert.notEqual(await handler({ job: "pid" }, task), first);
    await handler.close();
  },
  async survivor() {
    // Nothing ends this subprocess, which must not keep the child's pipes open.
    const handler = isolated(
      moduleOf(`import { spawn } from "node:child_process";
        export default (_, task) => {
          task.heartbeat();
          spawn("sh", ["-c", "while [ -e handler.mts ]; do sleep 1; done"], { detached: true, stdio: "ignore" });
          process.kill(process.pid, "SIGKILL");
        };`),
    );
    await assert.rejects(handler(null, { ...task, heartbeat() {} }), /killed with SIGKILL/);
  },
  async abort() {
    const controller = new AbortController();
    const result = isolated(JOBS, { killAfterMs: 0 })(withHelpers("loop"), { ...task, signal: controller.signal });
    while (!existsSync("pids")) await sleep(10);
    await sleep(10);
    controller.abort(new Error("too slow"));
    await assert.rejects(result, /too slow/);
  },
  async lateError() {
    const handler = isolated(
      moduleOf(`let finish: (result: string) => void;
        export default (isFirst: boolean) => {
          if (!isFirst) return new Promise((resolve) => (finish = resolve));
          const timer = setInterval(() => {
            if (finish === undefined) return;
            clearInterval(timer);
            setTimeout(finish, 10, "finished");
            Promise.reject(new Error("late"));
          }, 5);
        };`),
    );
    await handler(true, task);
    await assert.rejects(handler(false, task), /uncaught error: Error: late/);
  },
  async ownError() {
    const handler = isolated(JOBS);
    await handler({ job: "pid" }, task);
    await assert.rejects(handler({ job: "uncaught" }, task), /mjs had an uncaught error: Error: stray/);
  },
  rss: () => assert.rejects(isolated(JOBS, { maxRssMb: 400 })(withHelpers("buffers"), task), /maxRssMb is 400/),
  heap: () =>
    assert.rejects(isolated(JOBS, { maxHeapMb: 64, maxRssMb: 600 })({ job: "heap" }, task), /maxHeapMb is 64/),
  broken: () => assert.rejects(isolated(moduleOf('import "./absent.mjs";')).ready(), /of (Bun|Deno) \d.*absent\.mjs/s),
  blocked: () => isolated(JOBS)(withHelpers("block"), task),
};

await scenarios[process.argv[2]]();
console.log("passed");
