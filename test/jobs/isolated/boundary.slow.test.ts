/** What crosses between a worker and its child. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { NonRetryableError } from "../../../src/index.ts";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { JOBS, newPath, q, serve, until, warningsOf, writeModule } from "./fixture.ts";

const jobs = isolated(JOBS);
const stored = async (key) => (await q.kv.get(key))?.value;
const logOf = async (handle) => (await handle.logs()).lines.map(({ step, message }) => [step, message]);

test("a checkpoint survives its child, and logs, effects and guarded writes are stored", async (t) => {
  const handle = await serve(t, jobs, { attempts: 2 }).type.submit({ job: "context" });
  assert.deepEqual(await handle.result(), [handle.id, 2, "bigint", { page: 2 }, []]);
  assert.deepEqual(await logOf(handle), [[undefined, 'page {"page":2} 1']]);
  assert.deepEqual([await stored("effect"), await stored("guarded")], ["committed", "written"]);
});

test("progress arrives from a handler that awaits none of its reports", async (t) => {
  const file = newPath();
  const handle = await serve(t, jobs).type.submit({ job: "reports", file });
  for await (const done of handle.progress()) if (done === 150) break;
  writeFileSync(`${file}.open`, "");
  assert.equal(await handle.result(), "passed");
});

test("the context of an ended call cannot reach the next task", async (t) => {
  const { run, type } = serve(t, jobs);
  await run({ job: "keep" });
  const next = await type.submit({ job: "late" });
  assert.equal(await next.result(), "FENCED");
  assert.deepEqual(await logOf(next), []);
});

test("values keep their types, and results honour toJSON", async (t) => {
  const value = { at: new Date(1), map: new Map([[1n, new Set([2])]]), bytes: new Uint8Array(1 << 19).fill(7) };
  assert.deepEqual(await serve(t, jobs, { codec: structured() }).run({ job: "echo", value }), value);
  assert.deepEqual(await serve(t, jobs).run({ job: "toJson" }), { url: "a:b", user: "Ada" });
});

test("an error keeps its name, code, data, stack and causes", async (t) => {
  const { run, failures } = serve(t, jobs);
  await assert.rejects(run({ job: "error" }), /outer/);
  const error = await until("the event", () => failures[0].error);
  assert.ok(error instanceof RangeError);
  assert.deepEqual([error.name, error.code, error.body, error.request], ["HttpError", 429, { a: [1] }, "URL {}"]);
  assert.equal(error.cause.errors[0].message, "inner");
  assert.match(error.stack, /jobs\.mjs/);
});

test("NonRetryableError and snoozes keep their effects", async (t) => {
  const { run, failures } = serve(t, jobs, { attempts: 3 });
  await assert.rejects(run({ job: "final" }), /never again/);
  for (const value of ["thrown", "returned"]) assert.equal(await run({ job: "snooze", value }), 1);
  assert.equal(failures.length, 1);
  assert.ok(failures[0].error instanceof NonRetryableError);
});

test("what cannot cross is refused", async (t) => {
  const { run } = serve(t, jobs);
  assert.deepEqual(await run({ job: "function" }), { items: [null] });
  await assert.rejects(run({ job: "step" }), /task\.step\(\) is not available in a child process: keep the workflow/);
  await assert.rejects(run({ job: "effects" }), /two effects on "twice"/);
  assert.equal(await stored("twice"), undefined);
  await assert.rejects(serve(t, (_, task) => jobs({ url: JOBS }, task)).run(), /input\.url is an instance of URL/);
  const inStep = serve(t, (_, task) => task.step("a", (step) => jobs(null, step)));
  await assert.rejects(inStep.run(), /has the kind "task", but was called without a task/);
});

test("parallel steps keep their own logs and outputs, and a step's timeout stops its child", async (t) => {
  await using inChild = isolated(JOBS, { kind: "step", maxProcesses: 1, killAfterMs: 0 });
  const { type } = serve(t, async (_, task) => {
    const double = (value) => task.step(`s${value}`, (step) => inChild({ job: "inStep", value }, step));
    const results = await Promise.all([1, 2].map(double));
    const stuck = task.step("stuck", (step) => inChild({ job: "block" }, step), { timeoutMs: 50, attempts: 1 });
    return [...results, await stuck.catch(({ code }) => code)];
  });
  const handle = await type.submit(null);
  assert.deepEqual(await handle.result(), [2, 4, "TIMEOUT"]);
  assert.deepEqual(await logOf(handle), [
    ["s1", "inside"],
    ["s2", "inside"],
  ]);
  assert.deepEqual([await handle.published("last"), await stored("step/1")], [2, "committed"]);
  assert.equal((await Array.fromAsync(handle.stream("all"))).length, 2);
});

test("a step pipes text from its child, until it is cancelled", async (t) => {
  await using inChild = isolated(JOBS, { kind: "step", maxProcesses: 1 });
  const { type } = serve(t, (hangs, task) => task.step("s", (step) => inChild({ job: "pipe", hangs }, step)));
  const done = await type.submit(false);
  assert.equal(await done.result(), "ab😀");
  assert.equal((await Array.fromAsync(done.stream("out"), ({ value }) => value)).join(""), "ab😀");
  const stalled = await type.submit(true);
  const follow = async (text = "") => {
    for await (const { value } of stalled.stream("out")) if ((text += value) === "ab😀") await stalled.cancel();
  };
  await assert.rejects(follow(), { code: "TASK_CANCELLED" });
});

test("a queue's message is retried after its child dies or calls ack(), and is then acknowledged", async () => {
  const path = writeModule(`export default (message) => {
    message.extend();
    if (message.attempt === 1) process.exit(Number(message.value));
    if (message.attempt === 2) message.ack();
  }`);
  const queue = q.queue("messages");
  const reasons = [];
  await using processor = queue.process(isolated(path, { kind: "message" }), { retry: () => 0 });
  processor.on("failed", ({ error }) => reasons.push(error.message));
  await queue.send("7");
  await until("the queue is empty", async () => assert.ok(Object.values(await queue.length()).every((n) => !n)));
  assert.equal(reasons.length, 2);
  assert.match(reasons.join(), /exited with code 7.*message\.ack\(\) is not available/);
});

test("CommonJS, compiled and TypeScript modules load", async (t) => {
  for (const [extension, source] of [
    [" #%.cjs", 'require("node:os"); module.exports = (n) => 2 * n;'],
    [".cjs", "exports.__esModule = true; exports.default = (n) => 2 * n;"],
    [".mts", "export default (n: number): number => 2 * n;"],
  ]) {
    assert.equal(await serve(t, isolated(writeModule(source, extension))).run(21), 42);
  }
});

test("bad arguments are refused", () => {
  for (const module of ["./jobs.mjs", "node:fs", undefined, () => 1]) {
    assert.throws(() => isolated(module), /moduleUrl is .*give a file URL or an absolute path/);
  }
  for (const [name, value] of Object.entries({ kind: "queue", maxHeapMb: 0, killAfterMs: 2 ** 31, maxRssMB: 100 })) {
    assert.throws(() => isolated(JOBS, { [name]: value }), { code: "INVALID_ARGUMENT", message: new RegExp(name) });
  }
});

test("creating a handler for each call is reported", async (t) => {
  const [warnings, path] = [warningsOf(t), newPath()];
  for (let left = 40; left > 0; left--) isolated(path);
  await until("the warning", () => assert.match(warnings.join(), /32 handlers were created/));
});
