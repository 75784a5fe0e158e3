/** State that only 0.13 and later releases write: the checkpoints of failed tasks. */
import assert from "node:assert/strict";
import { type Scenario, WAIT } from "./scenario.ts";

const STATES = { small: { at: 8n }, large: "x".repeat(40_000) };

export const keptCheckpoints: Scenario = {
  async write({ q, name }) {
    const type = q.tasks.type(name, { attempts: 1 });
    const worker = type.work((id, task) => task.checkpoint(STATES[id]).then(() => Promise.reject(new Error("down"))));
    worker.on("failed", () => undefined);
    for (const id of Object.keys(STATES)) await assert.rejects((await type.submit(id, { id })).result(WAIT), /down/);
    await worker.drain();
  },
  async resume({ q, name, hasLeases }) {
    if (!hasLeases) return;
    const type = q.tasks.type(name, { attempts: 1 });
    await using _worker = type.work((_, task) => task.state);
    for (const [id, state] of Object.entries(STATES)) {
      await assert.rejects(type.handle(id).retry(), /has a checkpoint/);
      await type.handle(id).retry({ keepCheckpoint: true });
      assert.deepEqual(await type.handle(id).result(WAIT), state);
    }
  },
};
