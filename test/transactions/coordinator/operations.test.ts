/** Tests listing and manually resolving transactions, the audit log, and the expiry of records. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { putRequest } from "../../../src/client/kv/requests.ts";
import { type ClientProcess, placeOrder, TransactionWorld } from "./world.ts";

/**
 * Leaves a transaction in doubt: its coordinator dies after every participant has voted yes, and no other process knows
 * the participants. If `isDecided`, the commit decision is already stored and only `stock` has not committed.
 */
async function leaveInDoubt(
  isDecided: boolean,
): Promise<{ world: TransactionWorld; name: string; operator: ClientProcess }> {
  const world = new TransactionWorld();
  const one = world.startProcess();
  if (isDecided) one.stock.commit = () => Promise.reject(new Error("away"));
  else {
    one.store.faults.latencyMs = () => 0.5;
    const prepare = world.stock.prepare.bind(world.stock);
    world.stock.prepare = (name) => {
      one.store.faults.refuse(60_000);
      return prepare(name);
    };
  }
  placeOrder(one, 1).catch(() => undefined);
  for (let i = 0; i < 400 && world.stock.inDoubt.length === 0; i++) await world.advance(0.5);
  if (isDecided) await world.advance(5_000);
  const [name = ""] = world.stock.inDoubt;
  one.die();
  await world.advance(20_000);
  return { world, name, operator: world.startProcess() };
}

test("list() reports the time, votes and owner liveness of a transaction that waits for a participant, and show() finds the transaction after it finishes", async () => {
  const { world, name, operator } = await leaveInDoubt(true);
  const [view, ...more] = await world.runUntil(operator.q.transactions.list());
  assert.ok(view !== undefined);
  assert.deepEqual(more, []);
  assert.deepEqual([view.name, view.state, view.waiting, view.ownerLives], [name, "committing", ["stock"], false]);
  assert.deepEqual(view.votes, { kv: "yes", orders: "yes", stock: "yes" });
  assert.notEqual(view.at, null);
  operator.q.transactions.use(operator.orders, operator.stock);
  await world.advance(30_000);
  assert.deepEqual(await world.runUntil(operator.q.transactions.list()), []);
  const finished = await world.runUntil(operator.q.transactions.show(name));
  assert.equal(finished.state, "committed");
  assert.equal(operator.q.transactions.stats.recoveredCommitted > 0, true);
  world.assertClean();
});

test("an operator can repeat the recorded decision, but not contradict it", async () => {
  const { world, name, operator } = await leaveInDoubt(true);
  const { transactions } = operator.q;
  await assert.rejects(world.runUntil(transactions.resolve(name, "aborted")), { code: "CONTRADICTION" });
  assert.equal((await world.runUntil(transactions.resolve(name, "committed", { note: "seen" }))).state, "committing");
  await assert.rejects(world.runUntil(transactions.resolve("orders-1", "aborted")), { code: "INVALID_ARGUMENT" });
  const foreign = name.replace(/^quorate-.{16}/, `quorate-${"0".repeat(16)}`);
  await assert.rejects(world.runUntil(transactions.resolve(foreign, "aborted")), /another cluster/);
});

test("a transaction stops waiting for a participant that an operator resolved manually", async () => {
  const { world, name, operator } = await leaveInDoubt(true);
  const view = await world.runUntil(
    operator.q.transactions.resolve(name, "committed", { without: ["stock"], note: "by hand" }),
  );
  assert.deepEqual([view.state, view.by, view.note], ["committed", "operator", "by hand"]);
  assert.deepEqual(await world.runUntil(operator.q.transactions.list()), []);
});

test("an operator's decision on an undecided transaction is applied by a process that knows the participants", async () => {
  for (const outcome of ["committed", "aborted"] as const) {
    const { world, name, operator } = await leaveInDoubt(false);
    assert.deepEqual(world.stock.inDoubt, [name]);
    const view = await world.runUntil(operator.q.transactions.resolve(name, outcome, { note: "as told by phone" }));
    assert.deepEqual([view.state, view.by, view.note], [outcome, "operator", "as told by phone"]);
    const other = outcome === "committed" ? "aborted" : "committed";
    await assert.rejects(world.runUntil(operator.q.transactions.resolve(name, other)), { code: "CONTRADICTION" });
    assert.equal((await world.runUntil(operator.q.transactions.resolve(name, outcome))).state, outcome);
    operator.q.transactions.use(operator.orders, operator.stock);
    await world.advance(30_000);
    assert.equal(world.stock.values.has("1"), outcome === "committed");
    world.assertClean();
  }
});

