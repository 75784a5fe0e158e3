import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { bytes, json } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { CHANGED, type DashboardUnderTest, startDashboard } from "./fixture.ts";
import { failTasks, rejectMessages } from "./work-data.ts";

describe("dashboard routes for queues, topics, tasks and schedules", () => {
  let d: DashboardUnderTest;
  before(async () => {
    d = await startDashboard();
  });
  after(() => d.close());

  for (const count of [1, 32]) {
    it(`replays binary dead letters of a queue with ${count} partitions`, async () => {
      const name = `lanes/${count}`;
      const queue = d.q.queue(name, { partitions: count, codec: bytes });
      await queue.send(Uint8Array.of(0, 255), { key: "customer" });
      await rejectMessages(queue.consumer(), 1, "bad");
      const { rows } = await d.call("listDeadLetters", { name });
      assert.deepEqual(rows[0]?.body, { text: "00 ff", format: "hex", size: 2, truncated: false });
      const replay = { name, operation: "replay", id: rows[0].id, asOf: rows[0].asOf } as const;
      await d.call("settleDeadLetter", replay);
      await assert.rejects(d.call("settleDeadLetter", replay), CHANGED);
      await d.call("setQueuePaused", { name, paused: true, pauseRevision: 0 });
      assert.partialDeepStrictEqual(await d.call("getQueue", { name }), { depth: 1, dead: 0, paused: true });
      const { pauseRevision } = await d.call("getQueue", { name });
      await d.call("setQueuePaused", { name, paused: false, pauseRevision });
      await using consumer = queue.consumer();
      assert.deepEqual([...((await consumer.receive())[0]?.value ?? [])], [0, 255]);
    });

    it(`shows lag and pages through dead letters of a topic with ${count} partitions`, async () => {
      const source = { name: `partitions/${count}`, group: "büro/1" };
      const topic = d.q.topic(source.name, { partitions: count, codec: json<number>() });
      const group = topic.group(source.group);
      await group.create();
      await Promise.all(Array.from({ length: 27 }, (_, n) => topic.publish(n, { key: `k${n}` })));
      const { rows } = await d.call("listTopics", { search: source.name });
      assert.deepEqual([rows[0]?.partitions, rows[0]?.groups.rows[0]?.messages], [count, 27]);
      await rejectMessages(group.consumer(), 27, "bad");
      const first = await d.call("listDeadLetters", source);
      const second = await d.call("listDeadLetters", { ...source, after: first.next ?? "" });
      assert.deepEqual([first.rows.length, second.rows.length, second.next], [25, 2, null]);
      const last = second.rows[1];
      assert.ok(last);
      await d.call("settleDeadLetter", { ...source, operation: "replay", id: last.id, asOf: last.asOf });
      await using consumer = group.consumer();
      assert.equal(String((await consumer.receive())[0]?.value), last.body?.text);
    });
  }

  it("viewing a queue, topic or task type that does not exist does not create it", async () => {
    const name = "unused";
    assert.equal((await d.call("getQueue", { name })).depth, 0);
    assert.equal((await d.call("getTopic", { name })).groupCount, 0);
    assert.deepEqual((await d.call("listDeadLetters", { name, group: "g" })).rows, []);
    await assert.rejects(d.call("getTopicGroup", { name, group: "g" }), { status: 404 });
    await assert.rejects(d.call("getTask", { type: name, id: "1" }), { status: 404 });
    for (const list of ["listQueues", "listTopics", "listTaskTypes"] as const)
      assert.deepEqual((await d.call(list, { search: name })).rows, []);
  });

  it("truncates a large task input, and reports its full size", async () => {
    await d.q.tasks.type("large").submit("x".repeat(500_000), { id: "1" });
    const { input } = await d.call("getTask", { type: "large", id: "1" });
    assert.deepEqual([input?.text.length, input?.size, input?.truncated], [16_384, 500_002, true]);
  });

  it("shows an encoded task input as JSON", async () => {
    await d.q.tasks.type("encoded", { codec: structured() }).submit(new Map([["cents", 5n]]), { id: "1" });
    const { input } = await d.call("getTask", { type: "encoded", id: "1" });
    assert.deepEqual(JSON.parse(input.text), [["cents", "5"]]);
  });

  it("lists tasks newest first, with a short and readable preview of the input", async () => {
    const type = d.q.tasks.type("preview", { codec: structured() });
    await type.submit({ at: new Date(0), cents: 5n }, { id: "b" });
    await type.submit("😀".repeat(500), { id: "a" });
    const { tasks } = await d.call("listTasks", { type: "preview" });
    assert.deepEqual(
      tasks.map(({ input }) => input),
      [`"${"😀".repeat(99)}…`, '{"at":"1970-01-01T00:00:00.000Z","cents":"5"}'],
    );
  });

  it("decodes a dead letter of the structured codec", async () => {
    const queue = d.q.queue("structured", { codec: structured() });
    await queue.send(new Set([1n]));
    await rejectMessages(queue.consumer(), 1, "bad");
    const { rows } = await d.call("listDeadLetters", { name: "structured" });
    assert.deepEqual(JSON.parse(rows[0].body.text), ["1"]);
  });

  it("flags a type or queue that has waiting work and no worker, unless it is paused", async () => {
    const name = "unattended";
    const [type, queue] = [d.q.tasks.type(name), d.q.queue(name)];
    const flags = async () =>
      [await d.call("getTaskType", { type: name }), await d.call("getQueue", { name })].map((row) => row.lacksWorker);
    assert.deepEqual(await flags(), [false, false]);
    await Promise.all([type.submit(0, { delayMs: 1e9 }), queue.send("", { delayMs: 1e9 })]);
    assert.deepEqual(await flags(), [false, true]);
    await type.submit(0);
    assert.deepEqual(await flags(), [true, true]);
    await Promise.all([type.pause(), queue.pause()]);
    assert.deepEqual(await flags(), [false, false]);
    await Promise.all([type.resume(), queue.resume()]);
    await using _worker = type.work(() => null, { concurrency: 2 });
    await using _processor = queue.process(async () => null);
    await eventually("both have a worker", async () => assert.deepEqual(await flags(), [false, false]), {
      withinMs: 30_000,
    });
    const { rows } = await d.call("listWorkers", { search: name });
    assert.partialDeepStrictEqual(rows, [
      { pid: process.pid, concurrency: 3, work: [{ kind: "task" }, { kind: "queue" }] },
    ]);
  });

  it("counts tasks that are blocked or not due as waiting, but not as backlog", async () => {
    const name = "staged";
    const type = d.q.tasks.type(name);
    const backlog = async () => (await d.call("getOverview", {})).backlog.filter((row) => row.name === name);
    await type.submitAll(["a", "b"].map((id) => ({ id, input: null, delayMs: 3_600_000 })));
    const row = await d.call("getTaskType", { type: name });
    assert.partialDeepStrictEqual(row, {
      counts: { waiting: 2 },
      lacksWorker: false,
      stages: { counts: { delayed: 2 }, oldestReadyMs: null },
    });
    assert.deepEqual(await backlog(), []);

    await type.submit(null, { id: "c" });
    await type.submit(null, { id: "d", after: [type.handle("c")] });
    const rows = await backlog();
    assert.partialDeepStrictEqual(rows, [{ waiting: 4, backlog: 1, lacksWorker: true }]);
    assert.equal(typeof rows[0]?.oldestReadyMs, "number");
    const { tasks } = await d.call("listTasks", { type: name, stage: "ready" });
    assert.deepEqual(
      tasks.map(({ id, stage }) => [id, stage]),
      [["c", "ready"]],
    );
    assert.equal((await d.call("getTask", { type: name, id: "d" })).stage, "blockedByDependencies");
  });

  it("the overview has the ten latest failures of all types", async () => {
    for (let n = 0; n < 11; n++) await failTasks(d.q, `failing-${n}`, ["first"], "down");
    await failTasks(d.q, "failing-1", ["second"], "down");
    const { failures, failedTasks } = await d.call("getOverview", {});
    assert.equal(failedTasks, 12);
    assert.deepEqual(
      failures.map(({ type, id }) => `${type} ${id}`),
      ["failing-1 second", ...[10, 9, 8, 7, 6, 5, 4, 3, 2].map((n) => `failing-${n} first`)],
    );
  });

  it("ignores another program's keys that look like a task type or queue without a name", async () => {
    const load = () => Promise.all([d.call("getOverview", {}), d.q.queueNames(), d.q.workers()]);
    const [{ failedTasks }, names] = await load();
    await Promise.all(["task///x", "queue///x"].map((key) => d.q.kv.put(key, "x")));
    const [overview, namesAfter] = await load();
    assert.deepEqual([overview.failedTasks, namesAfter], [failedTasks, names]);
  });

  it("returns each task of a dependency graph once, including cycles and unknown tasks", async () => {
    const type = d.q.tasks.type("graph");
    await type.submit(0, { id: "a", after: [type.handle("b"), type.handle("missing")] });
    await type.submit(0, { id: "b", after: [type.handle("a"), type.handle("missing")] });
    const { nodes } = await d.call("getTaskGraph", { type: "graph", id: "a" });
    assert.deepEqual(
      nodes.map((node) => `${node.id} ${node.state} [${node.after.join()}]`),
      ["a blocked [1,2]", "b blocked [0,2]", "missing unknown []"],
    );
  });

  it("searches schedule names case-insensitively, and paginates the results", async () => {
    await Promise.all(
      Array.from({ length: 26 }, (_, n) => d.q.schedules.put(`Report-${n + 10}`, { cron: "@daily", task: "report" })),
    );
    const { next } = await d.call("listSchedules", { search: "rePORT" });
    const second = await d.call("listSchedules", { search: "rePORT", after: next ?? "" });
    assert.deepEqual([second.rows.map(({ name }) => name), second.next], [["Report-35"], null]);
  });
});
