/** Runs examples/move-bullmq-jobs.js against BullMQ on a real Redis. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { moveJobs } from "../../examples/move-bullmq-jobs.js";
import { start } from "../../src/index.ts";
import { REDIS, RedisServer } from "../backends/redis/server.ts";
import { fromNpm } from "../support/install.ts";
import { missing } from "../support/programs.ts";

const BULLMQ = fromNpm("BullMQ", ["bullmq@6.9.14", "ioredis@6.2.0"]);
const DAY = 86_400_000;

describe("moving jobs from BullMQ", { skip: missing(REDIS) || missing(BULLMQ) }, () => {
  let [server, redis, bullmq, q, dataDir] = [];
  before(async () => {
    const require = createRequire(join(BULLMQ.directory, "main.js"));
    server = await RedisServer.start();
    bullmq = require("bullmq");
    redis = new (require("ioredis"))(server.url, { maxRetriesPerRequest: null });
    dataDir = mkdtempSync(join(tmpdir(), "quorate-bullmq-"));
    q = await start({ dataDir, sessionTtlMs: 120_000 });
  });
  after(async () => {
    redis?.disconnect();
    await Promise.all([q?.close(), server?.[Symbol.asyncDispose]()]);
    rmSync(dataDir, { recursive: true });
  });

  function open(t, name) {
    const queue = new bullmq.Queue(name, { connection: redis });
    const worker = new bullmq.Worker(name, null, { connection: redis });
    t.after(() => Promise.all([worker.close(true), queue.close()]));
    const type = q.tasks.type(name);
    const handleOf = (job) => type.handle(`bullmq-${job.id}-${job.timestamp}`);
    return { queue, worker, type, handleOf, move: () => moveJobs(queue, redis, type) };
  }

  test("an interrupted move is repeated, and each job runs once", async (t) => {
    const { queue, type, move } = open(t, "many");
    const options = [{}, { priority: 2_000_000 }, { delay: 1, timestamp: Date.now() - DAY }] as const;
    const jobs = Array.from({ length: 1_201 }, (_, at) => ({ name: "n", data: { at }, opts: options[at % 3] }));
    await queue.addBulk(jobs);
    const ran = [];
    await using _worker = type.work(({ data }) => void ran.push(data.at), { concurrency: 16 });
    let calls = 0;
    const submitAll = async (tasks) => {
      await type.submitAll(tasks);
      if (++calls === 2) throw new Error("killed");
    };
    await assert.rejects(moveJobs(queue, redis, { submitAll }), /killed/);
    assert.deepEqual(await move(), { moved: 701, left: [] });
    assert.deepEqual(await move(), { moved: 0, left: [] });
    for await (const { id } of type.list()) await type.handle(id).result();
    assert.deepEqual(
      ran.toSorted((a, b) => a - b),
      [...jobs.keys()],
    );
    assert.equal(await queue.count(), 0);
  });

  test("a job keeps its due time, priority and remaining attempts", async (t) => {
    const { queue, worker, type, handleOf, move } = open(t, "times");
    const timestamp = Date.now() - 10 * DAY;
    const retried = await queue.add("retried", {}, { timestamp, attempts: 3, backoff: DAY, priority: 2 });
    const active = await worker.getNextJob("token");
    await assert.rejects(move(), /still active/);
    await active.moveToFailed(new Error("again"), "token", false);
    const delayed = await queue.add("delayed", {}, { timestamp, delay: 40 * DAY });
    const changed = await queue.add("changed", {}, { timestamp, delay: 40 * DAY });
    await changed.changeDelay(2 * DAY);
    assert.equal((await move()).moved, 3);
    await using _worker = type.work(({ name }, { info }) => [name, info().priority, info().maxAttempts]);
    for (const [job, days, priority, attempts] of [
      [retried, 1, 7, 2],
      [delayed, 30, 5, 1],
      [changed, 2, 5, 1],
    ]) {
      const { dueAt } = await handleOf(job).status({ details: true });
      assert.ok(Math.abs(dueAt - Date.now() - days * DAY) < 600_000, job.name);
      await handleOf(job).reschedule({ delayMs: 0 });
      assert.deepEqual(await handleOf(job).result(), [job.name, priority, attempts]);
    }
  });

  test("schedulers and flows stay, and a job ID that is used again is a new task", async (t) => {
    const { queue, worker, type, move } = open(t, "rest");
    const flows = new bullmq.FlowProducer({ connection: redis });
    t.after(() => flows.close());
    const flow = { name: "parent", queueName: "rest", children: [{ name: "child", queueName: "rest" }] };
    await flows.add(flow);
    await (await worker.getNextJob("token")).moveToCompleted(1, "token", false);
    await flows.add(flow);
    await queue.upsertJobScheduler("nightly", { pattern: "0 3 * * *" });
    for (const timestamp of [1, 2]) {
      await queue.add("backup", {}, { jobId: "backup", timestamp });
      const { moved, left } = await move();
      assert.deepEqual([moved, left.length], [1, 4]);
    }
    assert.equal((await type.counts()).waiting, 2);
  });
});