for (const outcome of ["committed", "aborted"] as const) {
  test(`a coordinator that is paused after every participant has prepared follows the operator's decision when it resumes, unless it had already decided: ${outcome}`, async () => {
    const results = new Set<string>();
    for (let afterMs = 0; afterMs < 30; afterMs += 0.5) {
      const world = new TransactionWorld();
      const [one, operator] = [world.startProcess(), world.startProcess()];
      one.store.faults.latencyMs = () => 1.5;
      await world.advance(10);
      let state = "pending";
      placeOrder(one, 1).then(
        () => (state = "committed"),
        (error: { code: string }) => (state = error.code),
      );
      await world.advance(afterMs);
      one.process.pause();
      await world.advance(60_000);
      const [name = ""] = world.stock.inDoubt;
      const prepared = [...world.orders.inDoubt, ...world.keys("txn/branch/").map((key) => key.split("/").at(-1))];
      // Skip unless every participant has prepared. Otherwise a manual commit would break atomicity.
      if (prepared.length < 2 || name === "") continue;
      const view = await world.runUntil(operator.q.transactions.show(name));
      if (view.state === "prepared") await world.runUntil(operator.q.transactions.resolve(name, outcome));
      one.process.resume();
      await world.advance(60_000);
      operator.q.transactions.use(operator.orders, operator.stock);
      await world.advance(60_000);
      assert.equal(state === "committed", world.assertAtomic(1), `${afterMs}: ${state}`);
      world.assertClean();
      results.add(`${view.state}, then ${state}`);
    }
    const end = outcome === "committed" ? "committed" : "TRANSACTION_ABORTED";
    assert.deepEqual([...results].sort(), ["committing, then committed", `prepared, then ${end}`]);
  });
}

test("show() does not call a transaction aborted that has no record yet, and can still commit", async () => {
  const world = new TransactionWorld();
  const [one, operator] = [world.startProcess(), world.startProcess()];
  const prepare = world.stock.prepare.bind(world.stock);
  world.stock.prepare = (name) => {
    one.process.pause();
    return prepare(name);
  };
  const run = one.q.transaction(async (tx) => {
    await tx.on(one.orders).set("1", "placed");
    await tx.on(one.stock).set("1", "taken");
  });
  await world.advance(500);
  const [name = ""] = world.stock.inDoubt;
  await assert.rejects(world.runUntil(operator.q.transactions.show(name)), {
    code: "TRANSACTION_NOT_FOUND",
    message: /^(?!.*abort).*may be undecided/,
  });
  one.process.resume();
  await world.runUntil(run);
  await world.advance(2_000);
  assert.equal((await world.runUntil(operator.q.transactions.show(name))).state, "committed");
});

test("an operator cannot commit a transaction after recovery has presumed abort", async () => {
  const { world, name, operator } = await leaveInDoubt(false);
  operator.q.transactions.use(operator.stock);
  await world.advance(30_000);
  assert.deepEqual(world.stock.inDoubt, []);
  await assert.rejects(world.runUntil(operator.q.transactions.resolve(name, "committed")), { code: "CONTRADICTION" });
});

test("a slow transaction with a live coordinator is listed, and an operator can abort it but not commit it", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  const run = one.q.transaction(
    async (tx) => {
      await tx.on(one.orders).set("1", "placed");
      await tx.on(one.q.kv).put("order/1", "placed");
      await tx.on(one.stock).set("1", "taken");
      one.stock.latencyMs = 90_000;
    },
    { timeoutMs: 100_000 },
  );
  run.catch(() => undefined);
  await world.advance(50_000);
  const [view] = await world.runUntil(two.q.transactions.list());
  assert.deepEqual([view?.state, view?.ownerLives, view?.votes["stock"]], ["preparing", true, "none"]);
  const name = view?.name ?? "";
  await assert.rejects(world.runUntil(two.q.transactions.resolve(name, "committed")), { code: "INVALID_ARGUMENT" });
  assert.equal((await world.runUntil(two.q.transactions.resolve(name, "aborted"))).state, "aborted");
  await assert.rejects(world.runUntil(run), { code: "TRANSACTION_ABORTED" });
  await world.advance(200_000);
  assert.equal(world.assertAtomic(1), false);
  world.assertClean();
});

test("audit records expire after their retention period", async () => {
  const world = new TransactionWorld();
  const one = world.startProcess();
  await world.runUntil(placeOrder(one, 1));
  await world.advance(2_000);
  const [audit] = world.keys("txn/audit/");
  assert.ok(audit !== undefined);
  await world.runUntil(one.q.close());
  await world.advance(3 * 3_600_000);
  assert.deepEqual(world.keys("txn/"), ["txn/realm"]);
});

