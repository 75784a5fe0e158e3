/** A message brings a suspended workflow back through the queue. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { putOp } from "../../src/client/kv/requests.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { SharedLimit } from "../../src/work/handlers/shared-limit.ts";
import { waitingWorkflow } from "./resumption-fixture.ts";
import { killAtWrite, onWrite, setFull } from "./store-faults.ts";

const KIB = 1_024;
const several = (count: number) => Array.from({ length: count }, () => Quorate);

/** Delays a worker's first resumption until `act` has finished. */
function beforeResumption({ store }, act): { hasActed: boolean } {
  const state = { hasActed: false };
  onWrite(store, (writes) => {
    if (state.hasActed || !writes.some(({ type, key }) => type === "deleteRange" && key.includes("//d/")))
      return undefined;
    state.hasActed = true;
    return act();
  });
  return state;
}

test("a task with an affinity stays on its worker", async () => {
  const used = new Set();
  for (const affinity of "abcdef") {
    const f = await waitingWorkflow({ workers: several(4), submit: { affinity } });
    const { worker } = f.runs[0];
    await f.finish();
    assert.deepEqual(
      f.runs.map((run) => run.worker),
      [worker, worker, worker],
    );
    used.add(worker);
  }
  assert.ok(used.size > 1);
});

const codec = encrypted({ keys: [{ id: "k", secret: "ab".repeat(32) }] });
for (const [name, setting] of [
  ["encryption", { options: { codec } }],
  ["a deadline", { options: { deadlineMs: 60_000 } }],
  ["queueMs", { submit: { queueMs: 60_000 } }],
  ["eagerStart", { work: { eagerStart: true } }],
  ["a priority", { submit: { priority: 1 } }],
  ["a type with one attempt", { options: { attempts: 1 } }],
  ["one attempt of its own", { submit: { attempts: 1 } }],
  ["a key", { options: { perKey: { concurrency: 1 } }, submit: { key: "k" } }],
  ["a limit for the type", { options: { perType: { concurrency: 1 } } }],
  ["a shared limit", { work: { sharedLimit: new SharedLimit({ concurrency: 1 }) } }],
  ["an input in chunks", { input: "x".repeat(100 * KIB) }],
  [
    "a checkpoint",
    {
      prelude: async (task) => {
        await task.checkpoint(1);
      },
    },
  ],
] as const) {
  test(`with ${name}, a task continues after each message`, async () => {
    const f = await waitingWorkflow(setting);
    await f.finish();
    assert.deepEqual(
      [f.attempts(), f.ran],
      [
        [1, 1, 1],
        ["a", "b1"],
      ],
    );
  });
}

test("a task continues if its record has the field `loaded` and its notice a hint, as 0.11 stores them", async () => {
  const f = await waitingWorkflow({ workers: several(2) });
  const [{ key, value }] = f.stored("t/");
  const record = JSON.parse(value);
  const loaded = { bytes: 300, messages: 0, messageBytes: 0 };
  const { store } = f.sender;
  await f.run(store.txn({ compare: [], success: [putOp(key, JSON.stringify({ ...record, loaded }))], failure: [] }));
  const hint = `at ${record.lane - 0x80} ${record.priority} ${record.dueMs} ${record.token} 1`;
  const txn = store.txn.bind(store);
  const withHint = (op) => (op.type === "put" && op.request.key.includes("//g/w/") ? putOp(op.request.key, hint) : op);
  store.txn = (request, options) => txn({ ...request, success: request.success.map(withHint) }, options);
  assert.equal((await f.run(f.task.status())).stage, "suspended");
  await f.send(1);
  // A worker of 0.11 would take the old size for that of the longer history.
  assert.deepEqual([f.ran, JSON.parse(f.stored("t/")[0].value).loaded], [["a", "b1"], undefined]);
  await f.send(2);
  await f.assertDone();
});

test("a worker that is killed at any write repeats at most the step that was running", async () => {
  for (let at = 0; at < 9; at++) {
    const f = await waitingWorkflow();
    let isKilled = false;
    void killAtWrite(f.clients[0], at).then(() => ((isKilled = true), f.start()));
    await f.finish();
    assert.ok(isKilled || at > 6, `write ${at}`);
    assert.match(f.ran.join(), /^a,b1(,b1)?$/);
  }
});

