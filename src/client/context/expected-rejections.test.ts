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
      Promise.reject(new SuppressedError(ended, ended))`;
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

test("a compound error with a part of the application's own is not hidden", () => {
  const { stdout } = run(`
    process.on("unhandledRejection", (reason) => console.log(reason.message));
    const own = new Error("own");
    Promise.reject(new SuppressedError(own, ended, "disposal"));
    Promise.reject(new AggregateError([ended, "text"], "several"));
    Promise.reject(new Error("nested", { cause: new AggregateError([ended, own]) }))`);
  assert.equal(stdout, "disposal\nseveral\nnested\nalive\n");
});

test("an error that wraps an expected one is reported", () => {
  const { stdout } = run(`
    ignoreIfUnhandled(ended, (wrapper) => console.log(wrapper.message));
    Promise.reject(ended);
    Promise.reject(new Error("rollback failed", { cause: ended }))`);
  assert.equal(stdout, "rollback failed\nalive\n");
});

test("a library can wrap process.emit and restore any earlier value", () => {
  const { stdout } = run(`
    const saved = process.emit;
    process.emit = function (event, ...args) { console.log(event); return saved.call(this, event, ...args); };
    process.emit("custom");
    process.emit = saved;
    console.log(process.emit === saved);
    process.emit = Object.getPrototypeOf(process).emit;
    Promise.reject(ended)`);
  assert.equal(stdout, "custom\ntrue\nalive\n");
});