test("a live coordinator stops retrying a manually resolved transaction, and can run new ones", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  const commit = one.stock.commit.bind(one.stock);
  one.stock.commit = () => Promise.reject(new Error("away for good"));
  await world.runUntil(placeOrder(one, 1));
  await world.advance(5_000);
  const [name = ""] = world.stock.inDoubt;
  await world.runUntil(two.q.transactions.resolve(name, "committed", { without: ["stock"] }));
  assert.equal(one.q.transactions.stats.underWay, 1);
  await world.advance(60_000);
  assert.equal(one.q.transactions.stats.underWay, 0);
  one.stock.commit = commit;
  await world.runUntil(placeOrder(one, 2));
  assert.ok(world.assertAtomic(2));
});

test("after an operator excludes one participant with the `without` option of resolve(), the other participant finishes and the transaction is no longer listed", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  const commit = one.orders.commit.bind(one.orders);
  for (const each of [one.orders, one.stock]) each.commit = () => Promise.reject(new Error("away"));
  await world.runUntil(placeOrder(one, 1));
  await world.advance(5_000);
  const [name = ""] = world.stock.inDoubt;
  await world.runUntil(two.q.transactions.resolve(name, "committed", { without: ["stock"] }));
  await world.advance(70_000);
  one.orders.commit = commit;
  await world.advance(30_000);
  assert.deepEqual(world.orders.inDoubt, []);
  assert.deepEqual(await world.runUntil(two.q.transactions.list()), []);
});

/** Starts a transaction that hangs in its first phase for long enough to be listed. */
function startHangingTransaction({ q, orders }: ClientProcess, hasOneParticipant: boolean): Promise<void> {
  const run = q.transaction(
    async (tx) => {
      await tx.on(orders).set("1", "placed");
      if (!hasOneParticipant) await tx.on(q.kv).put("order/1", "placed");
      orders.latencyMs = 8_000;
    },
    { timeoutMs: hasOneParticipant ? 15_000 : 5_000 },
  );
  run.catch(() => undefined);
  return run;
}

test("an operator's abort does not affect later transactions of the same client", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  const run = startHangingTransaction(one, false);
  await world.advance(4_000);
  const [view] = await world.runUntil(two.q.transactions.list());
  await world.runUntil(two.q.transactions.resolve(view?.name ?? "", "aborted"));
  await assert.rejects(world.runUntil(run), { code: "TRANSACTION_ABORTED" });
  one.orders.latencyMs = 2;
  await world.advance(20_000);
  await world.runUntil(placeOrder(one, 2));
  assert.ok(world.assertAtomic(2));
});

test("an operator cannot abort a transaction with a sole participant, which may already have committed", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  const run = startHangingTransaction(one, true);
  await world.advance(4_000);
  const [view] = await world.runUntil(two.q.transactions.list());
  const name = view?.name ?? "";
  await assert.rejects(world.runUntil(two.q.transactions.resolve(name, "aborted")), /one participant/);
  await world.runUntil(run);
  await world.advance(2_000);
  assert.equal((await world.runUntil(two.q.transactions.show(name))).state, "committed");
});

test("a transaction is no longer listed after its process has died and recovery has resolved it", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  void startHangingTransaction(one, false);
  await world.advance(4_000);
  one.die();
  two.q.transactions.use(two.orders);
  assert.equal((await world.runUntil(two.q.transactions.list())).length, 1);
  await world.advance(30_000);
  world.assertClean();
  assert.deepEqual(await world.runUntil(two.q.transactions.list()), []);
});

test("an operator can resolve a transaction while the audit log holds 300 KB, and no store response reaches 100 KB", async () => {
  const { world, name, operator } = await leaveInDoubt(false);
  const { store } = operator;
  const lines = JSON.stringify([{ name: "quorate-other", outcome: "committed", note: "x".repeat(1_000) }]);
  for (let at = 0; at < 300; at++) await world.runUntil(store.put(putRequest(`txn/audit/${at}`, lines)));
  const assertSmall = <T>(response: T): T => {
    const text = JSON.stringify(response, (_key, value: unknown) => (typeof value === "bigint" ? `${value}` : value));
    assert.ok(text.length < 100_000, `a store response of ${text.length} bytes is too large`);
    return response;
  };
  const [txn, range] = [store.txn.bind(store), store.range.bind(store)];
  store.txn = async (...given) => assertSmall(await txn(...given));
  store.range = async (...given) => assertSmall(await range(...given));
  const view = await world.runUntil(operator.q.transactions.resolve(name, "aborted"));
  assert.equal(view.by, "operator");
});
