/** What `q.tasks.erase` does with the tasks that a cleanup or a cancelled handler has submitted before the call. */
import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { once } from "node:events";
import { test } from "node:test";
import { HOUR, ignore, labelled } from "./labels-support.ts";

const labels = { customer: "ann" };

/** Cancels an order while the bank is down. `handlerOf` returns the order's handler. */
async function cancelled(handlerOf, attempts = 1) {
  const setup = labelled();
  const { world, run, q, start } = setup;
  const bank = { isDown: true, paid: 0 };
  const pay = () => (bank.isDown ? assert.fail("HTTP 503") : ++bank.paid);
  const refund = start("refund", pay, { attempts, retry: () => 5_000 });
  const sleep = (ms) => new Promise<void>((resolve) => q.store.clock.after(ms, resolve));
  const submit = async (options = {}) => (await refund.submit(null, { id: "r", labels, ...options })).id;
  const order = start("order", handlerOf({ ...setup, refund, submit, sleep }));
  const handle = await run(order.submit(null, { labels }));
  await world.advance(2_000);
  await run(handle.cancel());
  await world.advance(10_000);
  return { ...setup, bank, refund, erase: () => run(q.tasks.erase({ labels, waitMs: 2_000 })) };
}

const inCleanup = (work) => async (_, task) => {
  task.onCancel("refund", () => Promise.try(work).then(ignore));
  await task.receive("shipped");
};

/** The cleanup submits a workflow, which first sleeps, so that `work` runs in a replay. */
function inWorkflow({ start }, work) {
  const flow = start("flow", (_, task) => task.sleep("settle", 1_000).then(() => work(task)));
  return inCleanup(() => flow.submit(null, { labels }));
}

const SHAPES = {
  "a cleanup": ({ submit }) => inCleanup(submit),
  "a cleanup's list": ({ refund }) => inCleanup(() => refund.submitAll([1].map((input) => ({ input, labels })))),
  "a cleanup with a unique key": ({ submit }) => inCleanup(() => submit({ unique: { key: "r", until: "finished" } })),
  "a cleanup's transaction": ({ q, refund }) =>
    inCleanup(() => q.transaction((tx) => tx.on(refund).submit(null, { labels }))),
  "a cancelled handler, a second later":
    ({ submit, sleep }) =>
    async (_, task) => {
      await once(task.signal, "abort");
      await sleep(1_000);
      await submit();
    },
  "a cancelled step, a second later":
    ({ submit, sleep }) =>
    (_, task) =>
      task.step("ship", async ({ signal }) => {
        await once(signal, "abort");
        await sleep(1_000);
        await submit();
      }),
  "the catch of a cancelled replay":
    ({ submit }) =>
    async (_, task) => {
      task.onCancel("nothing", () => undefined);
      await task.receive("shipped").catch(() => submit());
    },
  "a step of a cleanup's workflow": (tools) => inWorkflow(tools, (task) => task.step("pay", () => tools.submit())),
  "a spawn of a cleanup's workflow": (tools) =>
    inWorkflow(tools, (task) => task.spawn("pay", tools.refund, null).then(ignore)),
  "a group of a cleanup's workflow": (tools) =>
    inWorkflow(tools, async (task) => {
      const group = task.group("all", tools.refund);
      await group.add("all", () => [{ input: null }]);
      await group.settled();
    }),
};

for (const [shape, handlerOf] of Object.entries(SHAPES)) {
  test(`every call refuses until a failed refund from ${shape} is paid`, async () => {
    const { world, run, bank, refund, erase, found } = await cancelled(handlerOf);
    const message = /of the type "refund", which does the work of a cleanup, has failed.*retry\(\).*remove\(\)/;
    await assert.rejects(erase(), { code: "FAILED_PRECONDITION", message });
    await run(refund.retryFailed());
    await world.advance(2_000);
    await assert.rejects(erase(), { code: "FAILED_PRECONDITION", message });
    bank.isDown = false;
    await run(refund.retryFailed());
    await erase();
    assert.deepEqual([bank.paid, await found(labels)], [1, []]);
  });
}

test("every call waits for a refund in its backoff, until that is cancelled", async () => {
  const { run, refund, erase } = await cancelled(SHAPES["a cleanup"], 1_000);
  const message = /"r" of the type "refund".*or cancel them/;
  for (const _call of [1, 2]) await assert.rejects(erase(), { code: "TIMEOUT", message });
  await run(refund.handle("r").cancel());
  assert.equal(await erase(), 2);
});

test("a call succeeds once the failed task is removed", async () => {
  const { run, refund, erase } = await cancelled(SHAPES["a cleanup"]);
  await run(refund.handle("r").remove());
  assert.equal(await erase(), 1);
});

for (const options of [{ delayMs: HOUR }, { id: undefined, debounce: { key: "r", windowMs: HOUR } }]) {
  test(`a cleanup's task with ${Object.keys(options).at(-1)} is cancelled`, async () => {
    const { erase } = await cancelled(({ submit }) => inCleanup(() => submit(options)));
    assert.equal(await erase(), 2);
  });
}

test("a callback that outlives its cleanup submits ordinary tasks", async () => {
  let submitLater;
  const { world, run, erase } = await cancelled(({ submit }) =>
    inCleanup(() => void (submitLater = AsyncResource.bind(submit))),
  );
  await run(submitLater());
  await world.advance(2_000);
  assert.equal(await erase(), 2);
});
