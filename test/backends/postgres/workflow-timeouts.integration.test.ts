/** `tx.send` with timeouts, failures and stopped workers. `SEED=n` runs another mix. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { NonRetryableError } from "../../../src/work/handlers/non-retryable.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, until, WAIT } from "./inbox-fixture.ts";

const SEEDS = process.env.SEED === undefined ? [1, 2] : [Number(process.env.SEED)];
const ORDERS = 24;

describe("the timeouts of workflows that get tx.send", { skip: missing(POSTGRES), timeout: 600_000 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());

  test("a row behind a backlog in the inbox wins, and a transaction that is still open holds nothing", async (t) => {
    const { q, open, schema, connection } = await openSchema(t, server.connectionString);
    const orders = q.tasks.type("order");
    const [early, late] = [await orders.submit(null), await orders.submit(null)];
    const [lock, uncommitted] = [await connection(), await connection()];
    await uncommitted.query("BEGIN");
    await q.inTransaction(uncommitted).send(late, "paid", "late");
    await q.close();
    const sender = await open();
    // No client can move a locked row, or those behind it.
    const client = await connection();
    await client.query("BEGIN");
    const tx = sender.inTransaction(client);
    await tx.submitAll(
      sender.tasks.type("filler"),
      Array.from({ length: 600 }, () => ({ input: null })),
    );
    await tx.send(sender.tasks.type("order").handle(early.id), "paid", "early");
    await sender.close();
    await client.query("COMMIT");
    await lock.query(`BEGIN; SELECT FROM ${schema}.inbox ORDER BY id LIMIT 1 FOR UPDATE`);
    const type = (await open()).tasks.define("order", (_, task) => task.receive("paid", { timeoutMs: 0 }));
    type.start({ concurrency: 2 });
    await until("both wait", async () => (await type.count({ stage: "suspended" })) === 2);
    await lock.query("ROLLBACK");
    assert.deepEqual(
      [await type.handle(early.id).result(WAIT), await type.handle(late.id).result(WAIT)],
      ["early", null],
    );
    await uncommitted.query("ROLLBACK");
  });

  for (const seed of SEEDS) {
    test(`a message wins if it is committed in time, and loses if it is late, seed ${seed}`, async (t) => {
      // Late messages are reported.
      t.mock.method(process, "emitWarning", () => undefined);
      const random = new SeededRandom(seed);
      const below = (limit) => random.uint32() % limit;
      const { q, open, transact } = await openSchema(t, server.connectionString);
      const repaired = new Set();
      const handler = async ({ fails, isRace, timeoutMs }, task) => {
        await task.step("mail", () => {
          if (fails && !repaired.has(task.id)) throw new NonRetryableError("the mail server is down");
        });
        const limit = () => task.sleep("limit", timeoutMs).then(() => null);
        return await (isRace ? Promise.race([limit(), task.receive("paid")]) : task.receive("paid", { timeoutMs }));
      };
      const orders = q.tasks.type("order");

      let isRunning = true;
      const startWorker = async () => {
        const client = await open();
        const worker = client.tasks.type("order").work(handler, { concurrency: 4 });
        return { client, worker: worker.on("failed", () => undefined) };
      };
      const stops = Array.from({ length: 50 }, () => [300 + below(600), below(2) === 0, 500 + below(1_500)]);
      const deploys = (async () => {
        for (const [upMs, drains, downMs] of stops) {
          const { client, worker } = await startWorker();
          await sleep(upMs);
          if (!isRunning) return;
          if (drains) await worker.drain();
          await client.close();
          await sleep(downMs);
        }
      })();

      const fateOf = async (plan, at) => {
        const { fails, isRace, timeoutMs, startMs, sendMs, retryMs, isCommitted } = plan;
        await sleep(startMs);
        const order = await orders.submit({ fails, isRace, timeoutMs }, { id: `order-${at}` });
        if (fails) await assert.rejects(order.result(WAIT), { code: "TASK_FAILED" });
        const retrying = sleep(retryMs).then(() => fails && repaired.add(order.id) && order.retry());
        await sleep(sendMs);
        const calledAt = Date.now();
        const send = async (tx) => {
          // These delay the payment's delivery.
          for (let note = 0; note < plan.notes; note++) await tx.send(order, "note", note);
          await tx.send(order, "paid", at);
        };
        await transact(send, { end: isCommitted ? "COMMIT" : "ROLLBACK" });
        const committedAt = Date.now();
        await retrying;
        return { order, at, plan, calledAt, committedAt };
      };
      const plans = Array.from({ length: ORDERS }, () => ({
        fails: below(3) === 0,
        isRace: below(2) === 0,
        timeoutMs: 100 + below(1_200),
        startMs: below(2_000),
        sendMs: below(2_500),
        retryMs: below(3_000),
        isCommitted: below(8) > 0,
        notes: below(5),
      }));
      const fates = await Promise.all(plans.map(fateOf)).finally(() => (isRunning = false));
      await deploys;
      await startWorker();

      const counts = { inTime: 0, late: 0, either: 0 };
      for (const { order, at, plan, calledAt, committedAt } of fates) {
        const result = await order.result(WAIT);
        const { steps } = await order.status({ details: true });
        const dueAt = steps.find(({ name }) => name === (plan.isRace ? "limit" : "paid")).startedAt + plan.timeoutMs;
        const story = JSON.stringify({ at, ...plan, calledAt, committedAt, dueAt, result });
        const kind = !plan.isCommitted || calledAt > dueAt ? "late" : committedAt < dueAt ? "inTime" : "either";
        counts[kind] += 1;
        assert.ok({ inTime: [at], late: [null], either: [at, null] }[kind].includes(result), story);
      }
      t.diagnostic(JSON.stringify(counts));
      assert.ok(counts.inTime > 0 && counts.late > 0);
    });
  }
});
