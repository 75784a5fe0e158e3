/** Sagas and their barriers' rows expire at different times. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { refused, saga, storeBarrier, tcc } from "../../../src/core.ts";
import { addClient } from "../../jobs/program.ts";

const EXPIRED_MS = 70_000;

/** Pays 100 under the same ID once for each of `frozen`, which says whether the credit is refused. */
async function payRepeatedly(kind, uniqueKeys, frozen) {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const barrier = storeBarrier(q.kv, "bank");
  const balance = async (from, account) => Number((await from.get(account))?.value ?? 0);
  const move =
    (account, by) =>
    (_, { key }) =>
      barrier.once(key, async (tx) => tx.put(account, String((await balance(tx, account)) + by)));
  const check = (isFrozen) => {
    if (isFrozen) throw refused("frozen");
  };
  const [debit, refund, credit] = [move("ada", -100), move("ada", 100), move("bob", 100)];
  const plan =
    kind === "sagas"
      ? saga()
          .step("debit", { run: debit, compensate: refund })
          .step("check", { run: check })
          .step("credit", { run: credit })
      : tcc()
          .service("bank", { try: debit, confirm: credit, cancel: refund })
          .service("check", { try: check, confirm() {}, cancel() {} });
  q[kind].define("pay", plan, { keepMs: 1_000, uniqueKeys });
  const states = [];
  for (const isFrozen of frozen) {
    const run = await world.runUntil(q[kind].type("pay").start(isFrozen, { id: "42" }));
    assert.equal(run.duplicate, false);
    await world.runUntil(run.result().catch(() => undefined));
    states.push((await world.runUntil(run.status())).state);
    await world.advance(EXPIRED_MS);
  }
  return [...states, await world.runUntil(balance(q.kv, "ada")), await world.runUntil(balance(q.kv, "bob"))];
}

for (const kind of ["sagas", "tcc"]) {
  test(`${kind}: without uniqueKeys, a reused ID does not skip a step that was undone`, async () => {
    assert.deepEqual(await payRepeatedly(kind, false, [true, false]), ["compensated", "compensated", 0, 0]);
  });

  test(`${kind}: without uniqueKeys, a reused ID does not repeat completed steps`, async () => {
    assert.deepEqual(await payRepeatedly(kind, false, [false, false]), ["done", "done", -100, 100]);
  });

  test(`${kind}: by default, each use of an ID is independent`, async () => {
    const expected = ["compensated", "done", "compensated", "done", -200, 200];
    assert.deepEqual(await payRepeatedly(kind, undefined, [true, false, true, false]), expected);
  });
}

test("a reused ID does not cancel a confirmed reservation", async () => {
  assert.deepEqual(await payRepeatedly("tcc", false, [false, true]), ["done", "compensated", -100, 100]);
});

for (const [first, second, size, remembered] of [
  ["run", "compensate", 1, "STEP_REFUSED"],
  ["try", "confirm", 1, "duplicate"],
  ["try", "confirm", 1_000_000, "STEP_REFUSED"],
]) {
  test(`a ${first} with a result of ${size} bytes does not run again while its ${second} is remembered`, async () => {
    const world = new MemoryWorld();
    const barrier = storeBarrier(addClient(world).q.kv, "bank", { keepMs: 1_000 });
    const call = (operation) =>
      world.runUntil(
        barrier
          .once(`a/${operation}`, () => "x".repeat(size))
          .then(
            ({ did }) => did,
            ({ code }) => code,
          ),
      );
    await call(first);
    await world.advance(40_000);
    assert.equal(await call(second), "done");
    await world.advance(40_000);
    assert.equal(await call(first), remembered);
    await world.advance(40_000);
    assert.deepEqual([await call(first), await call(second)], ["done", "done"]);
  });
}

test("the steps of a task that reuses an expired ID have new keys", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const pay = q.tasks.define("pay", (_, task) => task.step("debit", ({ key }) => key), { keepMs: 1_000 });
  pay.start();
  const keyOfRun = () => world.runUntil(pay.submit(null, { id: "42" }).then((task) => task.result()));
  const first = await keyOfRun();
  await world.advance(2 * EXPIRED_MS);
  assert.notEqual(await keyOfRun(), first);
});
