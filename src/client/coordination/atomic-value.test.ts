import assert from "node:assert/strict";
import { test } from "node:test";
import { json, plain } from "../kv/codec.ts";
import { put } from "../kv/conditions.ts";
import { Kv } from "../kv/kv.ts";
import { AtomicValue } from "./atomic-value.ts";
import { Participants } from "./testing/participants.ts";

test("compareAndSet detects a change from A to B and back, which a comparison by value misses", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const [mine, theirs] = [new AtomicValue(one.source, "v", plain), new AtomicValue(two.source, "v", plain)];
  await world.runUntil(mine.set("A"));
  const seen = await world.runUntil(mine.get());
  await world.runUntil(theirs.set("B"));
  await world.runUntil(theirs.set("A"));

  // A comparison by value does not detect the change.
  const byValue = Kv.on(one.store).if({ key: "value/v//value", value: "A" }).then(put("by-value", "fooled"));
  assert.equal((await world.runUntil(byValue.commit())).succeeded, true);
  // A comparison by revision detects it.
  assert.equal(await world.runUntil(mine.compareAndSet(seen.revision, "C")), null);
  assert.equal((await world.runUntil(theirs.get())).value, "A");
});

test("exactly one of several concurrent compareAndSet calls with the same revision succeeds", async () => {
  const world = new Participants();
  const attempts = [1, 2, 3].map((n) => {
    const { source, store } = world.join();
    if (n === 2) store.faults.nextWrites("applied");
    return new AtomicValue(source, "v", json<number>()).compareAndSet(0, n);
  });
  const revisions = await world.runUntil(Promise.all(attempts));
  assert.equal(revisions.filter((revision) => revision !== null).length, 1);
});

test("concurrent updates are each applied exactly once, even if responses are lost", async () => {
  const world = new Participants();
  const updates = [1, 2, 3, 4].map(async (n) => {
    const { source, store } = world.join();
    const value = new AtomicValue(source, "list", json<number[]>());
    await value.get();
    if (n % 2 === 0) store.faults.nextWrites("applied", "applied");
    await value.update((list) => [...(list ?? []), n]);
  });
  await world.runUntil(Promise.all(updates));
  const { value } = await world.runUntil(new AtomicValue(world.join().source, "list", json<number[]>()).get());
  assert.deepEqual(value?.toSorted(), [1, 2, 3, 4]);
});

test("update() rejects if the callback throws for the current value, but not if it throws for a stale cached value", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const [mine, theirs] = [one, two].map(({ source }) => new AtomicValue(source, "account", json<number>())) as [
    AtomicValue<number>,
    AtomicValue<number>,
  ];
  const spend = (amount: number) => (balance: number | null) => {
    if ((balance ?? 0) < amount) throw new Error(`there is only ${balance}`);
    return (balance ?? 0) - amount;
  };
  await world.runUntil(mine.set(5));
  await world.runUntil(theirs.set(100));
  assert.equal(await world.runUntil(mine.update(spend(10))), 90);
  await assert.rejects(world.runUntil(mine.update(spend(91))), /there is only 90/);
});
