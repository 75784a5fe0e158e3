/** How long-running commands start, log and end, as real processes. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { start } from "../../src/index.ts";
import { RunningCommand } from "./command.ts";

const cwd = mkdtempSync(join(tmpdir(), "quorate-service-"));
const dataDir = join(cwd, "data");
const q = await start({ dataDir, shared: true });
const connection = ["--data-dir", dataDir, "--command-timeout", "60s"];
const limit = { timeout: 120_000 };
after(async () => {
  RunningCommand.killAll();
  await q.close();
  rmSync(cwd, { recursive: true, force: true });
});

function file(name, source) {
  writeFileSync(join(cwd, name), source);
  return name;
}
const worker = (name, source, ...flags) =>
  new RunningCommand(["worker", file(name, source), ...connection, ...flags], { cwd });
const submit = (type, input = null) => q.tasks.type(type).submit(input);
const resultOf = async (type) => await (await submit(type)).result();
function stop(command) {
  command.signal("SIGTERM");
  return command.ended();
}
/** Starts a command whose output is not read. */
function unread(t, args, output = "pipe") {
  const bin = join(import.meta.dirname, "../../bin/quorate");
  const child = spawn(process.execPath, [bin, ...args, ...connection], { cwd, stdio: ["ignore", output, output] });
  t.after(() => child.kill("SIGKILL"));
  return Object.assign(child, { code: once(child, "exit").then(([code]) => code) });
}

test("a compiled module has batch handlers, a logger and a hook, and its spans are flushed", limit, async () => {
  const tasks = await Promise.all([submit("double", 1), submit("double", 2)]);
  const running = worker(
    "compiled.cjs",
    `Object.defineProperty(exports, "__esModule", { value: true });
    const sdk = require(${JSON.stringify(join(import.meta.dirname, "../integrations/telemetry/tracing.ts"))});
    const exporter = { export(spans, done) { for (const { name } of spans) console.log(name); done({ code: 0 }); } };
    sdk.registerUnflushedTracing(exporter);
    const log = (_, message) => console.log("own:", message);
    exports.quorateWorker = { logger: { debug: log, info: log, warn: log, error: log }, shutdown: () => console.log("hook") };
    const handler = (tasks) => tasks.forEach((task) => task.complete(task.input * tasks.length));
    exports.default = () => ({ double: { handler, batch: { size: 2, maxWaitMs: 100000 } } });`,
  );
  await running.waitForOutput(/own: working on double/);
  assert.deepEqual(await Promise.all(tasks.map((task) => task.result())), [2, 4]);
  const { code, stdout, stderr } = await stop(running);
  assert.deepEqual([code, stderr], [0, ""]);
  assert.match(stdout, /own: double: 2 done\nhook\n.*process double/s);
});

