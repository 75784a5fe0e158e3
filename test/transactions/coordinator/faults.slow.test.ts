import assert from "node:assert/strict";
import { test } from "node:test";
import { prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import type { CallFault, CallName } from "../../../src/transactions/testing/memory-participant.ts";
import { type ClientProcess, placeOrder, TransactionWorld } from "./world.ts";

function outcomeOf(world: TransactionWorld, promise: Promise<unknown>): Promise<string> {
  return world.runUntil(outcomeCode(promise));
}

async function outcomeCode(promise: Promise<unknown>): Promise<string> {
  try {
    await promise;
    return "committed";
  } catch (error) {
    return (error as QuorateError).code;
  }
}

test("a store write that is lost, applied without a response, or applied late leaves the transaction atomic and its outcome known", async () => {
  for (const fault of ["lost", "applied", { lateMs: 3 }, { lateMs: 20_000 }] as const) {
    for (let write = 0; write < 9; write++) {
      const world = new TransactionWorld();
      const one = world.startProcess();
      await world.runUntil(one.q.kv.put("warm", "up"));
      // The store writes are, in order: lease, coordinator ID, owner, slot, prepare, decision, commit, …
      let count = 0;
      const { faults } = one.store;
      const take = faults.takeUnknown.bind(faults);
      faults.takeUnknown = () => (count++ === write ? fault : take());
      const outcome = await outcomeOf(world, placeOrder(one, 1));
      await world.advance(60_000);
      const description = `write ${write}, ${JSON.stringify(fault)}: ${outcome}`;
      assert.equal(outcome === "committed", world.assertAtomic(1), description);
      assert.notEqual(outcome, "OUTCOME_UNKNOWN", description);
      world.assertClean();
    }
  }
});

test("the outcome is known even if the store is unreachable for longer than the session TTL", async () => {
  for (let afterMs = 0; afterMs < 16; afterMs++) {
    const world = new TransactionWorld();
    const [one, two] = [world.startProcess(), world.startProcess()];
    two.q.transactions.use(two.orders, two.stock);
    await world.advance(10);
    const promise = outcomeCode(placeOrder(one, 1));
    await world.advance(afterMs);
    one.store.faults.refuse(15_000);
    await world.advance(120_000);
    const outcome = await promise;
    assert.equal(outcome === "committed", world.assertAtomic(1), `${afterMs}: ${outcome}`);
    assert.notEqual(outcome, "OUTCOME_UNKNOWN");
    world.assertClean();
  }
});

test("a participant failure before the commit decision aborts the transaction, but a failure after the decision does not", async () => {
  const cases: [CallName, CallFault, string][] = [
    ["begin", "refuse", "aborted"],
    ["work", "refuse", "aborted"],
    ["work", "lost", "aborted"],
    ["prepare", "refuse", "aborted"],
    ["prepare", "lost", "aborted"],
    ["prepare", { lateMs: 20_000 }, "aborted"],
    ["commit", "refuse", "committed"],
    ["commit", "lost", "committed"],
    ["commit", { lateMs: 20_000 }, "committed"],
  ];
  for (const [call, fault, expected] of cases) {
    for (const participant of ["orders", "stock"] as const) {
      const world = new TransactionWorld();
      const one = world.startProcess();
      one[participant].injectFault(call, fault);
      const outcome = await outcomeOf(world, placeOrder(one, 1));
      await world.advance(60_000);
      const description = `${call} of ${participant}: ${JSON.stringify(fault)}`;
      assert.equal(outcome, expected === "committed" ? "committed" : "TRANSACTION_ABORTED", description);
      assert.equal(world.assertAtomic(1), expected === "committed", description);
      world.assertClean();
    }
  }
});

test("the recovery sweep rolls back a branch whose abort calls failed", async () => {
  const world = new TransactionWorld();
  const one = world.startProcess();
  one.orders.injectFault("prepare", "refuse");
  for (let i = 0; i < 20; i++) one.stock.injectFault("abort", "refuse");
  assert.equal(await outcomeOf(world, placeOrder(one, 1)), "TRANSACTION_ABORTED");
  await world.advance(300_000);
  world.assertClean();
});

test("a participant that is unreachable at the decision commits when it returns, even if the coordinator has died", async () => {
  for (const dies of [false, true]) {
    const world = new TransactionWorld();
    const [one, two] = [world.startProcess(), world.startProcess()];
    two.q.transactions.use(two.orders, two.stock);
    const { stock } = one;
    const commit = stock.commit.bind(stock);
    stock.commit = async (name, call) => {
      stock.commit = commit;
      for (const each of [one, two]) each.stock.unreachable = true;
      await commit(name, call);
    };
    assert.equal(await outcomeOf(world, placeOrder(one, 1)), "committed");
    assert.deepEqual(world.visibility(1), [true, false, true]);
    if (dies) one.die();
    await world.advance(30_000);
    assert.equal(world.stock.inDoubt.length, 1);
    for (const each of [one, two]) each.stock.unreachable = false;
    await world.advance(120_000);
    assert.ok(world.assertAtomic(1));
    world.assertClean();
  }
});

test("each process recovers the participants that it knows, so no process needs to know all of them", async () => {
  const world = new TransactionWorld();
  const [one, two, three] = [world.startProcess(), world.startProcess(), world.startProcess()];
  one.orders.commit = () => Promise.reject(new Error("away"));
  one.stock.commit = () => Promise.reject(new Error("away"));
  const run = placeOrder(one, 1);
  run.catch(() => undefined);
  await world.advance(40);
  one.die();
  await world.advance(20_000);
  two.q.transactions.use(two.orders);
  await world.advance(40_000);
  assert.deepEqual(world.orders.inDoubt, []);
  assert.equal(world.stock.inDoubt.length, 1);
  three.q.transactions.use(three.stock);
  await world.advance(40_000);
  assert.ok(world.assertAtomic(1));
  world.assertClean();
});

test("a sole participant commits in one phase, and a lost response leaves the outcome unknown", async () => {
  for (const [fault, expected] of [
    [null, "committed"],
    ["refuse", "TRANSACTION_ABORTED"],
    ["lost", "OUTCOME_UNKNOWN"],
  ] as const) {
    const world = new TransactionWorld();
    const one = world.startProcess();
    if (fault !== null) one.orders.injectFault("commitAlone", fault);
    const run = one.q.transaction(async (tx) => await tx.on(one.orders).set("1", "placed"));
    assert.equal(await outcomeOf(world, run), expected);
    assert.ok(world.orders.log.every((line) => !line.startsWith("prepare ")));
    await world.advance(30_000);
    world.assertClean();
    // The slot is free again.
    assert.equal(await outcomeOf(world, placeOrder(one, 2)), "committed");
  }
});

test("a read-only participant skips the second phase", async () => {
  const world = new TransactionWorld();
  const one = world.startProcess();
  const run = one.q.transaction(async (tx) => {
    await tx.on(one.orders).get("1");
    await tx.on(one.stock).set("1", "taken");
  });
  assert.equal(await outcomeOf(world, run), "committed");
  assert.ok(!world.orders.log.some((line) => line.startsWith("commit ")));
  assert.ok(world.stock.values.has("1"));
});

test("a callback that throws, times out or is cancelled changes nothing, and the error's cause gives the reason", async () => {
  const world = new TransactionWorld();
  const one = world.startProcess();
  const work = async (end: () => Promise<void>): Promise<void> => {
    await one.q.transaction(
      async (tx) => {
        await tx.on(one.orders).set("1", "placed");
        await tx.on(one.q.kv).put("order/1", "placed");
        await end();
      },
      { timeoutMs: 1_000 },
    );
  };
  const thrown = new Error("no apples");
  await assert.rejects(world.runUntil(work(() => Promise.reject(thrown))), {
    code: "TRANSACTION_ABORTED",
    cause: thrown,
  });
  await assert.rejects(world.runUntil(work(() => new Promise(() => undefined))), (error: QuorateError) => {
    return error.code === "TRANSACTION_ABORTED" && (error.cause as QuorateError).code === "TIMEOUT" && error.retryable;
  });
  const stop = new AbortController();
  const run = one.q.transaction(
    async (tx) => {
      await tx.on(one.orders).set("1", "placed");
      stop.abort();
    },
    { signal: stop.signal },
  );
  await assert.rejects(world.runUntil(run), (error: QuorateError) => (error.cause as QuorateError).code === "ABORTED");
  await world.advance(20_000);
  assert.equal(world.assertAtomic(1), false);
  world.assertClean();
  assert.deepEqual(one.q.transactions.stats.aborted, 3);
});

test("a timeout between two attempts reports the last attempt's error as the cause", async () => {
  const world = new TransactionWorld();
  const one = world.startProcess();
  const conflict = new QuorateError("CONFLICT", GrpcStatus.aborted, "others were quicker", { retryable: true });
  const run = one.q.transaction(() => Promise.reject(conflict), { attempts: 1_000, timeoutMs: 1_000 });
  await assert.rejects(world.runUntil(run), { code: "TRANSACTION_ABORTED", cause: conflict });
});

test("concurrent transactions batch their store writes, and close() removes their coordinator slots", async () => {
  const world = new TransactionWorld();
  const one = world.startProcess();
  await world.runUntil(placeOrder(one, 0));
  const before = world.server.keyspace.revision;
  await world.runUntil(Promise.all(Array.from({ length: 50 }, (_, at) => placeOrder(one, at + 1))));
  for (let number = 0; number <= 50; number++) assert.ok(world.assertAtomic(number));
  // Each transaction needs one prepare and one commit in the store. Slot reservations and decisions are batched.
  assert.ok(world.server.keyspace.revision - before < 130, `${world.server.keyspace.revision - before}`);
  await world.runUntil(one.q.close());
  assert.deepEqual(world.keys("txn/slot/"), []);
  assert.deepEqual(world.keys("txn/owner/"), []);
});

test("recovery continues after the lease of its outcome records is revoked early", async () => {
  const world = new TransactionWorld();
  const two = world.startProcess();
  two.q.transactions.use(two.orders, two.stock);
  for (const number of [1, 2]) {
    const one = world.startProcess();
    placeOrder(one, number).catch(() => undefined);
    while (world.stock.inDoubt.length === 0) await world.advance(0.5);
    one.die();
    await world.advance(40_000);
    assert.equal(world.assertAtomic(number), false);
    world.assertClean();
    const { key, rangeEnd } = prefixRange("txn/outcome/");
    for (const { lease } of world.server.keyspace.range(rangeRequest(key, { rangeEnd })).kvs) {
      if (lease !== 0n) world.server.execute({ type: "leaseRevoke", id: lease });
    }
  }
});

test("recovery does not treat a transaction that commits during the recovery scan as aborted", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  two.q.transactions.use(two.orders, two.stock);
  await world.runUntil(placeOrder(one, 0));
  // There are more transactions than retained slots, so some slots are deleted immediately.
  const all = Promise.all(Array.from({ length: 100 }, (_, at) => placeOrder(one, at + 1)));
  for (let ms = 0; ms < 60; ms++) {
    await world.advance(1);
    for (const { q } of [one, two]) void q.transactions.recover();
  }
  await world.runUntil(all);
  await world.advance(5_000);
  assert.deepEqual(world.keys("txn/outcome/"), []);
  for (const { q } of [one, two]) assert.equal(q.transactions.stats.recoveredAborted, 0);
  const auditRecords = world
    .keys("txn/audit/")
    .flatMap((key) => JSON.parse(world.value(key) ?? "") as { outcome: string }[]);
  assert.deepEqual([...new Set(auditRecords.map(({ outcome }) => outcome))], ["committed"]);
});

