/** `group.cancel()`, and how far the cancellation of a parent reaches. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { killAtWrite, onWrite, puts } from "../store-faults.ts";
import { counts, importRows, itemsOf, setUp } from "./fixture.ts";

const DELAYED = { delayMs: 3_600_000 };
const sleep = ({ store }, ms) => new Promise((resolve) => store.clock.after(ms, resolve));

const limited = async (_, task, rows) => {
  await rows.add("page", () => [...itemsOf(0, 2), ...itemsOf(2, 3, DELAYED)]);
  const { winner } = await task.race({ settled: rows.settled(), late: task.sleep("limit", 5_000) });
  if (winner === "late") await rows.cancel();
  return await rows.settled();
};

test("a parent stops its group after a time limit, and its failed members are not retried", async () => {
  const { run, startParent, startRows, submit, broken, row, groupKeys } = setUp(limited);
  broken.add(1);
  startParent();
  startRows();
  const task = await submit();
  assert.deepEqual(await run(task.result()), counts({ done: 1, failed: 1, cancelled: 3 }));
  const refused = { code: "FAILED_PRECONDITION", message: /has cancelled the group/ };
  await assert.rejects(run(task.group("rows").retryFailed()), refused);
  assert.equal(await run(row.retryFailed()), 0);
  assert.ok(!groupKeys().some((key) => key.includes("//g/")));
});

test("a crash at any write of the parent leaves the same counts", async () => {
  for (let at = 0, isKilled = true; isKilled; at++) {
    const { run, startParent, startRows, imports, started } = setUp(limited);
    startRows();
    const killed = killAtWrite(startParent(), at);
    const task = await run(imports.submit(null));
    isKilled = (await run(Promise.race([killed, task.result()]))) === "killed";
    startParent();
    assert.deepEqual([await run(task.result()), started], [counts({ done: 2, cancelled: 3 }), [0, 1]], `write ${at}`);
  }
});

for (const stage of ["reads", "submits"]) {
  test(`an add that ${stage} during the cancellation is refused, and leaves no member`, async () => {
    const parent = async (_, task, rows, client) => {
      const read = () => sleep(client, stage === "reads" ? 3_000 : 0).then(() => itemsOf(0, 1_000, DELAYED));
      const adding = rows.add("page", read).catch(({ code }) => code);
      await task.sleep("limit", 2_000);
      await rows.cancel();
      return { counts: await rows.settled(), refusal: await adding };
    };
    const { run, startParent, startRows, submit, row } = setUp(parent);
    const client = startParent();
    onWrite(client.store, (writes) => (puts(writes, /\/\/groups\//) ? sleep(client, 700) : undefined));
    startRows();
    const result = await run((await submit()).result());
    const cancelled = await run(row.count());
    assert.deepEqual(result, { counts: counts({ cancelled }), refusal: "FAILED_PRECONDITION" });
    assert.ok(stage === "reads" ? cancelled === 0 : cancelled > 0 && cancelled < 1_000, String(cancelled));
  });
}

test("a loop of adds that has lost its race ends with the cancellation, and does not fail the parent", async () => {
  const parent = async (_, task, rows, client) => {
    const load = async () => {
      for (;;) await rows.add("page", () => sleep(client, 300).then(() => itemsOf(0, 1, DELAYED)));
    };
    await Promise.race([load(), task.sleep("limit", 1_000)]);
    await rows.cancel();
    return await rows.settled();
  };
  const { run, world, startParent, startRows, submit } = setUp(parent);
  startParent();
  const task = await submit();
  await world.advance(5_000);
  startRows();
  assert.deepEqual(await run(task.result()), counts({ cancelled: 3 }));
});

test("a group stays cancelled after a continuation, even if it had no member", async () => {
  const parent = async (round, task, rows) => {
    if (round === 0) await rows.cancel().then(() => task.continueWith(1));
    await rows.add("page", () => assert.fail("it is read"));
  };
  const { run, startParent, submit, parentRuns } = setUp(parent);
  startParent();
  await assert.rejects(run((await submit(0)).result()), { code: "TASK_FAILED", message: /"rows" is cancelled/ });
  assert.equal(parentRuns.count, 2);
});

test("a worker cancels the members that it runs before the scan reaches them", async () => {
  const parent = async (_, __, rows) => {
    await rows.add("page", () => [...itemsOf(0, 500, DELAYED), ...itemsOf(500, 2)]);
    await rows.settled();
  };
  const { run, world, connect, startParent, submit } = setUp(parent);
  const aborted = [];
  for (const client of [connect(), connect()]) {
    const handler = (input, { signal }) =>
      new Promise((end) => signal.addEventListener("abort", () => end(aborted.push(input))));
    client.row.work(handler);
    onWrite(client.store, (writes) => (puts(writes, /\/\/t\/.*%3A0000000[0-4]/) ? sleep(client, 5_000) : undefined));
  }
  startParent();
  await run((await submit()).cancel());
  await world.advance(500);
  assert.deepEqual(
    aborted.toSorted((a, b) => a - b),
    [500, 501],
  );
});

test("a member with a cleanup that resumes after the stop is cancelled before the scan reaches it", async () => {
  const parent = async (_, __, rows) => {
    await rows.add("page", () => [...itemsOf(0, 100, DELAYED), ...itemsOf(100, 1)]);
    await rows.settled();
  };
  const { run, world, connect, startParent, submit } = setUp(parent);
  const [client, events] = [connect(), []];
  client.row.work(async (_, task) => {
    task.onCancel("undo", () => events.push("undone"));
    await task.sleep("first", 2_000);
    await task.step("prepare", () => sleep(client, 100));
    await task.step("write", () => events.push("written"));
  });
  onWrite(client.store, (writes) => (puts(writes, /\/\/t\/.*%3A00000000/) ? sleep(client, 10_000) : undefined));
  startParent();
  await run((await submit()).cancel());
  await world.advance(3_000);
  assert.deepEqual(events, ["undone"]);
});

function withMails(size) {
  const tools = setUp(async (_, task, rows) => [await importRows({ size }, task, rows), await task.receive("never")]);
  const startSpawning = (client = tools.connect()) => {
    const handler = async (_, task) => {
      await task.step("prepare", () => sleep(client, 20));
      await task.spawn("mail", client.q.tasks.type("mail"), null, DELAYED);
    };
    return client.row.work(handler, { concurrency: 4 });
  };
  tools.startParent();
  return { ...tools, startSpawning, mail: tools.q.tasks.type("mail") };
}

test("the caller cancels what the members of a settled group have left, and writes no stop", async () => {
  const { run, submit, startSpawning, mail, groupKeys } = withMails(40);
  const worker = startSpawning();
  const task = await submit();
  await run(worker.drain());
  await run(task.cancel({ allDescendants: true }));
  assert.equal(await run(mail.count({ state: "cancelled" })), 40);
  assert.ok(!groupKeys().some((key) => key.includes("//g/x/")));
});

test("a worker cancels what members have left after the caller's scan", async () => {
  const { run, world, connect, submit, startSpawning, mail } = withMails(400);
  const task = await submit();
  const client = connect();
  // This worker learns of the stop late, and finishes further members meanwhile.
  const watch = client.store.watch.bind(client.store);
  client.store.watch = async function* (request, options) {
    for await (const batch of watch(request, options)) {
      if (batch.events.some(({ kv }) => kv.key.includes("//g/x/"))) await sleep(client, 1_000);
      yield batch;
    }
  };
  startSpawning(client);
  await world.advance(100);
  await run(task.cancel({ allDescendants: true }));
  const before = await run(mail.count());
  await world.advance(10_000);
  const { waiting, cancelled } = await run(mail.counts());
  assert.deepEqual([waiting, cancelled > before], [0, true], `${cancelled} are cancelled, and ${before} were there`);
});

for (const [name, cancel] of Object.entries({
  "cancel()": (task) => task.cancel(),
  "allDescendants: false": (task) => task.cancel({ allDescendants: false }),
  "cancelAll()": (_, imports) => imports.cancelAll({ state: ["waiting", "running"] }),
})) {
  test(`${name} leaves what finished members have spawned`, async () => {
    const { run, world, submit, startSpawning, imports, mail, countsOf } = withMails(200);
    const task = await submit();
    startSpawning();
    await world.advance(100);
    await run(cancel(task, imports));
    await world.advance(5_000);
    const { done, cancelled } = await countsOf(task);
    assert.deepEqual([await run(mail.count({ state: "waiting" })), done > 0, cancelled > 0], [done, true, true]);
  });
}
