import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

function run(program: string, ...flags: string[]) {
  const source = `
    import { ignoreIfUnhandled } from ${JSON.stringify(import.meta.resolve("./expected-rejections.ts"))};
    const ended = new Error("ended");
    ignoreIfUnhandled(ended);
    ${program};
    setTimeout(() => console.log("alive"));`;
  const args = [...flags, "--input-type=module", "-e", source];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  return { status, stdout, stderr };
}

for (const mode of ["throw", "strict"]) {
  test(`${mode} mode: an expected rejection is silent, also if it is wrapped or handled later`, () => {
    const program = `
      const late = Promise.reject(ended);
      setTimeout(() => late.catch(() => {}));
      Promise.reject(new AggregateError([new Error("outer", { cause: ended })]));
      Promise.reject(new SuppressedError(new Error("disposal"), ended))`;
    assert.deepEqual(run(program, `--unhandled-rejections=${mode}`), { status: 0, stdout: "alive\n", stderr: "" });
  });
}

test("another rejection ends the process", () => {
  const { status, stdout, stderr } = run('Promise.reject(ended); Promise.reject(new Error("other"))');
  assert.deepEqual([status, stdout], [1, ""]);
  assert.match(stderr, /Error: other/);
});

test("listeners see only the other rejections, whatever their reason is", () => {
  const { stdout } = run(`
    process.on("unhandledRejection", (reason) => console.log(reason?.message));
    const cycle = new Error("cycle");
    cycle.cause = cycle;
    const endless = () => ({ message: "endless", get cause() { return endless(); } });
    const throwing = { message: "throwing", get cause() { throw ended; } };
    for (const reason of [ended, null, cycle, endless(), throwing]) Promise.reject(reason)`);
  assert.equal(stdout, "undefined\ncycle\nendless\nthrowing\nalive\n");
});