test("every line is JSON, logger and shutdown stay task types, and a hook that hangs is a failure", limit, async () => {
  const running = worker(
    "json.cjs",
    `process.emitWarning("early");
    exports.logger = { handler: () => 1 };
    exports.shutdown = { attempts: 2, handler() { throw new Error("no paper"); } };
    exports.quorateWorker = { shutdown: () => new Promise(() => {}), shutdownTimeoutMs: 10 };`,
    "--log-format=json",
  );
  await running.waitForOutput(/working on logger, shutdown"/);
  await assert.rejects(resultOf("shutdown"));
  const { code, stdout, stderr } = await stop(running);
  const entries = stderr
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  assert.deepEqual([code, stdout], [1, ""]);
  assert.deepEqual(
    entries.filter(({ err }) => err?.message === "no paper").map(({ level }) => level),
    ["warn", "error"],
  );
  assert.equal(entries.filter(({ msg }) => /early/.test(msg)).length, 1);
  assert.match(entries.at(-1).msg, /hook did not finish within 10ms/);
});

test("an unknown option of a task type stops the worker, with an error in JSON", limit, async () => {
  const running = worker("unknown.cjs", `exports.paint = { handler: () => 1, colour: "red" };`, "--log-format=json");
  const { code, stdout, stderr } = await running.ended();
  assert.deepEqual([code, stdout], [2, ""]);
  assert.match(JSON.parse(stderr).err.message, /unknown option "colour"/);
});

test("after the drain timeout, the messages match what happens to each task", limit, async () => {
  const running = worker(
    "drain.mjs",
    `const handler = () => new Promise(() => console.log("started"));
    export default { last: { handler, attempts: 1 }, again: { handler, attempts: 1, onShutdown: "requeue" } };`,
    "--drain-timeout=10ms",
  );
  const tasks = [await submit("last"), await submit("again")];
  await running.waitForOutput(/started.*started/s);
  const { code, stderr } = await stop(running);
  assert.equal(code, 0);
  assert.match(stderr, /again: 1 .*returning them/);
  assert.match(stderr, /last: 1 .*a last attempt fails/);
  assert.doesNotMatch(stderr, /last: .*returning them/);
  assert.deepEqual(await Promise.all(tasks.map(async (task) => (await task.status()).state)), ["failed", "waiting"]);
});

file("broken.mjs", "\nexport default (,");
for (const [name, source, code, message] of [
  ["imports.mjs", 'import "./broken.mjs";', 2, /cannot be loaded .* at .*broken\.mjs:2\n/],
  ["broken.cjs", "\n\nx = (,", 2, / at .*broken\.cjs:3\n/],
  ["pending.mjs", "await new Promise(() => {});", 1, /nothing will settle/],
  ["exits.mjs", 'export default { "exits.mjs": () => process.exit(0) };', 1, /without a drain/],
  ["closes.mjs", 'export default (q) => ({ "closes.mjs": () => void q.close() });', 1, /closed/],
]) {
  test(`the worker of ${name} exits with ${code}`, limit, async () => {
    await submit(name);
    const outcome = await worker(name, source).ended();
    assert.match(outcome.stderr, message);
    assert.equal(outcome.code, code);
  });
}

test("a signal ends a start that hangs", limit, async () => {
  const running = worker(
    "hangs.mjs",
    'export default () => new Promise(() => setInterval(console.log, 50, "starting"));',
  );
  await running.waitForOutput(/starting/);
  assert.equal((await stop(running)).code, 0);
});

for (const state of ["closed", "blocked", ...(existsSync("/dev/full") ? ["full"] : [])]) {
  test(`a worker with ${state} output works, and stops on request`, limit, async (t) => {
    const source = `export default { ${state}() { for (const to of [process.stdout, process.stderr]) to.write("x".repeat(1e6)); return 1; } };`;
    const child = unread(
      t,
      ["worker", file(`${state}.mjs`, source)],
      state === "full" ? openSync("/dev/full", "w") : "pipe",
    );
    if (state === "closed") for (const stream of [child.stdout, child.stderr]) stream.destroy();
    assert.deepEqual([await resultOf(state), await resultOf(state)], [1, 1]);
    child.kill("SIGTERM");
    assert.equal(await child.code, 0);
  });
}

for (const args of ["lock a", "services register a --address 127.0.0.1 --port 1 --linger 1ms", "ui --port 0"]) {
  test(`${args} continues with closed output`, limit, async () => {
    const running = new RunningCommand([...args.split(" "), ...connection]);
    running.closeStdout();
    await running.waitForOutput(/standard output cannot be written/);
    assert.equal((await stop(running)).code, 0);
  });
}

test("watch ends silently with closed output", limit, async () => {
  await q.kv.put("watched", "a");
  const running = new RunningCommand(["watch", "watched", "--rev", "1", ...connection]);
  running.closeStdout();
  const { code, stderr } = await running.ended();
  assert.deepEqual([code, stderr], [0, ""]);
});

test("queue receive releases a message that blocked output has not accepted", limit, async (t) => {
  await q.queue("large").send("x".repeat(900_000));
  const child = unread(t, ["queue", "receive", "large", "--follow"]);
  await once(child.stdout, "readable");
  child.kill("SIGTERM");
  assert.equal(await child.code, 0);
  await using consumer = q.queue("large").consumer();
  const [{ value, attempt }] = await consumer.receive();
  assert.deepEqual([value.length, attempt], [900_000, 1]);
});
