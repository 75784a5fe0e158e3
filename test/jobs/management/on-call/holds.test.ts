/** The cost and the edges of `heldBy`, and the times of a listing, in virtual time. `BACKLOG` sets the larger backlog. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { snooze } from "../../../../src/core.ts";
import { GrpcStatus, QuorateError } from "../../../../src/errors.ts";
import { countFiltered } from "../../../../src/work/operations.ts";
import { setUp } from "../../../workflows/fixture.ts";
import { addClient, countKeysRead } from "../../program.ts";

const BACKLOG = Number(process.env["BACKLOG"] ?? 1_100);
const DAY_MS = 86_400_000;

function serve(options, handler) {
  const { world, q, run, store } = setUp();
  const type = q.tasks.type("t", options);
  const worker = handler && type.work(handler, { concurrency: 2 });
  const submit = (id, given = {}) => run(type.submit(null, { id, key: "k", ...given }));
  const holdOf = async (id) => {
    await world.advance(1_500);
    return (await run(type.handle(id).status({ details: true }))).heldBy;
  };
  return { world, q, run, type, worker, submit, holdOf, now: () => store.clock.wallClock() };
}
const forever = () => new Promise(() => undefined);

test("a status takes as many requests and keys behind a long backlog as behind ten tasks, and writes nothing", async () => {
  const measure = async (length) => {
    const { world, run, type, submit } = serve({ perKey: { concurrency: 1 } }, forever);
    await run(type.submitAll(Array.from({ length }, (_, n) => ({ input: null, id: `${n}`, key: "k" }))));
    await submit("last");
    await world.advance(1_500);
    const { q, store } = addClient(world);
    const [cost, requests] = [countKeysRead(store), []];
    for (const method of ["range", "txn", "put", "deleteRange"]) {
      const send = store[method].bind(store);
      store[method] = (request, options) => {
        requests.push(...(request.success?.map((op) => op.type) ?? [method]), "end");
        return send(request, options);
      };
    }
    const { heldBy } = await run(q.tasks.type("t").handle("last").status({ details: true }));
    assert.deepEqual(new Set(requests), new Set(["range", "end"]));
    return [[requests.length, cost.keys], heldBy];
  };
  const [[cost, short], [longCost, long]] = [await measure(10), await measure(BACKLOG)];
  assert.deepEqual(longCost, cost);
  assert.deepEqual([short.ahead, short.isLowerBound, long.ahead, long.isLowerBound], [10, undefined, 1_000, true]);
  assert.deepEqual(long.tasks, short.tasks);
});

test("an override replaces the type's concurrency, a higher priority is ahead, and a running task is not held", async () => {
  const { run, type, submit, holdOf } = serve({ perKey: { concurrency: 1 } }, forever);
  await run(type.setLimits("k", { concurrency: 2 }));
  for (const id of ["a", "b", "c"]) await submit(id);
  assert.equal(await holdOf("a"), undefined);
  await submit("urgent", { priority: 0 });
  const { limit, tasks, ahead } = await holdOf("c");
  assert.deepEqual(
    [limit, tasks.map(({ id }) => id), ahead, (await holdOf("urgent")).ahead],
    [2, ["a", "b", "urgent"], 3, 2],
  );
});

test("busy workers hold no task, but paused ones do", async () => {
  const { worker, submit, holdOf } = serve({}, forever);
  for (const id of ["a", "b", "c"]) await submit(id);
  assert.equal(await holdOf("c"), undefined);
  void worker.pause();
  assert.equal((await holdOf("c")).cause, "noWorker");
});

test("a delayed task is held only by a pause that outlasts its delay, and a pause that has ended holds nothing", async () => {
  const { world, q, run, type, submit, holdOf, now } = serve({});
  await submit("soon", { delayMs: 10_000 });
  await submit("late", { delayMs: DAY_MS });
  assert.equal(await holdOf("soon"), undefined);
  await run(type.setLimits("k", { pausedUntil: Math.ceil(now()) + 20_000 }));
  assert.deepEqual([(await holdOf("soon")).cause, await holdOf("late")], ["pause", undefined]);
  await world.advance(20_000);
  assert.equal((await holdOf("soon")).cause, "noWorker");
  await run(q.tasks.pauseKey("k"));
  const { cause, until } = await holdOf("late");
  assert.deepEqual([cause, until], ["pause", undefined]);
});

test("a task that keeps its slot is held by the rate, until the window ends", async () => {
  const perKey = { concurrency: 1, holdWhileWaiting: true, rate: { limit: 1, windowMs: 60_000 } };
  const { submit, holdOf, now } = serve({ perKey }, () => Promise.reject(snooze(10)));
  const end = now() + 60_000;
  for (const id of ["head", "next"]) await submit(id);
  const { cause, until, ahead } = await holdOf("head");
  assert.deepEqual([cause, ahead], ["rate", 0]);
  assert.ok(Math.abs(until - end) <= 2_000, `${until - end} ms from the window's end`);
  assert.deepEqual((await holdOf("next")).tasks, [{ type: "t", id: "head" }]);
});

test("the last unfinished one of many dependencies is named, and then the missing worker", async () => {
  const { world, q, run, worker, submit, holdOf } = serve({}, () => undefined);
  const parts = q.tasks.type("part");
  const tasks = Array.from({ length: 80 }, (_, n) => ({ input: null, id: `${n}`, delayMs: n === 79 ? 60_000 : 0 }));
  await submit("sum", { after: await run(parts.submitAll(tasks)) });
  const { ahead, isLowerBound } = await holdOf("sum");
  assert.deepEqual([ahead, isLowerBound], [64, true]);
  parts.work(() => undefined, { concurrency: 80 });
  await world.advance(20_000);
  assert.deepEqual(await holdOf("sum"), { cause: "dependencies", tasks: [{ type: "part", id: "79" }], ahead: 1 });
  await run(worker.drain());
  await run(parts.handle("79").result());
  assert.equal((await holdOf("sum")).cause, "noWorker");
});

test("a role that may not read a dependency still gets the status", async () => {
  const { q, run, submit, holdOf } = serve({});
  await submit("sum", { after: [await run(q.tasks.type("secret").submit(null))] });
  const txn = q.store.txn.bind(q.store);
  q.store.txn = (request, options) =>
    request.success.some((op) => op.request.key?.startsWith("task/secret/"))
      ? Promise.reject(new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "permission denied"))
      : txn(request, options);
  assert.deepEqual(await holdOf("sum"), { cause: "dependencies", tasks: [], ahead: 0, isLowerBound: true });
});

test("a list and a page have the times of each task's status, in every stage", async () => {
  const handlers = { done: () => undefined, failed: () => Promise.reject(new Error("no")), running: forever };
  const handler = (_, task) => (handlers[task.id] ?? (() => task.sleep("s", DAY_MS)))();
  const { world, run, type, submit } = serve({ attempts: 1, perKey: { concurrency: 1 } }, handler);
  for (const id of ["done", "failed", "suspended", "running", "behind", "cancelled"]) {
    await submit(id);
    await world.advance(1_000);
  }
  await submit("delayed", { delayMs: DAY_MS });
  await submit("dependant", { after: [type.handle("running")] });
  await run(type.handle("cancelled").cancel());
  const listed = await run(Array.fromAsync(type.list()));
  assert.equal(new Set(listed.map(({ stage }) => stage)).size, 8);
  assert.deepEqual((await run(type.page())).tasks, listed);
  for (const { id, submittedAt, finishedAt } of listed) {
    const status = await run(type.handle(id).status({ details: true }));
    assert.deepEqual([typeof submittedAt, submittedAt, finishedAt], ["number", status.submittedAt, status.finishedAt]);
  }
});

test("a listing transfers only the inputs of the tasks that it returns, and the count of a filter none", async () => {
  const { q, run, type } = serve({});
  await run(type.submitAll(Array.from({ length: 60 }, (_, n) => ({ input: "x".repeat(10_000), id: `a${n}` }))));
  let inputs = 0;
  const txn = q.store.txn.bind(q.store);
  q.store.txn = async (request, options) => {
    const reply = await txn(request, options);
    inputs += reply.responses.flatMap(({ result }) => result.kvs).filter(({ value }) => value.length > 10_000).length;
    return reply;
  };
  for (const read of [
    async () => (await type.page({ limit: 2 })).tasks,
    async () => (await type.page({ limit: 2, order: "newest" })).tasks,
    async () => (await type.page({ limit: 2, details: true })).tasks,
    () => Array.fromAsync(type.list({ limit: 2 })),
  ]) {
    inputs = 0;
    const types = (await run(read())).map(({ submittedAt }) => typeof submittedAt);
    assert.deepEqual([types, inputs], [["number", "number"], 2], String(read));
  }
  inputs = 0;
  const { states } = await run(countFiltered("t", { prefix: "a" }, { q, call: {} }));
  assert.deepEqual([states.waiting, inputs], [60, 0]);
});