test("a lost response to any write repeats nothing, and uses no attempt", async () => {
  for (const outcome of ["lost", "applied", { lateMs: 30 }]) {
    for (let at = 0; at < 7; at++) {
      const f = await waitingWorkflow();
      const { store } = f.clients[0];
      let left = at;
      onWrite(store, () => {
        if (left-- === 0) store.faults.nextWrites(outcome);
      });
      await f.finish();
      assert.deepEqual([left < 0, f.ran, f.attempts()], [true, ["a", "b1"], [1, 1, 1]]);
    }
  }
});

test("a handler that crashes its workers after a message uses up its attempts", async () => {
  let crashes = false;
  const prelude = async () => {
    if (!crashes) return;
    f.clients.at(-1).process.kill();
    f.start();
    await new Promise(() => undefined);
  };
  const f = await waitingWorkflow({ options: { attempts: 3 }, prelude });
  crashes = true;
  await f.send(1);
  await assert.rejects(f.run(f.task.result()), { code: "TASK_FAILED" });
  assert.deepEqual(f.attempts(), [1, 1, 2, 3]);
});

for (const [name, stop, restart] of [
  ["its type is paused", (f) => f.type.pause(), (f) => f.run(f.type.resume())],
  ["the worker is paused", (f) => void f.clients[0].worker.pause(), (f) => f.clients[0].worker.resume()],
  ["the worker is drained", (f) => void f.clients[0].worker.drain(), (f) => f.start()],
  ["the client is closed", (f) => void f.clients[0].q.close(), (f) => f.start()],
  ["the store is full", (f) => setFull(f.world, true), (f) => setFull(f.world, false)],
] as const) {
  test(`if ${name} during the resumption, the task waits and keeps its attempts`, async () => {
    const f = await waitingWorkflow();
    const count = f.stored("a/")[0].value;
    const state = beforeResumption(f.clients[0], () => stop(f));
    await f.send(1, 3_000);
    assert.deepEqual([state.hasActed, f.runs.length, f.stored("c/"), f.stored("a/")[0].value], [true, 1, [], count]);
    await restart(f);
    await f.world.advance(6_000);
    await f.send(2);
    await f.assertDone();
    assert.deepEqual(f.attempts(), [1, 1, 1]);
  });
}

test("a task that is cancelled during the resumption does not continue", async () => {
  const f = await waitingWorkflow();
  const state = beforeResumption(f.clients[0], () => f.task.cancel());
  await f.send(1);
  assert.deepEqual([state.hasActed, f.ran, (await f.run(f.task.status())).state], [true, ["a"], "cancelled"]);
});

test("a task that is rewound during the resumption replays what is left", async () => {
  const f = await waitingWorkflow();
  const state = beforeResumption(f.clients[0], () => f.task.rewind({ from: "a", messages: "keep" }));
  await f.finish();
  assert.deepEqual([state.hasActed, f.ran], [true, ["a", "a", "b1"]]);
});

test("a newer format keeps the task from continuing", async () => {
  const f = await waitingWorkflow();
  const upgrade = { compare: [], success: [putOp("task/w//g/format", "2")], failure: [] };
  beforeResumption(f.clients[0], () => f.sender.store.txn(upgrade));
  const ended = assert.rejects(f.clients[0].worker.ended, { code: "MISMATCH" });
  await f.send(1);
  await f.run(ended);
  assert.deepEqual(f.runs.length, 1);
});

test("a busy worker leaves the task in the queue, behind a more urgent one", async () => {
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  const f = await waitingWorkflow({
    submit: { id: "a" },
    prelude: (task) => (task.id === "busy" ? released : undefined),
  });
  await f.run(f.type.submit(null, { id: "busy" }));
  await f.world.advance(100);
  await f.send(1);
  await f.run(f.type.submit(null, { id: "urgent", priority: 0 }));
  release();
  await f.world.advance(500);
  assert.deepEqual(
    f.runs.map(({ id }) => id),
    ["a", "busy", "urgent", "a"],
  );
});

test("tasks whose messages arrive together continue in the order of their priorities", async () => {
  const f = await waitingWorkflow({ submit: { id: "a" } });
  const urgent = await f.run(f.type.submit(null, { id: "urgent", priority: 0 }));
  await f.world.advance(500);
  await f.run(Promise.all([f.task.send("m", 1), urgent.send("m", 2)]));
  await f.world.advance(500);
  assert.deepEqual(f.ran, ["a", "a", "b2", "b1"]);
});
