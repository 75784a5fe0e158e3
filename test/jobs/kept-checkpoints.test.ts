/** A failed task keeps its checkpoint, and its retry must say whether it continues from there. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { NonRetryableError } from "../../src/core.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { addClient } from "./program.ts";

/** The handler records the state that it starts with, saves the next of `saves`, and fails until those are used. */
function scenario(name, saves, body, { usesSteps = false } = {}) {
  test(name, async (t) => {
    const world = new MemoryWorld();
    const { q, sleep } = addClient(world);
    const { mock } = t.mock.method(process, "emitWarning", () => undefined);
    const [states, pending] = [[], [...saves]];
    const type = q.tasks.define("import", async (_, task) => {
      states.push(task.state);
      if (usesSteps) await task.step("open", () => 1);
      if (pending.length === 0) return "done";
      const next = pending.shift();
      if (next !== undefined) void task.checkpoint(next);
      throw new NonRetryableError("broken");
    });
    type.start().on("failed", () => undefined);
    const fails = (handle) => assert.rejects(handle.result(), /broken/);
    const failed = async (id = "a") => {
      const handle = await type.submit(null, { id });
      return await fails(handle).then(() => handle);
    };
    const liveKeys = async () =>
      (await q.kv.count({ prefix: "task/import//h/" })) + (await q.kv.count({ prefix: "task/import//steps/" }));
    const warnings = () => mock.calls.map((call) => String(call.arguments[0]));
    await world.runUntil(body({ world, q, sleep, type, states, fails, failed, liveKeys, warnings }));
  });
}

for (const [kind, state, options] of [
  ["a checkpoint", { at: 8n }, {}],
  ["a checkpoint in chunks", "x".repeat(1_500_000), {}],
  ["a workflow's checkpoint", 8, { usesSteps: true }],
] as const) {
  for (const keepCheckpoint of [true, false]) {
    scenario(
      `${kind} refuses a plain retry, and follows keepCheckpoint: ${keepCheckpoint}`,
      [state],
      async ({ states, failed, liveKeys }) => {
        const handle = await failed();
        await assert.rejects(handle.retry(), {
          code: "FAILED_PRECONDITION",
          message: /keepCheckpoint: true.*keepCheckpoint: false/,
        });
        assert.equal(await handle.retry({ keepCheckpoint }), true);
        assert.equal(await handle.result(), "done");
        assert.deepEqual([states, await liveKeys()], [[null, keepCheckpoint ? state : null], 0]);
      },
      options,
    );
  }
}

scenario(
  "each failure keeps the last checkpoint, until a retry drops it",
  [1, undefined, 2, undefined],
  async ({ states, fails, failed }) => {
    const handle = await failed();
    for (const keepCheckpoint of [true, true, false]) await handle.retry({ keepCheckpoint }).then(() => fails(handle));
    await handle.retry();
    await handle.result();
    assert.deepEqual(states, [null, 1, 1, null, null]);
  },
);

scenario(
  "from drops the checkpoint, unless it is kept",
  [1, undefined],
  async ({ states, fails, failed }) => {
    const handle = await failed();
    await handle.retry({ from: "open", keepCheckpoint: true }).then(() => fails(handle));
    await handle.retry({ from: "open" });
    await handle.result();
    assert.deepEqual(states, [null, 1, null]);
  },
  { usesSteps: true },
);

/** Returns a failed task whose grandchild is of `type`. */
async function failedGrandparent({ q, type, fails }) {
  const parent = q.tasks.define("parent", (_, task) => task.call("child", type, null));
  const top = q.tasks.define("top", (_, task) => task.call("parent", parent, null));
  for (const each of [parent, top]) each.start().on("failed", () => undefined);
  const handle = await top.submit(null);
  await fails(handle);
  return { top, handle };
}

scenario("a descendant's checkpoint refuses a retry, until the descendant is retried", [1], async (parts) => {
  const { type, states, warnings } = parts;
  const { top, handle } = await failedGrandparent(parts);
  const message = /retry its child of type "import" first, because .* it has a checkpoint/;
  for (const options of [{}, { keepCheckpoint: true }, { keepSteps: true }])
    await assert.rejects(handle.retry(options), { code: "FAILED_PRECONDITION", message });
  assert.equal(await top.retryFailed(), 0);
  assert.match(warnings().join(), message);
  assert.equal(await type.retryFailed({ keepCheckpoint: true }), 1);
  await handle.retry();
  assert.deepEqual([await handle.result(), states], ["done", [null, 1]]);
});

for (const drops of [false, true]) {
  scenario(`the parent's worker refuses it for a client without access to it, drops: ${drops}`, [1], async (parts) => {
    const { world, type, states } = parts;
    const { handle } = await failedGrandparent(parts);
    const { q: operator } = addClient(world);
    const txn = operator.store.txn.bind(operator.store);
    operator.store.txn = (request, options) =>
      request.success.some((op) => op.request.key?.startsWith("task/parent//"))
        ? Promise.reject(new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "permission denied"))
        : txn(request, options);
    const retry = (options) => operator.tasks.type("top").handle(handle.id).retry(options);
    await retry();
    await assert.rejects(handle.result(), /retry its child of type "import" first, because .* it has a checkpoint/);
    if (!drops) assert.equal(await type.retryFailed({ keepCheckpoint: true }), 1);
    await retry(drops ? { keepCheckpoint: false } : {});
    assert.deepEqual([await handle.result(), states], ["done", [null, drops ? null : 1]]);
  });
}

for (const options of [{ keepCheckpoint: false }, { from: "parent" }, { from: "parent", keepCheckpoint: true }]) {
  scenario(`retry(${JSON.stringify(options)}) starts a descendant without its checkpoint`, [1], async (parts) => {
    const { handle } = await failedGrandparent(parts);
    await handle.retry(options);
    assert.deepEqual([await handle.result(), parts.states], ["done", [null, null]]);
  });
}

scenario(
  "retryFailed() reports the tasks that it skips",
  [1, 2, undefined],
  async ({ sleep, type, states, failed, warnings }) => {
    for (const id of "abc") await failed(id);
    assert.equal(await type.retryFailed(), 1);
    assert.match(warnings().join(), /skipped 2 failed tasks that have a checkpoint \("a", "b"\)/);
    assert.equal(await type.retryFailed({ keepCheckpoint: true }), 2);
    await sleep(1_000);
    assert.deepEqual(states.slice(3).sort(), [1, 2, null]);
  },
);
