/** The checkpoints of failed tasks, beside workers and clients of the latest release. */
import assert from "node:assert/strict";
import { fail, scenario, work } from "../../jobs/unique-cases.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const skip = missingHistory(LATEST);
const released = skip ? null : await importLatest("./core");

function mixed(name, state, body) {
  const run = async ({ q }, world) => {
    const type = q.tasks.type("t", { attempts: 1 });
    const worker = work(type, (_, task) => task.checkpoint(state).then(fail));
    const handle = await type.submit(null, { id: "a" });
    await assert.rejects(handle.result());
    await worker.drain();
    await body(handle, new released.Quorate(world.client().store).tasks.type("t", { attempts: 1 }), type);
    assert.equal(await q.kv.count({ prefix: "task/t//h/" }), 0);
  };
  scenario(`${LATEST}: ${name}`, run, { skip });
}

for (const state of [8, "x".repeat(40_000)]) {
  mixed(`its worker continues from a kept ${typeof state}, and deletes it`, state, async (handle, old) => {
    await handle.retry({ keepCheckpoint: true });
    work(old, (_, task) => task.state);
    assert.equal(await handle.result(), state);
  });
}

mixed("a checkpoint that its retry has dropped does not come back", 8, async (handle, old, type) => {
  await old.handle("a").retry({ keepCheckpoint: false });
  const worker = work(old, fail);
  await assert.rejects(handle.result());
  await worker.drain();
  await handle.retry({ keepCheckpoint: true });
  work(type, (_, task) => task.state);
  assert.equal(await handle.result(), null);
});
