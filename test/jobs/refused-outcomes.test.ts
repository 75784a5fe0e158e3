/** The store refuses the writes of one task. Its worker must report that, and continue with the other tasks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { addClient } from "./program.ts";

const putsOf = ({ success }) =>
  success.flatMap(({ type, request }) => (type === "txn" ? putsOf(request) : type === "put" ? [request] : []));
const isOutcome = ({ key, value }) => key.endsWith("/refused") && /"state":"(done|failed|cancelled)"/.test(value);

function setUp(t, isRefused) {
  const world = new MemoryWorld();
  const [worker, producer] = [addClient(world), addClient(world)];
  const fault = { isOn: true, refusals: 0, warnings: [] };
  t.mock.method(
    process,
    "emitWarning",
    (message, { code }) => code === "QUORATE_OUTCOME_REFUSED" && fault.warnings.push(message),
  );
  const txn = worker.store.txn.bind(worker.store);
  worker.store.txn = async (request, options) => {
    if (!fault.isOn || !putsOf(request).some(isRefused)) return await txn(request, options);
    fault.refusals++;
    throw new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "not permitted");
  };
  return { world, worker, producer, fault, wait: (ms) => world.runUntil(producer.sleep(ms)) };
}

for (const [name, isRefused, options, state, maxRefusals, concurrency = 1] of [
  ["outcome", isOutcome, {}, "failed", 30],
  ["outcome after its deadline", isOutcome, { deadlineMs: 10_000 }, "failed", 30],
  // A task that cannot even be delayed occupies a slot. It cannot start again either, so it keeps an attempt.
  ["every write", ({ key }) => key.includes("refused"), {}, "done", 400, 2],
] as const) {
  test(`a task whose ${name} is refused stops no other task, keeps its limit of attempts, and ends after the repair`, async (t) => {
    const { world, worker, producer, fault, wait } = setUp(t, isRefused);
    const runs = [];
    const type = worker.q.tasks.define(name, (id) => void runs.push(id), { attempts: 2, ...options });
    const running = type.start({ concurrency });
    const submit = (id) => world.runUntil(producer.q.tasks.type(name).submit(id, { id }));
    const refused = await submit("refused");
    await wait(100_000);
    await world.runUntil((await submit("healthy")).result({ timeoutMs: 5_000 }));
    assert.ok(runs.length <= 3 && fault.refusals <= maxRefusals, `${runs.length} runs, ${fault.refusals} refusals`);
    assert.equal(fault.warnings.length, 1);
    assert.match(fault.warnings[0], /the task "refused".*not permitted/);
    await world.runUntil(running.drain({ timeoutMs: 5_000 }));
    fault.isOn = false;
    type.start();
    await wait(40_000);
    assert.equal((await world.runUntil(refused.status())).state, state);
    assert.ok(runs.filter((id) => id === "refused").length <= 2);
  });
}

for (const [name, isRefused] of [
  ["own outcome", isOutcome],
  ["child's cancellation", ({ key }) => key.includes("/seat/")],
] as const) {
  test(`a cancelled workflow whose ${name} is refused says why it waits, and runs its cleanup once`, async (t) => {
    const { world, worker, producer, fault, wait } = setUp(t, isRefused);
    let refunds = 0;
    const handler = async (_, task) => {
      task.onCancel("refund", () => {
        refunds++;
      });
      await task.call("seat", worker.q.tasks.type("seat"), null);
    };
    worker.q.tasks.define(name, handler, { attempts: 2 }).start();
    fault.isOn = false;
    const handle = await world.runUntil(producer.q.tasks.type(name).submit(null, { id: "refused" }));
    await wait(1_000);
    fault.isOn = true;
    // Otherwise the producer cancels the child itself.
    await world.runUntil(handle.cancel({ allDescendants: false }));
    await wait(200_000);
    assert.ok(fault.refusals <= 40, `${fault.refusals} refusals`);
    assert.equal((await world.runUntil(handle.status())).postponed.code, "PERMISSION_DENIED");
    fault.isOn = false;
    await assert.rejects(world.runUntil(handle.result({ timeoutMs: 40_000 })), { code: "TASK_CANCELLED" });
    assert.equal(refunds, 1);
  });
}
