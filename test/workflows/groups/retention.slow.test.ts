/** A done member with a result lasts while its parent can need it, and otherwise as long as any task. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { NonRetryableError } from "../../../src/index.ts";
import { onWrite, puts, storedUnder } from "../store-faults.ts";
import { itemsOf, setUp } from "./fixture.ts";

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
/** In the record, in a key of its own, and `null`. */
const RESULTS = [1, "x".repeat(2_000), null];

async function parent(input, task, rows) {
  await rows.add("page", () => input.items ?? itemsOf(0, RESULTS.length));
  await rows.settled();
  if (input.waits) await task.receive("repaired");
  return await task.step("read", async () => {
    if (input.isBroken()) throw new NonRetryableError("broken");
    return (await Array.fromAsync(rows.results())).length;
  });
}

/** No worker runs between the calls of `work`, so that days pass quickly. */
function scenario({ resultOf = (input) => RESULTS[input], isBroken = () => false, ...options } = {}) {
  const tools = setUp((input, task, rows) => parent({ ...input, isBroken }, task, rows), {
    ...options,
    sessionTtlMs: 6 * HOUR,
  });
  const { world, run, row, startParent } = tools;
  const work = async (ms = 5_000) => {
    const workers = [row.work(resultOf), startParent(tools).worker];
    await world.advance(ms);
    await run(Promise.all(workers.map((worker) => worker.drain())));
  };
  const begin = async (input = {}) => {
    const task = await tools.submit(input);
    return await work().then(() => task);
  };
  const members = () => run(row.count({ state: "done" }));
  const memberKeys = () => storedUnder(world, "task/row//").filter(({ key }) => key.includes("group%3A")).length;
  return { ...tools, work, begin, members, memberKeys };
}

test("results outlast 13 days without workers, and go when the parent has ended", async () => {
  const { world, run, work, begin, members } = scenario();
  const task = await begin({ waits: true });
  await world.advance(2 * DAY);
  await work();
  await world.advance(11 * DAY);
  await run(task.send("repaired", true));
  await work();
  assert.equal(await run(task.result()), 3);
  await world.advance(1.5 * DAY);
  assert.equal(await members(), 0);
});

test("those of a cancelled parent go once they are a day old", async () => {
  const { world, run, work, begin, members } = scenario({ parentOptions: { keepMs: 30 * DAY } });
  await run((await begin({ waits: true })).cancel());
  await work();
  await world.advance(1.5 * DAY);
  await work();
  assert.equal(await members(), 0);
});

test("a worker's start does not scan the groups of done parents", async (t) => {
  const { store, work, begin } = scenario({ resultOf: () => undefined });
  await begin();
  const reads = [t.mock.method(store, "range"), t.mock.method(store, "txn")];
  await work();
  const text = (request) => JSON.stringify(request, (_, value) => (typeof value === "bigint" ? 0 : value));
  const requests = reads.flatMap(({ mock }) => mock.calls.map((call) => text(call.arguments[0])));
  assert.ok(requests.some((request) => request.includes("task/row//groups/")));
  assert.ok(!requests.some((request) => request.includes("task/row//t/group%3A")));
});

test("they expire if the parent waits for much longer", async () => {
  const { world, begin, members } = scenario();
  await begin({ waits: true });
  await world.advance(18 * DAY);
  assert.equal(await members(), 0);
});

test("a failed parent keeps them for its retry", async () => {
  let isBroken = true;
  const { world, run, work, begin } = scenario({ isBroken: () => isBroken });
  const task = await begin();
  await world.advance(3 * DAY);
  await work();
  isBroken = false;
  await run(task.retry());
  await work();
  assert.equal(await run(task.result()), 3);
});

for (const keepMs of [10_000, undefined, 30 * DAY]) {
  test(`the members of a finished parent with keepMs: ${keepMs} last a day, and leave no key`, async () => {
    const { world, work, begin, members, memberKeys } = scenario({ parentOptions: { keepMs } });
    await begin();
    await world.advance(DAY - 60_000);
    await work();
    assert.equal(await members(), 3);
    await world.advance(DAY / 3);
    await work();
    assert.equal(await members(), 0);
    await world.advance(40 * DAY);
    await work();
    assert.equal(memberKeys(), 0);
  });
}

test("the members of a done parent expire with all their keys, although no worker runs", async () => {
  const results = [1, "x".repeat(2_000), "x".repeat(1_200_000)];
  const { world, run, begin } = scenario({
    resultOf: ({ at }, task) => (at === 0 ? results[at] : task.step("compute", () => at).then(() => results[at])),
  });
  // A large input gives the history a key of its own.
  const items = results.map((_, at) => ({ input: { at, text: "x".repeat(at * 1_500) }, labels: { tenant: "acme" } }));
  const task = await begin({ items });
  await world.advance(DAY - 60_000);
  const found = await run(Array.fromAsync(task.group("rows").results(), ({ result }) => result));
  assert.ok(results.every((result, at) => result === found[at]));
  await world.advance(DAY / 3);
  const left = storedUnder(world, "task/row//").filter(({ key }) => key.includes("group%3A"));
  assert.deepEqual(
    left.map(({ key }) => key.split("/")[3]),
    ["groups"],
  );
});

