/** A program that uses no entity pays nothing for them, and its own keys under `entity/` stay its own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LATEST, missingHistory } from "../releases.ts";
import { loadVersions, record } from "./recorder.ts";

async function program({ producer: q, worker, see, library }) {
  const codec = library.encrypted({ keys: [{ id: "1", secret: new Uint8Array(32).fill(1) }] });
  for (const key of ["entity/1", "entity/user//state/1", "entity/user//format"])
    await see(q.kv.put(key, "own").then(() => key));
  await q.kv.of(codec).put("entity/user//2", "secret");
  const job = q.tasks.type("job");
  worker.tasks.define("job", (input, task) => task.step("step", () => input)).start();
  await see(job.run(1));
  await q.transaction(async (tx) => {
    await tx.on(q.kv).put("entity/1", `${(await tx.on(q.kv).get("entity/1")).value} again`);
    await tx.on(job).submit(2);
  });
  await see(library.keyUsage(q));
  await see(library.encryptionReport(q));
  await see(Array.fromAsync(q.kv.range({ prefix: "entity/" }), ({ key }) => key));
  await see(q.kv.delete({ prefix: "entity/" }));
}

test(`a program without entities has the requests and results of ${LATEST}`, {
  skip: missingHistory(LATEST),
}, async () => {
  const [released, current] = await loadVersions();
  const expected = await record(released, program);
  assert.match(expected.outcomes.join(), /entity\/user\/\/state\/1/);
  assert.deepEqual(await record(current, program), expected);
});
