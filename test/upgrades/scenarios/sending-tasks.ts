/** State that only 0.11 and later releases write: the tasks of `tx.send`, delivered and waiting. */
import assert from "node:assert/strict";
import { type Scenario, until, WAIT } from "./scenario.ts";

const order = (q, name) =>
  q.tasks.define(name, async (_, task) => [await task.receive("m"), await task.receive("m"), await task.receive("m")]);

export const sendingTasks: Scenario = {
  needsPostgres: true,
  async write({ q, name, pool }) {
    const type = order(q, name);
    const task = await type.submit(null, { id: "t" });
    const send = async (value, id) => {
      const client = await pool.connect();
      await client.query("BEGIN");
      const sending = await q.inTransaction(client).send(task, "m", value, { id, labels: { tenant: name } });
      await client.query("COMMIT");
      client.release();
      return sending;
    };
    const worker = type.start();
    await (await send("delivered", "first")).result(WAIT);
    await worker.drain();
    const waiting = [await send("repeated", "first"), await send(2n, "second"), await send("last", "third")];
    // This moves the rows from the inbox into the store.
    for (const sending of waiting) await sending.status();
    return JSON.stringify(waiting.map(({ id }) => id));
  },
  async resume({ q, name, saved }) {
    const [type, sendings] = [order(q, name), q.tasks.type(`${name}/tx.send`)];
    await using _worker = type.start();
    assert.deepEqual(await type.handle("t").result(WAIT), ["delivered", 2n, "last"]);
    assert.deepEqual(
      await Promise.all(JSON.parse(saved).map((id) => sendings.handle(id).result(WAIT))),
      [true, false, false].map((duplicate) => ({ duplicate })),
    );
    assert.equal(await sendings.count({ labels: { tenant: name } }), 4);
  },
};

/** Since 0.13, a message of `tx.send` has the labels of its sending. */
export const unreceivedMessage: Scenario = {
  needsPostgres: true,
  async write({ q, name, pool }) {
    const type = order(q, name);
    const task = await type.submit(null, { id: "t" });
    const client = await pool.connect();
    await client.query("BEGIN");
    const sending = await q.inTransaction(client).send(task, "other", 1n, { labels: { tenant: name } });
    await client.query("COMMIT");
    client.release();
    const worker = type.start();
    await sending.result(WAIT);
    await worker.drain();
  },
  async resume({ q, name }) {
    const type = order(q, name);
    await using _worker = type.start();
    for (const value of [1, 2, 3]) await type.handle("t").send("m", value);
    await type.handle("t").result(WAIT);
    const failed = () => q.tasks.type(`${name}/tx.send`).count({ state: "failed", labels: { tenant: name } });
    await until("the message is a failed delivery", async () => assert.equal(await failed(), 1));
  },
};
