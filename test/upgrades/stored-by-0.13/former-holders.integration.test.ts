/** Release 0.13 has neither written nor deleted the entries of a unique key's former holders. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../../jobs/program.ts";
import { FINISHED, hang, markers, scenario, work } from "../../jobs/unique-cases.ts";
import { checkOut, importEntryPoint, missingHistory, V0_13 } from "../releases.ts";

const [RELEASE] = V0_13;
const skip = missingHistory(RELEASE);
const released = skip ? null : await importEntryPoint(checkOut(RELEASE, ["src", "package.json"]), "./core");
const REPLACING = { unique: { ...FINISHED.unique, onConflict: "replace" } } as const;

for (const [name, remove] of Object.entries({
  "the next task": (q, world) => world.runUntil((work(q.tasks.type("t"), () => 1), q.tasks.type("t").run(2, FINISHED))),
  "erase()": (q, world) => world.runUntil(q.tasks.erase({ labels: { user: "a" } })),
  "a worker's sweep": (q, world) => (work(q.tasks.type("t"), () => 1), world.advance(700_000)),
})) {
  test(`${name} deletes the entry of a former holder that a worker of 0.13 has ended`, { skip }, async () => {
    const world = new MemoryWorld();
    const { q } = addClient(world);
    const worker = work(new released.Quorate(world.client().store).tasks.type("t"), hang);
    const first = await world.runUntil(q.tasks.type("t").submit(1, { ...FINISHED, labels: { user: "a" } }));
    await world.advance(100);
    await assert.rejects(world.runUntil(first.cancel().then(() => first.result())), { code: "TASK_CANCELLED" });
    await world.runUntil(worker.drain());
    assert.equal(await world.runUntil(markers(q)), 1);
    await remove(q, world);
    assert.equal(await world.runUntil(markers(q)), 0);
  });
}

scenario(
  "the successor of a task that 0.13 has submitted waits for the cleanup of the one that this replaced",
  async ({ q, sleep }, world) => {
    const [type, old] = [q, new released.Quorate(world.client().store)].map(({ tasks }) => tasks.type("t"));
    const events = [];
    const handler = async (input, task) => {
      if (input !== "a") return void events.push(input);
      task.onCancel("undo", async () => void (await sleep(8_000), events.push("undone")));
      await task.receive("never");
    };
    work(type, handler, { concurrency: 4 });
    for (const input of ["a", "b"]) await old.submit(input, REPLACING).then(() => sleep(1_000));
    await (await type.submit("c", REPLACING)).result();
    assert.deepEqual(events, ["undone", "c"]);
  },
  { skip },
);
