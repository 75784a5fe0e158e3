/** Children that hang, leak, die or do not load. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import {
  ended,
  HELPERS,
  isRunning,
  JOBS,
  newPath,
  q,
  recordedPids,
  serve,
  until,
  warningsOf,
  writeModule,
} from "./fixture.ts";

test("bad jobs among 1,000 healthy tasks fail with their causes, and no healthy task loses an attempt", async (t) => {
  await using handler = isolated(JOBS, { maxHeapMb: 64, maxRssMb: 450, killAfterMs: 0 });
  const { type, failures } = serve(t, handler, { attempts: 2, concurrency: 3 });
  // Only the loop has a time limit, so that a slow machine cannot fail the others. It shares their children.
  const limited = serve(t, handler, { runMs: 500 });
  const causes = {
    heap: /heap is out of memory \(maxHeapMb is 64\)/,
    loop: /500 ms/,
    buffers: /used \d+ MiB of memory, and maxRssMb is 450/,
    exit: /exited with code 3/,
    kill: /killed with SIGKILL/,
  };
  const [healthy, bad] = [[], []];
  for (const [job, cause] of Object.entries(causes)) {
    bad.push({ cause, handle: await (job === "loop" ? limited.type : type).submit({ job }, { attempts: 1 }) });
    const inputs = Array.from({ length: 200 }, (_, at) => ({ job: "healthy", value: healthy.length + at }));
    healthy.push(...(await Promise.all(inputs.map((input) => type.submit(input)))));
  }
  for (const { handle, cause } of bad) await assert.rejects(handle.result(), cause);
  assert.deepEqual(
    await Promise.all(healthy.map((handle) => handle.result())),
    Array.from({ length: 1_000 }, (_, value) => ({ value, attempt: 1 })),
  );
  await until("the events", () =>
    assert.deepEqual(
      failures.map(({ error }) => error.code),
      Array(4).fill("PROCESS_DIED"),
    ),
  );
});

test("a module that does not load uses no attempts, is reported, and works once it is fixed", async (t) => {
  const warnings = warningsOf(t);
  const path = writeModule('import "./missing.mjs";');
  const { run, failures } = serve(t, isolated(path));
  const results = Promise.all([1, 2, 3].map(run));
  await until("the warning", () =>
    assert.match(warnings[0], /cannot be loaded .*missing\.mjs.*without using attempts/),
  );
  writeFileSync(path, "export default (n) => n;");
  assert.deepEqual([await results, failures], [[1, 2, 3], []]);
});

test("ready() names why a module does not load", async () => {
  for (const [source, message, options] of [
    ["export const run = () => 1;", /the default export is undefined/],
    ["process.exit(5);", /exited with code 5/],
    ["for (;;);", /longer than loadTimeoutMs/, { loadTimeoutMs: 50, killAfterMs: 0 }],
    ["", /exited with code 9/, { execArgv: ["--no-such-flag"] }],
  ]) {
    await using handler = isolated(writeModule(source), options);
    await assert.rejects(handler.ready(), { code: "CONFIG", message });
  }
});

test("a task whose module is still loading is snoozed before it times out", async (t) => {
  const warnings = warningsOf(t);
  await using handler = isolated(writeModule("await new Promise(() => {});"));
  const { type, worker, failures } = serve(t, handler, { runMs: 2_000 });
  await type.submit(null);
  await until("the warning", () => assert.match(warnings[0], /snoozed after waiting a quarter/));
  await worker.drain();
  assert.deepEqual(failures, []);
});

test("a child that dies takes its own children with it", async (t) => {
  const { run } = serve(t);
  for (const [job, helpers, cause] of [
    ["kill", [{}], /SIGKILL/],
    ["uncaught", HELPERS, /uncaught error: Error: stray/],
  ]) {
    const file = newPath();
    await assert.rejects(run({ job, file, helpers }), cause);
    await ended(await recordedPids(file));
  }
});

test("a call that was sent to a dead child runs in another", async (t) => {
  const handler = isolated(JOBS);
  const { run } = serve(t, async (input, task) => {
    const first = await handler(input, task);
    process.kill(first, "SIGKILL");
    return first !== (await handler(input, task));
  });
  assert.equal(await run({ job: "pid" }), true);
});

for (const attempts of [1, 2]) {
  test(`attempts: ${attempts}: a cancelled handler is killed with its children before its replacement starts`, async (t) => {
    const { type, run } = serve(t, isolated(JOBS), { attempts });
    const file = newPath();
    const handle = await type.submit({ job: "block", file, helpers: HELPERS });
    const pids = await recordedPids(file);
    const next = run({ job: "pid" });
    await handle.cancel();
    await next;
    assert.equal(isRunning(pids[0]), false);
    await ended(pids);
  });
}

test("a handler sees why its signal was aborted, and need not be killed", async (t) => {
  const file = newPath();
  const handle = await serve(t, isolated(JOBS, { killAfterMs: 600_000 })).type.submit({ job: "cooperative", file });
  await until("the handler listens", async () => assert.ok(await q.kv.get(file)));
  await handle.cancel();
  await ended(await recordedPids(file));
  assert.equal(readFileSync(`${file}.reason`, "utf8"), "TASK_CANCELLED");
});

test("a drain that times out kills a requeued attempt", async (t) => {
  for (const options of [{ attempts: 2 }, { onShutdown: "requeue" }]) {
    const { type, worker } = serve(t, isolated(JOBS, { killAfterMs: 0 }), options);
    const file = newPath();
    const handle = await type.submit({ job: "block", file, helpers: HELPERS });
    const pids = await recordedPids(file);
    await assert.rejects(worker.drain({ timeoutMs: 1 }), { code: "TIMEOUT" });
    await ended(pids);
    await using _next = type.work((_, task) => task.attempt);
    assert.equal(await handle.result(), 1);
  }
});

test("a task with one attempt continues through SIGTERM and a drain's timeout, and runs once", async (t) => {
  const { type, worker } = serve(t);
  const file = newPath();
  const handle = await type.submit({ job: "gated", file });
  const [pid] = await recordedPids(file);
  for (const signal of ["SIGTERM", "SIGINT"]) process.kill(pid, signal);
  await assert.rejects(worker.drain({ timeoutMs: 1 }), { code: "TIMEOUT" });
  await using _next = type.work(() => "ran again");
  writeFileSync(`${file}.open`, "");
  assert.equal(await handle.result(), "passed");
});

test("a child is replaced after maxTasks, with what it has left running", async (t) => {
  const { run } = serve(t, isolated(JOBS, { maxTasks: 2 }));
  const file = newPath();
  const first = await run({ job: "pid", file, helpers: HELPERS });
  assert.equal(await run({ job: "pid" }), first);
  await ended(await recordedPids(file));
});

test("a slow leak replaces its child, and fails no task", async (t) => {
  await using handler = isolated(JOBS, { maxRssMb: 300 });
  const { run } = serve(t, handler);
  const pids = new Set();
  for (let left = 20; left > 0 && pids.size < 2; left--) pids.add(await run({ job: "leak" }));
  assert.equal(pids.size, 2);
});
