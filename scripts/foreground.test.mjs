import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";

const foreground = new URL("./foreground.mjs", import.meta.url).href;

/** Starts a wrapper process that runs `code` in a child process through runInForeground. */
function spawnWrapped(code) {
  const wrapper = `import(${JSON.stringify(foreground)}).then((f) => f.runInForeground(process.execPath, ["-e", ${JSON.stringify(code)}]))`;
  return spawn(process.execPath, ["-e", wrapper], { stdio: ["pipe", "pipe", "inherit"] });
}

test("the wrapper exits with the child's exit code", async () => {
  assert.deepEqual(await once(spawnWrapped("process.exit(7)"), "exit"), [7, null]);
});

test("the child inherits the wrapper's stdin and stdout", async () => {
  const wrapper = spawnWrapped("process.stdin.pipe(process.stdout)");
  wrapper.stdin.end("through");
  const [text] = await once(wrapper.stdout, "data");
  assert.equal(String(text), "through");
  assert.deepEqual(await once(wrapper, "exit"), [0, null]);
});

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
  test(`${signal} is forwarded to the child, which chooses the exit code`, async () => {
    const wrapper = spawnWrapped(
      `process.on("${signal}", () => process.exit(9)); setInterval(() => {}, 1000); process.stdout.write("up")`,
    );
    await once(wrapper.stdout, "data");
    wrapper.kill(signal);
    assert.deepEqual(await once(wrapper, "exit"), [9, null]);
  });
}

test("if a signal kills the child, the same signal kills the wrapper", async () => {
  const wrapper = spawnWrapped(`process.kill(process.pid, "SIGKILL")`);
  assert.deepEqual(await once(wrapper, "exit"), [null, "SIGKILL"]);
});
