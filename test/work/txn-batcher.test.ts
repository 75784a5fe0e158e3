import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { OperationContext } from "../../src/client/context/operation-context.ts";
import { deleteOp, prefixEnd, putOp, rangeRequest } from "../../src/client/kv/requests.ts";
import { SharedSession } from "../../src/client/session/shared-session.ts";
import { Combiner, type Step } from "../../src/client/session/txn-batcher.ts";
import type { RequestOp } from "../../src/shared/wire/kv.ts";

function step(...success: readonly RequestOp[]): Step {
  return { request: { compare: [], success, failure: [] } };
}

async function start(world: MemoryWorld) {
  const { store } = world.client();
  const session = await world.play(new SharedSession(store, { ttlMs: 10_000 }).current());
  const there = async (key: string): Promise<boolean> => (await store.range(rangeRequest(key))).count > 0;
  return { store, session, there, combiner: new Combiner(store, session, "marks/", 1) };
}

test("a step that the store refuses costs the others nothing, wherever it is among them", async () => {
  const world = new MemoryWorld();
  const { combiner, there } = await start(world);
  const steps = Array.from({ length: 20 }, (_, at) => step(putOp(`good/${at}`, "")));
  for (const at of [3, 11, 19]) steps[at] = step(putOp("twice", ""), putOp("twice", ""));
  const before = world.server.keyspace.revision;
  const ends = await world.play(Promise.allSettled(steps.map((one) => combiner.add(one))));
  const refused = ends.flatMap((end, at) => (end.status === "rejected" ? [[at, end.reason.code]] : []));
  assert.deepEqual(
    refused,
    [3, 11, 19].map((at) => [at, "DUPLICATE_KEY"]),
  );
  assert.equal(await world.play(there("good/18")), true);
  assert.ok(world.server.keyspace.revision - before < 12);
});

test("a step that deletes a range and one that puts a key of it are made in their order", async () => {
  const world = new MemoryWorld();
  const { combiner, there } = await start(world);
  const clear = step(deleteOp("a/", prefixEnd("a/")));
  await world.play(Promise.all([combiner.add(clear), combiner.add(step(putOp("a/1", "")))]));
  assert.equal(await world.play(there("a/1")), true);
  await world.play(Promise.all([combiner.add(step(putOp("a/2", ""))), combiner.add(clear)]));
  assert.equal(await world.play(there("a/2")), false);
});

test("a lease of a step that is gone refuses the step, and does not end the session", async () => {
  const world = new MemoryWorld();
  const { combiner, session, there } = await start(world);
  const adding = Promise.allSettled([combiner.add(step(putOp("a", "", 404n))), combiner.add(step(putOp("b", "")))]);
  const [first, second] = await world.play(adding);
  assert.equal(first.status === "rejected" && first.reason.code, "LEASE_NOT_FOUND");
  assert.deepEqual([second.status, session.check(), await world.play(there("b"))], ["fulfilled", true, true]);
  world.server.expire(session.id);
  await assert.rejects(world.play(combiner.add(step(putOp("c", "")))), { code: "OUTCOME_UNKNOWN" });
  assert.equal(session.check(), false);
});

test("who gives up a step that waits has not written it; of one that has left it does not know", async () => {
  const world = new MemoryWorld();
  const { combiner, store, there } = await start(world);
  store.faults.refuse(3_000);
  using ctx = new OperationContext(store.clock, { timeoutMs: 1_000 });
  const first = combiner.add(step(putOp("first", "")), ctx);
  first.catch(() => undefined);
  await world.pass(10);
  const second = combiner.add(step(putOp("second", "")), ctx);
  second.catch(() => undefined);
  await assert.rejects(world.play(first), { code: "OUTCOME_UNKNOWN" });
  await assert.rejects(world.play(second), { code: "TIMEOUT" });
  await world.pass(10_000);
  assert.deepEqual([await world.play(there("first")), await world.play(there("second"))], [true, false]);
});
