/** State that only 0.13 and later write: a task that waits for its paused key, and a call that has lost a race. */
import assert from "node:assert/strict";
import { DECADES_MS, notAgain, type Scenario, suspend, until, WAIT } from "./scenario.ts";

const PER_KEY = { perKey: { concurrency: 1, holdWhileWaiting: true } };

/** The worker stays, because its stop would wake the task. So the store also has its ID, with the hash of its settings. */
export const pausedHolder: Scenario = {
  async write({ q, name }) {
    const type = q.tasks.type(name, PER_KEY);
    await type.submitAll(["holder", "next"].map((id) => ({ input: id, id, key: "tenant" })));
    const pause = () => type.setLimits("tenant", { pausedUntil: Date.now() + DECADES_MS });
    type.work(async (_, task) => {
      await task.step("pause", pause);
      await task.sleep("nap", 1_000);
    });
    await until("the holder waits for its key", async () => {
      const { stage, heldBy } = await type.handle("holder").status({ details: true });
      assert.deepEqual([stage, heldBy?.cause], ["delayed", "pause"]);
    });
  },
  async resume({ q, name }) {
    const [type, ran] = [q.tasks.type(name, PER_KEY), []];
    await type.setLimits("tenant", { pausedUntil: null });
    await using _worker = type.work(async (input, task) => {
      await task.step("pause", input === "holder" ? notAgain : () => undefined);
      await task.sleep("nap", 1);
      ran.push(input);
    });
    await type.handle("next").result(WAIT);
    assert.deepEqual(ran, ["holder", "next"]);
  },
};

const order = (q, name, { choose, charge }) =>
  q.tasks.define(name, async (_, task) => {
    await task.race([task.call("quote", q.tasks.type(`${name}-quote`), null), task.step("default", choose)]);
    await task.receive("go");
    return await task.step("charge", charge);
  });

export const lostCall: Scenario = {
  async write({ q, name }) {
    await suspend(order(q, name, { choose: () => null, charge: notAgain }), ["order"], { labels: { tenant: name } });
  },
  async resume({ q, name }) {
    const type = order(q, name, { choose: notAgain, charge: () => q.tasks.cancelAll({ labels: { tenant: name } }) });
    await using _worker = type.start();
    await type.handle("order").send("go", true);
    assert.equal(await type.handle("order").result(WAIT), 1);
    assert.equal(await q.tasks.type(`${name}-quote`).count({ state: "cancelled" }), 1);
  },
};
