/** Release 0.10 does not know labels. What its workers and clients have left in the index must not match, or stay. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ALL, HOUR, ignore, labelled } from "../../jobs/management/labels-support.ts";
import { importRelease, skip } from "./release.ts";

const ann = { tenant: "t", customer: "ann" };

async function besideRelease() {
  const fixture = labelled();
  const { Quorate } = await importRelease();
  return { ...fixture, old: new Quorate(fixture.world.client().store).tasks };
}

test("a workflow that an old worker has suspended is still found, swept around, and erased whole", {
  skip,
}, async () => {
  const { world, run, q, old, start, found, entries } = await besideRelease();
  const handler = async (_, task) => (await task.receive("m"), task.info().labels);
  const worker = old.define("t", handler).start();
  const type = q.tasks.type("t");
  for (const id of ["cancelled", "purged", "resumed"]) await run(type.submit(0, { id, labels: ann }));
  await world.advance(1_000);
  await run(worker.drain());
  start("t", handler);
  await world.advance(HOUR / 4);
  assert.deepEqual(await found(ann, { stage: "suspended" }), ["t cancelled", "t purged", "t resumed"]);
  await run(type.handle("resumed").send("m", 1));
  assert.deepEqual(await run(type.handle("resumed").result()), ann);
  assert.equal(await run(type.cancelAll({ labels: ann, prefix: "c" })), 1);
  assert.equal(await run(q.tasks.purge({ labels: ann, state: ALL })), 3);
  assert.deepEqual(entries(), []);
});

test("the entries of tasks that it finishes or removes match no task, and a purge or a worker deletes them", {
  skip,
}, async () => {
  const { world, run, q, old, start, found, entries } = await besideRelease();
  const type = q.tasks.type("t");
  await run(type.submit(0, { id: "finished", labels: ann }));
  for (const id of ["removed", "reused"]) await run(type.submit(0, { id, labels: ann, delayMs: HOUR }));
  await run(type.submit(0, { id: "kept", labels: { tenant: "t" }, delayMs: HOUR }));
  const released = old.define("t", ignore);
  const worker = released.start();
  await run(type.handle("finished").result());
  await run(worker.drain());
  assert.equal(await run(released.purge({ state: "waiting", prefix: "re" })), 2);
  await run(released.submit(0, { id: "reused", delayMs: HOUR }));
  assert.deepEqual([entries().length, await found({ tenant: "t" })], [7, ["t kept"]]);
  assert.equal(await run(q.tasks.cancelAll({ labels: ann })), 0);
  assert.equal(await run(q.tasks.purge({ labels: { customer: "ann" }, state: ALL })), 0);
  assert.deepEqual(
    entries(),
    ["finished", "kept", "removed", "reused"].map((id) => `tenant/t/${id}`),
  );
  start("t", ignore);
  await world.advance(HOUR / 4);
  assert.deepEqual([entries(), await run(type.count())], [["tenant/t/kept"], 3]);
});
