import assert from "node:assert/strict";
import { test } from "node:test";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import { storeErrors } from "../connection/errors.ts";
import { Counter } from "./counter.ts";
import { Participants } from "./testing/participants.ts";

async function counterAtOne() {
  const world = new Participants(1);
  const { source, store } = world.join(600_000);
  const counter = new Counter(source, "c");
  await world.runUntil(counter.add());
  return { world, source, store, counter, value: async () => Number(await world.runUntil(counter.get())) };
}

const etcdNoSpace = () => Promise.reject(storeErrors.outcomeUnknown("txn", etcdErrors.noSpace()));

test("a write that etcd applied before it returned NOSPACE succeeds", async () => {
  const { world, store, counter, value } = await counterAtOne();
  const txn = store.txn.bind(store);
  store.txn = (...call) => txn(...call).then(etcdNoSpace);
  store.put = etcdNoSpace;
  await world.runUntil(counter.add());
  assert.equal(await value(), 2);
});

test("a write that etcd did not apply is rejected with NO_SPACE", async () => {
  const { world, store, counter, value } = await counterAtOne();
  store.txn = store.put = etcdNoSpace;
  await assert.rejects(world.runUntil(counter.add()), { code: "NO_SPACE" });
  assert.equal(await value(), 1);
});

test("a write that returns NOSPACE fails with OUTCOME_UNKNOWN if its session ends before the client can check whether it was applied", async () => {
  const { world, source, store, counter, value } = await counterAtOne();
  const { id } = await world.runUntil(source.current());
  const txn = store.txn.bind(store);
  store.txn = (...call) =>
    txn(...call)
      .then(() => store.revokeLease(id))
      .then(etcdNoSpace);
  await assert.rejects(world.runUntil(counter.add()), { code: "OUTCOME_UNKNOWN" });
  assert.equal(await value(), 2);
});

for (const outcome of ["applied", { lateMs: 3_000 }] as const) {
  test(`an applied write succeeds if its response is lost (${JSON.stringify(outcome)}) and the store is then full`, async () => {
    const { world, store, counter, value } = await counterAtOne();
    store.faults.nextWrites(outcome);
    store.put = () => Promise.reject(etcdErrors.noSpace());
    await world.runUntil(counter.add());
    assert.equal(await value(), 2);
  });
}

test("a write fails with OUTCOME_UNKNOWN if its response is lost and the permission is then revoked", async () => {
  const { world, store, counter, value } = await counterAtOne();
  store.faults.nextWrites("applied");
  store.put = () => Promise.reject(etcdErrors.permissionDenied());
  await assert.rejects(world.runUntil(counter.add()), { code: "OUTCOME_UNKNOWN" });
  assert.equal(await value(), 2);
});