test("a parent succeeds if it cannot release its members, which a worker then deletes", async () => {
  const { world, run, store, work, begin, members } = scenario();
  onWrite(store, (writes) => {
    if (writes.some(({ key, ignoreValue }) => ignoreValue && key.startsWith("task/row//t/")))
      throw new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "permission denied");
  });
  assert.equal(await run((await begin()).result()), 3);
  await world.advance(1.5 * DAY);
  assert.equal(await members(), 3);
  await work();
  assert.equal(await members(), 0);
});

const isEndOf = (type, writes) =>
  writes.some(({ key, value }) => key.startsWith(`task/${type}//t/`) && value?.startsWith('{"state":"done"'));

test("a parent is done although its client closes before the members are released", async () => {
  const { world, run, row, submit, startParent } = scenario({ parentOptions: { attempts: 1 } });
  row.work(() => 1);
  const { q, store } = startParent();
  const releasing = Promise.withResolvers();
  onWrite(store, (writes) => {
    if (!writes.some(({ key, ignoreValue }) => ignoreValue && key.startsWith("task/row//t/"))) return undefined;
    releasing.resolve();
    return new Promise(() => undefined);
  });
  const task = await submit({ waits: true });
  await run(task.send("repaired", true));
  await run(releasing.promise);
  await run(q.close());
  startParent();
  await world.advance(5_000);
  assert.equal((await run(task.status())).state, "done");
});

test("a parent that fails because its outcome is refused keeps the results", async () => {
  const { world, run, store, begin, members } = scenario();
  onWrite(store, (writes) => {
    if (isEndOf("import", writes))
      throw new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "permission denied");
  });
  await assert.rejects(run((await begin()).result()), { code: "TASK_FAILED" });
  await world.advance(3 * DAY);
  assert.equal(await members(), 3);
});

test("a client that closes as soon as it has the parent's result releases the members", async () => {
  const { world, run, connect, startParent, members } = scenario();
  const { q, store, row, imports } = startParent(connect());
  row.work(() => 1);
  onWrite(store, (writes) =>
    puts(writes, /^task\/row\/\/t\//) ? new Promise((resolve) => store.clock.after(1_000, resolve)) : undefined,
  );
  await run(imports.run({}).then(() => q.close()));
  await world.advance(1.5 * DAY);
  assert.equal(await members(), 0);
});

test("released members get their workers' day, whatever keepMs the parent's client gives their type", async () => {
  const { world, run, connect, startParent, begin, members } = scenario();
  const task = await begin({ waits: true });
  const client = connect();
  const { worker } = startParent({ ...client, row: client.q.tasks.type("row", { keepMs: 10_000 }) });
  await run(task.send("repaired", true));
  await run(task.result().then(() => worker.drain()));
  await world.advance(HOUR);
  assert.equal(await members(), 3);
});

test("a member still lists a late message after its parent has succeeded", async () => {
  const { run, store, connect, begin, work } = scenario();
  const other = connect();
  let member;
  onWrite(store, (writes) => {
    if (member !== undefined || !isEndOf("row", writes)) return undefined;
    const { key } = writes.find((write) => write.key.startsWith("task/row//t/"));
    member = other.row.handle(decodeURIComponent(key.slice("task/row//t/".length)));
    return member.send("late", 1);
  });
  const task = await begin({ waits: true });
  await work(60_000);
  await run(task.send("repaired", true));
  await work();
  assert.equal(await run(task.result()), 3);
  assert.equal((await run(member.status({ details: true }))).pendingMessages?.length, 1);
});

test("members that return nothing, or have their own limit, expire while the parent waits", async () => {
  const limits = [{ keepMs: DAY }, { keepLatest: { done: 100 } }];
  for (const options of [{ resultOf: () => undefined }, ...limits.map((rowOptions) => ({ rowOptions }))]) {
    const { world, begin, members } = scenario(options);
    await begin({ waits: true });
    assert.equal(await members(), 3);
    await world.advance(1.5 * DAY);
    assert.equal(await members(), 0);
  }
});

test("a task of another type with a member's ID expires as usual", async () => {
  const { world, run, q, begin } = scenario();
  const [{ id }] = await run(Array.fromAsync((await begin()).group("rows").list()));
  const mail = q.tasks.define("mail", () => "sent");
  const worker = mail.start();
  await run(mail.submit(null, { id }).then((handle) => handle.result()));
  await run(worker.drain());
  await world.advance(1.5 * DAY);
  assert.equal(await run(mail.count({ state: "done" })), 0);
});
