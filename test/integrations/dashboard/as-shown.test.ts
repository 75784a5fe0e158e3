/** The dashboard's routes change only what a page has shown, change it once, and store what was typed. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { z } from "zod";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { CHANGED, caller, countFailed, type DashboardUnderTest, startDashboard } from "./fixture.ts";
import { failTasks, rejectMessages } from "./work-data.ts";

let d: DashboardUnderTest;
before(async () => {
  d = await startDashboard();
});
after(() => d.close());

const shown = ({ type, id, state, asOf }) => ({ type, id, state, asOf });

test("an action leaves a task alone that has finished, failed again or been replaced since it was shown", async () => {
  const { q, call } = d;
  const type = q.tasks.type("charge");
  await failTasks(q, "charge", ["again", "done", "same"], "declined");
  for (const id of ["finished", "replaced"]) await type.submit(null, { id, delayMs: 3_600_000 });
  const { tasks } = await call("listTasks", { type: "charge" });
  const row = Object.fromEntries(tasks.map((task) => [task.id, shown(task)]));
  const counted = (await call("findTasks", { type: "charge" })).tasks.map(({ id, state, asOf }) => ({
    id,
    state,
    asOf,
  }));

  await type.handle("replaced").cancel();
  await type.handle("replaced").remove();
  await type.submit(null, { id: "replaced", delayMs: 3_600_000 });
  await using _worker = type.work((_, { id }) => assert.equal(id, "done"), { replace: true }).on("failed", () => {});
  await type.handle("finished").cancel();
  for (const id of ["again", "done"]) await type.handle(id).retry();
  await type.handle("done").result();
  await assert.rejects(type.handle("again").result(), { code: "TASK_FAILED" });

  for (const id of ["again", "done"])
    for (const operation of ["retry", "remove"])
      await assert.rejects(call("changeTask", { ...row[id], operation }), CHANGED);
  await assert.rejects(call("changeTask", { ...row.replaced, operation: "cancel" }), CHANGED);
  await assert.rejects(call("runTaskNow", row.replaced), CHANGED);
  assert.equal((await call("changeTasks", { type: "charge", tasks: counted, operation: "remove" })).changed, 1);
  assert.deepEqual(await Array.fromAsync(type.list(), ({ id }) => id), ["again", "done", "finished", "replaced"]);
});

test("an action on all failed tasks leaves those that have failed since the count", async () => {
  const { q, call } = d;
  const type = q.tasks.type("refund");
  await failTasks(q, "refund", ["a1", "a2", "b1"], "declined");
  await type.submit(null, { id: "a3" });
  const filter = { type: "refund", prefix: "a" };
  const counted = await countFailed(call, filter);
  assert.equal(counted.tasks.length, 2);
  const change = async (operation, prefix) => (await call("changeTasks", { ...counted, prefix, operation })).changed;
  await failTasks(q, "refund", ["a0", "a3"], "declined");
  assert.equal(await change("retry", "a1"), 1);
  await failTasks(q, "refund", ["a1"], "declined");
  assert.equal(await change("retry", "a1"), 0);
  assert.equal(await change("remove", "a"), 1);
  assert.deepEqual(await Array.fromAsync(type.list({ state: "failed" }), ({ id }) => id), ["a0", "a1", "a3", "b1"]);
});

for (const kind of ["queue", "topic"]) {
  test(`the dead letters of a ${kind} that arrive or return after the count are kept`, async () => {
    const { q, call } = d;
    const source = kind === "queue" ? { name: "mail" } : { name: "mail", group: "g" };
    const receiver = kind === "queue" ? q.queue("mail") : q.topic("mail").group("g");
    const send = (text) => (kind === "queue" ? q.queue("mail").send(text) : q.topic("mail").publish(text));
    for (const text of ["returns", "stays"]) await send(text);
    await rejectMessages(receiver.consumer(), 2, "bounced");
    const { rows } = await call("listDeadLetters", source);
    const { id, asOf: shownAt } = rows.find(({ body }) => body.text.includes("returns"));
    const { count, asOf } = await call("countDeadLetters", source);
    assert.equal(count, 2);
    const replay = () => call("settleDeadLetter", { ...source, operation: "replay", id, asOf: shownAt });
    await replay();
    await send("new");
    await rejectMessages(receiver.consumer(), 2, "bounced");
    await assert.rejects(replay(), CHANGED);
    assert.equal(await call("settleAllDeadLetters", { ...source, operation: "drop", asOf }), 1);
    assert.equal(await call("settleAllDeadLetters", { ...source, operation: "replay", asOf }), 0);
    const left = await Array.fromAsync(receiver.deadLetters.list(), ({ value }) => value);
    assert.deepEqual(new Set(left), new Set(["new", "returns"]));
  });
}

for (const overlap of ["allow", "skip"]) {
  test(`a repeated run of a schedule with overlap ${overlap} submits one task, even once that has finished`, async () => {
    const { q, call } = d;
    await q.schedules.put(overlap, { cron: "0 3 * * *", task: overlap, overlap });
    const [{ digest }] = (await call("listSchedules", { search: overlap })).rows;
    const run = { name: overlap, digest, runId: await call("newRunId", {}) };
    const first = await call("triggerSchedule", run);
    assert.equal(first.duplicate, false);
    assert.deepEqual(await call("triggerSchedule", run), { ...first, duplicate: true });
    await q.tasks.type(overlap).handle(first.id).cancel();
    assert.deepEqual(await call("triggerSchedule", run), { ...first, duplicate: true });
    assert.equal((await call("triggerSchedule", { ...run, runId: await call("newRunId", {}) })).duplicate, false);
    assert.equal(await q.tasks.type(overlap).count(), 2);
  });
}

test("a submission is checked against the client's schema, and a repetition is told from another task", async (t) => {
  const { q } = d;
  const type = q.tasks.type("resize", { schema: z.object({ width: z.number(), unit: z.string().default("px") }) });
  const server = await serveDashboard({ host: "127.0.0.1", port: 0 }, { client: q });
  t.after(() => server.close());
  const call = caller(server.url);
  const submit = (input, key?) => call("submitTask", { type: "resize", id: "1", input, key });
  await assert.rejects(submit('{"width":"9"}'), { code: "INVALID_ARGUMENT", message: /schema: width/ });
  assert.equal(await call("isKnownName", { kind: "task", name: "resize" }), false);
  assert.equal((await submit('{"width":9}', "acme")).duplicate, false);
  assert.deepEqual((await type.handle("1").status({ details: true })).input, { width: 9 });
  assert.equal((await submit('{ "width": 9 }', "acme")).duplicate, true);
  await assert.rejects(submit('{"width":8}', "acme"), { status: 409 });
  await assert.rejects(submit('{"width":9}'), { status: 409 });

  await type.handle("1").cancel();
  const isKnown = (name) => call("isKnownName", { kind: "task", name });
  assert.deepEqual(await Promise.all(["resize", "resize ", "resiz"].map(isKnown)), [true, false, false]);
  const hasKey = (key) => call("isKnownTaskKey", { type: "resize", key });
  assert.deepEqual(await Promise.all(["acme", "acme ", "acm"].map(hasKey)), [true, false, false]);
});
