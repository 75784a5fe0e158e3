import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { suite, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

const RUNNER = `
  import { writeFileSync } from "node:fs";
  import { jobsOf } from "${import.meta.resolve("./jobs.mjs")}";
  import { ResultLog } from "${import.meta.resolve("./results.mjs")}";
  import { TestRun } from "${import.meta.resolve("./test-run.mjs")}";
  const deadline = new AbortController();
  process.on("SIGUSR2", () => deadline.abort());
  const stage = { name: "example", files: [process.cwd() + "/job.test.mjs"], timeout: 300_000, env: {} };
  const run = new TestRun(process.cwd(), new ResultLog("log", { resume: false }));
  for (const signal of [run.signal, deadline.signal]) signal.onabort = () => writeFileSync("stopping", "");
  await run.run(jobsOf([stage], process.cwd()), { deadline: deadline.signal });
  await run.finish();`;

const jobWith = (ending) => `
  import { execSync, spawn } from "node:child_process";
  import { renameSync, writeFileSync } from "node:fs";
  const options = { detached: true, stdio: "ignore", env: { PATH: process.env.PATH } };
  const server = spawn("sh", ["-c", "trap '' TERM; exec sleep 300"], options).pid;
  const orphan = Number(execSync("sleep 300 >/dev/null 2>&1 & echo $!"));
  const installer = spawn("bash", ["-c", "exec -a install-debian.sh sleep 300"], options).pid;
  process.once("SIGTERM", () => process.exit(1));
  writeFileSync("pids.new", JSON.stringify({ file: process.pid, server, orphan, installer }));
  renameSync("pids.new", "pids");
  ${ending}`;
const BLOCKS = "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300_000);";

function isRunning(pid) {
  try {
    return !readFileSync(`/proc/${pid}/stat`, "utf8").includes(") Z ");
  } catch {
    return false;
  }
}

const skip = process.platform !== "linux" && "needs Linux";

suite("a stopped run ends its processes, but no installer and no other process", { concurrency: true, skip }, () => {
  for (const [title, signal, code, ending] of [
    ["SIGTERM, with a blocked file", "SIGTERM", 143, BLOCKS],
    ["SIGINT", "SIGINT", 130, ""],
    ["SIGHUP", "SIGHUP", 129, ""],
    ["the time limit", "SIGUSR2", 0, ""],
  ]) {
    test(title, async (t) => {
      const cwd = mkdtempSync(join(tmpdir(), "quorate-processes-"));
      writeFileSync(join(cwd, "main.mjs"), RUNNER);
      writeFileSync(join(cwd, "job.test.mjs"), jobWith(ending));
      const runner = spawn(process.execPath, ["main.mjs"], { cwd, stdio: ["ignore", "ignore", "inherit"] });
      const exited = once(runner, "exit");
      const pids = { runner: runner.pid, other: spawn("sleep", ["300"]).pid };
      const running = () => Object.keys(pids).filter((name) => isRunning(pids[name]));
      t.after(() => {
        for (const name of running()) process.kill(pids[name], "SIGKILL");
        rmSync(cwd, { recursive: true });
      });
      // `timeout` sends its signal twice, and so does an impatient user.
      for (const file of ["pids", "stopping"]) {
        while (!existsSync(join(cwd, file)) && isRunning(runner.pid)) await sleep(50, null, { signal: t.signal });
        runner.kill(signal);
      }
      Object.assign(pids, JSON.parse(readFileSync(join(cwd, "pids"), "utf8")));
      const [status] = await exited;
      assert.deepEqual(running(), ["other", "installer"]);
      assert.equal(status, code);
    });
  }
});
