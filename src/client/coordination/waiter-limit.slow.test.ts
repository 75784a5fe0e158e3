import assert from "node:assert/strict";
import { test } from "node:test";
import { Mutex } from "./mutex.ts";
import { Semaphore } from "./semaphore.ts";
import { Outcome, Participants } from "./testing/participants.ts";

const CALL = { timeoutMs: 2000 };

for (const [kind, clients] of [
  ["lock", 1],
  ["lock", 3],
  ["semaphore", 1],
] as const) {
  test(`a ${kind} with ${clients} clients keeps its rate when calls arrive twice as fast as it is handed over`, async () => {
    const world = new Participants();
    const resources = Array.from({ length: clients }, () => {
      const { source, store } = world.join();
      // A handover takes two round trips, so the capacity is 10 a second.
      store.faults.latencyMs = () => 25;
      return kind === "lock" ? new Mutex(source, "a") : new Semaphore(source, "a", { permits: 1 });
    });
    const calls: Outcome<boolean>[] = [];
    while (calls.length < 360) {
      for (const resource of resources) {
        calls.push(new Outcome(resource.run(async () => true, CALL)));
        await world.advance(50);
      }
    }
    await world.advance(3000);
    const perSecond = calls.slice(160, 320).filter(({ value }) => value).length / 8;
    assert.ok(perSecond >= 7, `${perSecond} calls/s completed`);
    assert.deepEqual(
      calls.filter(({ value, code }) => !value && code !== "TIMEOUT"),
      [],
    );
    for (const resource of resources) await world.runUntil(resource.run(async () => true, { timeoutMs: 0 }));
  });
}

test("timeouts behind one long hold do not keep later calls out of the wait queue", async () => {
  const world = new Participants();
  await world.runUntil(new Mutex(world.join().source, "a").acquire());
  const mutex = new Mutex(world.join().source, "a");
  const calls: Outcome<unknown>[] = [];
  while (calls.length < 40) {
    calls.push(new Outcome(mutex.acquire(CALL)));
    await world.advance(150);
  }
  assert.equal(world.keys("lock/").length, 1 + calls.filter(({ pending }) => pending).length);
});

test("a call with a longer timeout keeps its place among overloaded ones", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  store.faults.latencyMs = () => 25;
  const mutex = new Mutex(source, "a");
  const calls: Outcome<bigint>[] = [];
  while (calls.length < 240) {
    calls.push(new Outcome(mutex.run(async ({ fence }) => fence, CALL)));
    await world.advance(50);
  }
  const patient = mutex.run(async ({ fence }) => fence, { timeoutMs: 60_000 });
  await world.advance(100);
  const later = new Mutex(world.join().source, "a").run(async ({ fence }) => fence);
  const [first, second] = await world.runUntil(Promise.all([patient, later]));
  assert.ok(calls.some(({ code }) => code === "TIMEOUT") && first < second);
});