test("the 200 slots of a dead process are recovered concurrently, and later sweeps need fewer than 50 reads a minute", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  await world.runUntil(placeOrder(one, 0));
  one.orders.commit = () => Promise.reject(new Error("away"));
  for (let number = 1; number <= 200; number++) placeOrder(one, number).catch(() => undefined);
  await world.advance(1_000);
  one.die();
  await world.advance(10_000);
  assert.equal(world.orders.inDoubt.length, 200);
  const startedAt = two.store.clock.now();
  two.q.transactions.use(two.orders, two.stock);
  while (world.orders.inDoubt.length > 0) await world.advance(10);
  // Each slot takes five round trips of 1 ms, so sequential recovery would take 1 s.
  assert.ok(two.store.clock.now() - startedAt < 400, `${two.store.clock.now() - startedAt} ms`);
  await world.advance(20_000);
  let reads = 0;
  const range = two.store.range.bind(two.store);
  two.store.range = (...given) => {
    reads += 1;
    return range(...given);
  };
  await world.advance(60_000);
  assert.ok(reads < 50, `${reads} reads`);
});

test("recovery ignores the branches of another cluster that shares the database", async () => {
  const world = new TransactionWorld();
  const other = new TransactionWorld(2);
  const one = world.startProcess();
  one.stock.commit = () => Promise.reject(new Error("away"));
  assert.equal(await outcomeOf(world, placeOrder(one, 1)), "committed");
  const foreign = other.startProcess();
  await other.runUntil(placeOrder(foreign, 2));
  const [name = ""] = world.stock.inDoubt;
  other.stock.getOrCreateBranch(name).writes.set("1", "taken");
  other.stock.prepare(name);
  await other.advance(60_000);
  assert.deepEqual(other.stock.inDoubt, [name]);
});

