import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

function run(source: string): { status: number | null; stdout: string } {
  const file = new URL("./hold-process.ts", import.meta.url).href;
  const program = `import { stayAlive } from ${JSON.stringify(file)};\n${source}`;
  const options = { input: program, encoding: "utf8", timeout: 20_000 } as const;
  return spawnSync(process.execPath, ["--input-type=module"], options);
}

const soon = "new Promise((resolve) => setTimeout(resolve, 50).unref())";

test("stayAlive keeps an otherwise idle process alive until the promise settles", () => {
  assert.equal(run(`await ${soon}; console.log("done");`).stdout, "");
  assert.equal(run(`await stayAlive(${soon}); console.log("done");`).stdout, "done\n");
});

test("the process can exit once the promise passed to stayAlive resolves or rejects", () => {
  assert.equal(run("await stayAlive(Promise.resolve());").status, 0);
  assert.equal(run("await stayAlive(Promise.reject(new Error())).catch(() => {});").status, 0);
});

test("holdProcess keeps the process alive through short and long calls, and no longer", () => {
  const file = JSON.stringify(new URL("./real-timers.ts", import.meta.url).href);
  const { status, stdout } = run(`
    const setBusy = (await import(${file})).holdProcess();
    const timers = () => process.getActiveResourcesInfo().filter((type) => type === "Timeout").length;
    for (const ms of [1, 1, 250, 1, 250]) {
      setBusy(true);
      await new Promise((resolve) => setTimeout(resolve, ms).unref());
      setBusy(false);
      console.log(timers());
    }`);
  assert.deepEqual([status, stdout], [0, "0\n".repeat(5)]);
});
