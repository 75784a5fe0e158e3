/** Calls whose writes are lost, late or without a response. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { QuorateError } from "../../src/errors.ts";
import { defineWallets, setUp } from "./world.ts";

for (const fault of ["lost", "applied", { lateMs: 3 }, { lateMs: 5_000 }]) {
  test(`a call takes effect once if its write is ${JSON.stringify(fault)}, with or without a conflict`, async () => {
    const { world, run, connect } = setUp();
    const [own, other] = [connect(), defineWallets(connect().q)];
    const wallets = defineWallets(own.q);
    await run(wallets.get("ada").deposit(1));
    own.store.faults.nextWrites(fault);
    assert.equal(await run(wallets.get("ada").deposit(10)), 11);
    await run(other.get("ada").deposit(100));
    own.store.faults.nextWrites(fault);
    assert.equal(await run(wallets.get("ada").deposit(1_000)), 1_111);
    await world.advance(10_000);
    assert.deepEqual(await run(other.read("ada")), { cents: 1_111 });
  });
}

test("a write without a response that has failed on a transaction's lock is not taken for applied", async () => {
  const { world, run, connect } = setUp();
  const { q, store } = connect();
  const wallets = defineWallets(q);
  await run(wallets.get("ada").deposit(1));
  const lock = "txn/write/entity/wallet//state/ada";
  await run(q.kv.put(lock, "t1"));
  store.faults.nextWrites("applied");
  const deposit = wallets.get("ada").deposit(10);
  await world.advance(300);
  await run(q.kv.delete(lock));
  assert.equal(await run(deposit), 11);
  assert.deepEqual(await run(wallets.read("ada")), { cents: 11 });
});

test("a call that gives up before its write has no effect, and one that gives up in flight says so", async () => {
  const { world, run, connect, refusal } = setUp();
  const { q, store } = connect();
  const wallets = defineWallets(q);
  store.faults.refuse(1_000);
  await refusal(wallets.get("ada", { timeoutMs: 100 }).deposit(1), "TIMEOUT", /"ada" of "wallet": deposit\(\)/);
  await world.advance(2_000);
  assert.equal(await run(wallets.get("ada").set(5)), 5);
  store.faults.latencyMs = () => 100;
  await refusal(wallets.get("ada", { timeoutMs: 50 }).set(7), "OUTCOME_UNKNOWN", /set\(\) may or may not.*callId/);
  // It changes nothing in the cache, so it must wait for the earlier write.
  store.faults.latencyMs = () => 1;
  await run(wallets.get("ada").set(5));
  await world.advance(1_000);
  assert.deepEqual(await run(wallets.read("ada")), { cents: 5 });
});

test("a write whose outcome stays unknown cannot undo a later call that changes nothing", async () => {
  const { run, connect, refusal } = setUp();
  const { q, store } = connect();
  const wallets = defineWallets(q);
  await run(wallets.get("ada").set(5));
  const [txn, range] = [store.txn.bind(store), store.range.bind(store)];
  let late;
  // The store refuses the requests that would settle the write.
  const refuse = () => Promise.reject(new QuorateError("INTERNAL", 13, "injected"));
  store.range = store.put = refuse;
  store.txn = (request) => {
    if (late !== undefined) return refuse();
    late = request;
    return Promise.reject(new QuorateError("OUTCOME_UNKNOWN", 14, "injected", { retryable: false }));
  };
  await refusal(wallets.get("ada").set(7), "OUTCOME_UNKNOWN");
  Object.assign(store, { txn, range });
  delete store.put;
  await run(wallets.get("ada").set(5));
  await run(store.txn({ ...late, compare: [] }));
  assert.deepEqual(await run(wallets.read("ada")), { cents: 5 });
});

test("a call that the store refuses does not fail the others of its write", async () => {
  const { run, connect } = setUp();
  const { q, store } = connect();
  const secret = q.tasks.type("secret");
  const type = q.entities.define("t", {
    initial: () => 0,
    methods: { add: (entity) => ++entity.state, leak: (entity) => entity.submit(secret, 1) },
  });
  const txn = store.txn.bind(store);
  const isDenied = (request) =>
    JSON.stringify(request, (_, each) => (typeof each === "bigint" ? 0 : each)).includes("//t/");
  store.txn = (request, call) =>
    isDenied(request) ? Promise.reject(new QuorateError("PERMISSION_DENIED", 7, "denied")) : txn(request, call);
  const entity = type.get("k");
  const outcomes = await run(Promise.allSettled([entity.add(), entity.add(), entity.leak(), entity.add()]));
  assert.deepEqual(
    outcomes.map(({ value, reason }) => value ?? reason.code),
    [1, 2, "PERMISSION_DENIED", 3],
  );
  assert.match(outcomes[2].reason.message, /"k" of "t": leak\(\): denied; the role must/);
});

test("a delayed erase() does not end the key's next life", async () => {
  const { world, run, connect } = setUp();
  const { q, store } = connect();
  const wallets = defineWallets(q);
  await run(wallets.get("ada").set(5));
  store.faults.nextWrites({ lateMs: 5_000 });
  await run(wallets.erase("ada"));
  await run(wallets.get("ada").deposit(1));
  await world.advance(10_000);
  assert.deepEqual(await run(wallets.read("ada")), { cents: 1 });
});