test("closing the client at any moment leaves the transaction atomic, and the caller learns the actual outcome", async () => {
  for (let afterMs = 0; afterMs < 20; afterMs++) {
    const world = new TransactionWorld();
    const [one, two]: ClientProcess[] = [world.startProcess(), world.startProcess()];
    assert.ok(one !== undefined && two !== undefined);
    two.q.transactions.use(two.orders, two.stock);
    await world.advance(10);
    const outcome = outcomeCode(placeOrder(one, 1));
    await world.advance(afterMs);
    await world.runUntil(one.q.close());
    const code = await outcome;
    await world.advance(60_000);
    assert.equal(code === "committed", world.assertAtomic(1), `${afterMs}: ${code}`);
    assert.ok(["committed", "TRANSACTION_ABORTED", "CLOSED"].includes(code), code);
    world.assertClean();
  }
});

test("invalid transaction options are rejected", async () => {
  const world = new TransactionWorld();
  const { q } = world.startProcess();
  const options = { protocol: "4pc" } as unknown as { readonly protocol: "2pc" };
  await assert.rejects(
    q.transaction(async () => undefined, options),
    /protocol is "4pc": give "2pc" or "3pc"/,
  );
  await assert.rejects(
    q.transaction(async () => undefined, { attempts: 0 }),
    { code: "INVALID_ARGUMENT" },
  );
});
