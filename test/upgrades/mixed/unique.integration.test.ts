/** Workers and clients of the latest release end tasks with unique keys. */
import assert from "node:assert/strict";
import {
  checkEnding,
  ENDINGS,
  FINISHED,
  fail,
  hang,
  markers,
  STARTED,
  scenario,
  work,
} from "../../jobs/unique-cases.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const skip = missingHistory(LATEST);
const released = skip ? null : await importLatest("./core");
const mixed = (name, body) =>
  scenario(`${LATEST}: ${name}`, (client, world) => body(client, new released.Quorate(world.client().store)), {
    skip,
  });

for (const options of [STARTED, FINISHED]) {
  const { until } = options.unique;
  for (const [name, ending] of Object.entries(ENDINGS))
    mixed(`${until}: ${name} frees the key`, (client, old) => checkEnding(client, old, options, ending));

  for (const [name, handler] of Object.entries({
    runs: hang,
    "backs off": fail,
    snoozes: () => released.snooze(9_000),
  })) {
    mixed(`${until}: the key of a task that ${name}`, async ({ q, sleep }, old) => {
      await q.tasks.type("t").submit(1, options);
      work(old.tasks.type("t"), handler);
      await sleep(100);
      assert.equal((await q.tasks.type("t").submit(2, options)).duplicate, until === "finished");
    });
  }
}

mixed("a later task with the holder's ID does not inherit its key", async ({ q }, old) => {
  const type = q.tasks.type("t");
  await type.submit(1, { id: "a", ...FINISHED });
  await old.tasks.type("t").purge({ state: "waiting" });
  await type.submit(2, { id: "a" });
  assert.deepEqual([await markers(q), (await type.submit(3, FINISHED)).duplicate], [0, false]);
});

mixed("markers of keys that are used once do not pile up, and a held one stays", async ({ q }, old) => {
  const type = q.tasks.type("t");
  const held = await type.submit(0, { ...FINISHED, delayMs: 3_600_000 });
  work(old.tasks.type("t"), () => 1);
  for (let round = 0; round < 40; round++) {
    const tasks = Array.from({ length: 25 }, (_, input) => ({
      input,
      unique: { key: `${round}.${input}`, until: "finished" },
    }));
    await Promise.all((await type.submitAll(tasks)).map((task) => task.result()));
  }
  assert.equal(await markers(q), 1);
  assert.equal((await type.submit(0, FINISHED)).id, held.id);
});

const REPLACING = { unique: { ...FINISHED.unique, onConflict: "replace" } } as const;

for (const isWorkerOlder of [true, false]) {
  const roles = isWorkerOlder ? "an older worker and a current client" : "a current worker and an older client";
  mixed(`with ${roles}, a successor waits for cleanups`, async ({ q, sleep }, old) => {
    const [worker, client] = (isWorkerOlder ? [old, q] : [q, old]).map(({ tasks }) => tasks.type("t"));
    const events = [];
    const handler = async (input, task) => {
      if (input !== "a") return void events.push(input);
      task.onCancel("undo", async () => void (await sleep(8_000), events.push("undone")));
      await task.receive("never");
    };
    work(worker, handler, { concurrency: 4 });
    for (const input of ["a", "b"]) await client.submit(input, REPLACING).then(() => sleep(1_000));
    await (await client.submit("c", REPLACING)).result();
    assert.deepEqual(events, ["undone", "c"]);
  });
}
