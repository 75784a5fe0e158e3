/** What a request costs its caller, and how it learns of everything but a prompt reply. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { storeErrors } from "../../src/client/connection/errors.ts";
import { deleteOp } from "../../src/client/kv/requests.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { addClient } from "../jobs/program.ts";
import { setUpHandler } from "./handler-fixture.ts";
import { storedUnder, writesOf } from "./store-faults.ts";

/** Starts a task, and returns its handle in another client, whose requests are counted. */
async function setUp(handler) {
  const fixture = setUpHandler();
  const { worker, task: own } = await fixture.start((_, task) => handler(task, fixture.pause));
  const { q, store } = addClient(fixture.world);
  const task = q.tasks.type(fixture.name).handle(own.id);
  await fixture.world.advance(1_000);
  let cost = { reads: 0, writes: 0, watches: 0 };
  const [range, txn, watch] = [store.range.bind(store), store.txn.bind(store), store.watch.bind(store)];
  store.range = (...all) => (cost.reads++, range(...all));
  store.txn = (request, call) => (cost[writesOf(request).length > 0 ? "writes" : "reads"]++, txn(request, call));
  store.watch = (...all) => (cost.watches++, watch(...all));
  /** Returns the reply or the error's code, the time that it took, and the requests. */
  const ask = async (options = {}) => {
    cost = { reads: 0, writes: 0, watches: 0 };
    const startedAt = store.clock.now();
    const outcome = await task.request("ask", 1, options).catch((error) => error.code);
    return { outcome, ms: store.clock.now() - startedAt, ...cost };
  };
  return { ...fixture, worker, own, caller: store, ask };
}

const replyAfter = (ms: number) => async (task, pause) => {
  for (;;) {
    const { reply } = await task.receiveRequest("ask");
    if (ms > 0) await task.step("work", () => pause(ms));
    await reply("yes");
  }
};

test("a prompt reply takes one read, one write and one watch", async () => {
  const { run, ask } = await setUp(replyAfter(50));
  await run(ask());
  for (let turn = 0; turn < 3; turn++)
    assert.partialDeepStrictEqual(await run(ask()), { outcome: "yes", reads: 1, writes: 1, watches: 1 });
});

test("a slow reply takes one more read and two more watches, and arrives at once", async () => {
  const { run, ask } = await setUp(replyAfter(3_000));
  await run(ask());
  const { ms, ...cost } = await run(ask());
  assert.deepEqual(cost, { outcome: "yes", reads: 2, writes: 1, watches: 3 });
  assert.ok(ms < 3_050, `${ms} ms`);
});

for (const afterMs of [0, 100, 5_000]) {
  const endings = {
    "a plain receive": ["REQUEST_UNANSWERED", (task) => task.receive("ask").then(() => task.receive("other"))],
    "a continuation": ["REQUEST_UNANSWERED", (task) => task.receiveRequest("ask").then(() => task.continueWith(null))],
    "the task's end": ["TASK_FINISHED", () => undefined],
  };
  for (const [name, [code, end]] of Object.entries(endings)) {
    test(`a request notices ${name} after ${afterMs} ms`, async () => {
      const { run, ask, own, world } = await setUp((task) => task.receive("go").then(() => end(task)));
      const asking = ask();
      await world.advance(afterMs);
      await run(own.send("go"));
      const { outcome, ms } = await run(asking);
      assert.equal(outcome, code);
      assert.ok(ms < Math.max(afterMs, 250) + 50, `${ms} ms`);
    });
  }

  test(`a request notices a removal after ${afterMs} ms that leaves the mailbox to a worker`, async () => {
    const { run, ask, world, store, worker, name } = await setUp((task) => task.receive("go"));
    await run(worker.drain());
    const asking = ask();
    await world.advance(afterMs + 10);
    const [record] = storedUnder(world, `task/${name}//t/`);
    await run(store.txn({ compare: [], success: [deleteOp(record.key)], failure: [] }));
    const { outcome, ms } = await run(asking);
    assert.equal(outcome, "TASK_UNKNOWN");
    assert.ok(ms < Math.max(afterMs, 250) + 50, `${ms} ms`);
  });
}

for (const replyMs of [0, 100, 5_000]) {
  test(`a reply after ${replyMs} ms arrives although the revision of the send was compacted`, async () => {
    const { run, ask, caller } = await setUp(replyAfter(replyMs));
    const watch = caller.watch.bind(caller);
    caller.watch = ({ startRevision }) => {
      caller.watch = watch;
      throw storeErrors.compacted(startRevision, startRevision + 1);
    };
    const { outcome, ms } = await run(ask());
    assert.equal(outcome, "yes");
    assert.ok(ms < replyMs + 300, `${ms} ms`);
  });

  test(`a reply after ${replyMs} ms arrives although the response to the send was lost`, async () => {
    const { run, ask, caller } = await setUp(replyAfter(replyMs));
    const txn = caller.txn.bind(caller);
    caller.txn = async (request, call) => {
      const response = await txn(request, call);
      if (writesOf(request).length === 0) return response;
      throw new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unavailable, "the connection was lost");
    };
    const { outcome, ms, writes } = await run(ask());
    assert.deepEqual([outcome, writes], ["yes", 1]);
    assert.ok(ms < replyMs + 50, `${ms} ms`);
  });
}
