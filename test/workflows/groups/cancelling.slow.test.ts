/** The cancellation of a parent stops its members at once, and later cancels each. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { onWrite, puts } from "../store-faults.ts";
import { counts, importRows, itemsOf, setUp } from "./fixture.ts";

test("no member starts after the cancellation, although none is cancelled one by one yet", async () => {
  const { run, world, startParent, startRows, submit, started, countsOf, groupKeys, store } = setUp();
  startParent();
  const task = await submit({ pages: 2, size: 500 });
  const other = await submit({ size: 5 });
  const workers = [startRows({ ms: 50 }), startRows({ ms: 50 })];
  const sweeps = Promise.withResolvers<void>();
  for (const { store } of workers)
    onWrite(store, (writes) => (puts(writes, /\/\/g\/z\//) ? sweeps.promise : undefined));
  await world.advance(120);
  let cancelledByClient = 0;
  onWrite(store, (writes) => void (cancelledByClient += Number(puts(writes, /^task\/row\/\/t\//))));
  await run(task.cancel());
  const before = started.length;
  await world.advance(100);
  sweeps.resolve();
  await world.advance(5_000);
  assert.ok(started.length <= before + 5, `${started.length - before} more have started`);
  const { unfinished, cancelled, done } = await countsOf(task);
  assert.deepEqual([unfinished, cancelled + done, cancelledByClient], [0, 1_000, 0]);
  assert.deepEqual(await run(other.result()), counts({ done: 5 }));
  assert.deepEqual(
    groupKeys().filter((key) => key.includes("//g/")),
    [],
  );
});

test("delayed, blocked and running members are cancelled, and run their cleanups", async () => {
  const parent = async (_, task, rows) => {
    await rows.add("page", () => [
      ...itemsOf(0, 2),
      ...itemsOf(2, 3, { key: "k" }),
      ...itemsOf(5, 2, { delayMs: 1e7 }),
    ]);
    await rows.settled();
  };
  const { run, world, startParent, submit, countsOf, row } = setUp(parent, {
    rowOptions: { perKey: { concurrency: 1, holdWhileWaiting: true } },
  });
  const undone = [];
  const handler = async (input, task) => {
    task.onCancel("undo", () => undone.push(input));
    if (input === 0)
      await task.step("hang", ({ signal }) => new Promise((end) => signal.addEventListener("abort", end)));
    await task.receive("never");
  };
  row.work(handler, { concurrency: 4 });
  startParent();
  const task = await submit();
  await run(task.cancel());
  await world.advance(5_000);
  assert.deepEqual(await countsOf(task), counts({ cancelled: 7 }));
  assert.deepEqual(
    undone.toSorted((a, b) => a - b),
    [0, 1, 2],
  );
});

test("a cancellation during an add leaves no member unfinished", async () => {
  for (const batch of [1, 2, 4]) {
    const { run, world, startParent, startRows, imports, countsOf, started } = setUp();
    const cancelling = Promise.withResolvers();
    let batches = 0;
    onWrite(startParent().store, (writes) =>
      puts(writes, /\/\/groups\//) && ++batches === batch ? task.cancel().then(cancelling.resolve) : undefined,
    );
    startRows();
    const task = await run(imports.submit({ size: 1_000, options: { delayMs: 60_000 } }));
    await run(cancelling.promise);
    await world.advance(100_000);
    const { total, cancelled } = await countsOf(task);
    assert.deepEqual([cancelled, started, total > 0 && total < 1_000], [total, [], true]);
  }
});

test("the failed members of a cancelled parent are not retried", async () => {
  const parent = async (input, task, rows) => [await importRows(input, task, rows), await task.receive("never")];
  const { run, startParent, startRows, submit, broken, row, countsOf } = setUp(parent);
  broken.add(1);
  startParent();
  startRows();
  const task = await submit({ size: 2 });
  await run(task.cancel());
  await assert.rejects(run(task.group("rows").retryFailed()), {
    code: "FAILED_PRECONDITION",
    message: /was cancelled/,
  });
  assert.equal(await run(row.retryFailed()), 0);
  assert.deepEqual(await countsOf(task), counts({ done: 1, failed: 1 }));
});

test("the group of a cancelled parent refuses a retry even if it has no members", async () => {
  const parent = async (_, task, rows) => [await rows.add("page", () => []), await task.receive("never")];
  const { run, startParent, submit } = setUp(parent);
  startParent();
  const task = await submit();
  assert.equal(await run(task.group("rows").retryFailed()), 0);
  await run(task.cancel());
  await assert.rejects(run(task.group("rows").retryFailed()), {
    code: "FAILED_PRECONDITION",
    message: /was cancelled/,
  });
});

for (const kind of ["member", "spawned child"]) {
  for (const isCancelled of [true, false]) {
    test(`a ${kind} ${isCancelled ? "is cancelled if its parent is" : "runs if its parent is not"} cancelled during retryFailed()`, async () => {
      const parent = async (input, task, rows, { row }) => {
        if (kind === "member") await importRows(input, task, rows);
        else for (const at of [0, 1, 2]) await task.spawn(`row ${at}`, row, at);
        await task.receive("never");
      };
      const { run, world, connect, startParent, startRows, submit, broken, started, row } = setUp(parent);
      for (const at of [0, 1, 2]) broken.add(at);
      startParent();
      const { worker } = startRows();
      const task = await submit({ size: 3 });
      await run(worker.drain());
      broken.clear();
      const retrying = connect();
      let cancelling: Promise<unknown> | undefined;
      // The retry has found the parent unfinished, and writes only after the cancellation.
      if (isCancelled) onWrite(retrying.store, () => (cancelling ??= task.cancel()));
      assert.equal(await run(retrying.row.retryFailed()), 3);
      startRows();
      await world.advance(5_000);
      assert.equal(started.length, isCancelled ? 3 : 6);
      assert.equal(await run(row.count({ state: isCancelled ? "cancelled" : "done" })), 3);
    });
  }
}

test("members outlast a parent that returns, until it is cancelled with all descendants", async () => {
  const parent = (_, task, rows) => rows.add("page", () => itemsOf(0, 3, { delayMs: 60_000 }));
  const { run, world, startParent, startRows, submit, countsOf } = setUp(parent);
  startParent();
  startRows();
  const task = await submit();
  for (const [options, expected] of [
    [{}, { unfinished: 3 }],
    [{ allDescendants: true }, { cancelled: 3 }],
  ]) {
    assert.equal(await run(task.cancel(options)), false);
    await world.advance(1_000);
    assert.deepEqual(await countsOf(task), counts(expected));
  }
});

test("a cancellation by label takes the parent before its members, so that it does not continue", async () => {
  let hasContinued = false;
  const parent = async (_, task, rows, { q }) => {
    const first = task.group("first", q.tasks.type("a"));
    await first.add("page", () => itemsOf(0, 3));
    await first.settled();
    hasContinued = true;
  };
  const { run, world, q, store, startParent, submit } = setUp(parent);
  startParent();
  const task = await submit(null, { labels: { shop: "s" } });
  onWrite(store, (writes) =>
    puts(writes, /^task\/import\/\/g\/z\//) ? new Promise((resolve) => store.clock.after(1_000, resolve)) : undefined,
  );
  await run(q.tasks.cancelAll({ labels: { shop: "s" } }));
  await world.advance(1_000);
  assert.deepEqual([(await run(task.status())).state, hasContinued], ["cancelled", false]);
  assert.deepEqual(await run(task.group("first").counts()), counts({ cancelled: 3 }));
});

test("a new worker starts no member until it has listed the stopped groups", async () => {
  const { run, world, connect, startParent, startRows, submit, started, countsOf } = setUp();
  startParent();
  const task = await submit({ size: 20 });
  await run(task.cancel());
  const other = await submit({ size: 1 });
  const client = connect();
  const { store } = client;
  const range = store.range.bind(store);
  store.range = async (request, options) => {
    if (request.key === "task/row//g/") await new Promise((resolve) => store.clock.after(500, resolve));
    return await range(request, options);
  };
  startRows({ client });
  await world.advance(2_000);
  assert.deepEqual([started, await countsOf(task)], [[0], counts({ cancelled: 20 })]);
  assert.deepEqual(await run(other.result()), counts({ done: 1 }));
});
