import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";

const foreground = new URL("./foreground.mjs", import.meta.url).href;

/** Runs `code` in a Node that stands spawnWrapped runInForeground, itself in a Node of its own. */
function spawnWrapped(code) {
  const wrapper = `import(${JSON.stringify(foreground)}).then((f) => f.runInForeground(process.execPath, ["-e", ${JSON.stringify(code)}]))`;
  return spawn(process.execPath, ["-e", wrapper], { stdio: ["pipe", "pipe", "inherit"] });
}

test("the exit code is the program's", async () => {
  assert.deepEqual(await once(spawnWrapped("process.exit(7)"), "exit"), [7, null]);
});

test("the program has our input and output", async () => {
  const wrapper = spawnWrapped("process.stdin.pipe(process.stdout)");
  wrapper.stdin.end("through");
  const [text] = await once(wrapper.stdout, "data");
  assert.equal(String(text), "through");
  assert.deepEqual(await once(wrapper, "exit"), [0, null]);
});

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
  test(`${signal} reaches the program, which may end in its own way`, async () => {
    const wrapper = spawnWrapped(
      `process.on("${signal}", () => process.exit(9)); setInterval(() => {}, 1000); process.stdout.write("up")`,
    );
    await once(wrapper.stdout, "data");
    wrapper.kill(signal);
    assert.deepEqual(await once(wrapper, "exit"), [9, null]);
  });
}

test("a program killed by a signal takes us with it by the same signal", async () => {
  const wrapper = spawnWrapped(`process.kill(process.pid, "SIGKILL")`);
  assert.deepEqual(await once(wrapper, "exit"), [null, "SIGKILL"]);
});
