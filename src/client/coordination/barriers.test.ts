import assert from "node:assert/strict";
import { test } from "node:test";
import { Barrier } from "./barrier.ts";
import { DoubleBarrier, type Participation } from "./double-barrier.ts";
import { Latch } from "./latch.ts";
import { Outcome, Participants } from "./testing/participants.ts";

test("a barrier blocks waiters until it is opened", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const barrier = new Barrier(one.store, "b");
  await world.runUntil(new Barrier(two.store, "b").wait());
  assert.equal(await world.runUntil(barrier.close({ label: "me" })), true);
  assert.equal(await world.runUntil(barrier.close()), false);
  const waiting = new Outcome(new Barrier(two.store, "b").wait().then(() => "through"));
  await world.advance(1_000);
  two.store.faults.cutWatches();
  await world.advance(1_000);
  assert.ok(waiting.pending && (await world.runUntil(barrier.isClosed())));
  assert.equal(await world.runUntil(barrier.open()), true);
  await world.advance(100);
  assert.equal(waiting.value, "through");
  await world.runUntil(barrier.close());
  await assert.rejects(world.runUntil(barrier.wait({ timeoutMs: 100 })), { code: "TIMEOUT" });
});

test("a barrier that was closed with a session opens when the session expires", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const session = await world.runUntil(one.source.current());
  await world.runUntil(new Barrier(one.store, "b").close({ session }));
  const waiting = new Outcome(new Barrier(two.store, "b").wait().then(() => "through"));
  one.process.kill();
  await world.advance(8_000);
  assert.equal(waiting.value, "through");
});

test("a latch opens at zero, and each countDown is applied exactly once", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const latch = new Latch(one.source, "l");
  const waiting = new Outcome(new Latch(two.source, "l").wait().then(() => "open"));
  await assert.rejects(world.runUntil(latch.countDown()), { code: "NOT_CREATED" });
  await world.runUntil(latch.set(3));
  await world.runUntil(new Latch(two.source, "l").set(3));
  await assert.rejects(world.runUntil(latch.set(4)), { code: "MISMATCH" });
  one.store.faults.nextWrites("applied");
  assert.equal(await world.runUntil(latch.countDown()), 2);
  one.store.faults.nextWrites("lost");
  assert.equal(await world.runUntil(latch.countDown()), 1);
  assert.equal(await world.runUntil(latch.count()), 1);
  assert.ok(waiting.pending);
  assert.equal(await world.runUntil(new Latch(two.source, "l").countDown()), 0);
  await world.advance(100);
  assert.equal(waiting.value, "open");
  assert.equal(await world.runUntil(latch.countDown()), 0);
});

test("countDown succeeds if another client has set the latch since this client last read it", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const latch = new Latch(one.source, "l");
  await assert.rejects(world.runUntil(latch.count()), { code: "NOT_CREATED" });
  await world.runUntil(new Latch(two.source, "l").set(2));
  assert.equal(await world.runUntil(latch.countDown()), 1);
});

test("every participant may set a latch to the same count, even after the countdown has begun", async () => {
  const world = new Participants();
  const latches = [1, 2, 3].map(() => new Latch(world.join().source, "l"));
  for (const [at, latch] of latches.entries()) {
    await world.runUntil(latch.set(3));
    assert.equal(await world.runUntil(latch.countDown()), 2 - at);
    await assert.rejects(world.runUntil(latch.set(4)), { code: "MISMATCH" });
  }
  await world.runUntil(new Latch(world.join().source, "l").set(3));
});

test("the participants of a double barrier enter and leave together in every round", async () => {
  const world = new Participants();
  const log: string[] = [];
  const parties = [1, 2, 3].map(async (n) => {
    const { source, store } = world.join();
    const barrier = new DoubleBarrier(source, "d", { parties: 3 });
    for (let round = 1; round <= 3; round++) {
      await new Promise<void>((resolve) => store.clock.after(n * 50, resolve));
      log.push(`${round} comes`);
      const participation = await barrier.enter();
      log.push(`${round} begins`);
      await new Promise<void>((resolve) => store.clock.after(n * 70, resolve));
      log.push(`${round} ends`);
      await participation.leave();
      log.push(`${round} over`);
    }
  });
  await world.runUntil(Promise.all(parties));
  for (let round = 1; round <= 3; round++) {
    const indexesOf = (event: string): number[] =>
      log.flatMap((entry, index) => (entry === `${round} ${event}` ? [index] : []));
    assert.ok(
      Math.max(...indexesOf("comes")) < Math.min(...indexesOf("begins")),
      `round ${round} began before all participants had arrived`,
    );
    assert.ok(
      Math.max(...indexesOf("ends")) < Math.min(...indexesOf("over")),
      `round ${round} ended before all participants had finished`,
    );
  }
  assert.deepEqual(world.keys("double-barrier/"), []);
});

test("a participant that is slow to leave a double barrier does not wait for the next round to end", async () => {
  const world = new Participants();
  const clients = [world.join(), world.join(), world.join(), world.join()] as const;
  const enter = ({ source }: (typeof clients)[0]) => new DoubleBarrier(source, "d", { parties: 2 }).enter();
  const [slow, quick] = await world.runUntil(Promise.all([enter(clients[0]), enter(clients[1])]));
  const next = [new Outcome(enter(clients[2])), new Outcome(enter(clients[3]))];
  await world.advance(100);
  clients[0].store.faults.latencyMs = () => 200;
  const left = new Outcome(slow.leave().then(() => "over"));
  await world.runUntil(quick.leave());
  await world.advance(100);
  assert.ok(next.every(({ value }) => value?.held) && left.pending);
  await world.advance(1_000);
  assert.equal(left.value, "over");
});

test("participants that disagree on the number of parties wait for the largest, with a warning", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  for (const counts of [
    [2, 3, 2],
    [3, 2, 2],
    [2, 4, 3, 1],
  ]) {
    const world = new Participants();
    const entered: Outcome<Participation>[] = [];
    for (const parties of counts) {
      assert.ok(entered.every(({ pending }) => pending));
      entered.push(new Outcome(new DoubleBarrier(world.join().source, "d", { parties }).enter()));
      await world.advance(100);
    }
    assert.ok(entered.every(({ value }) => value?.held));
  }
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /expect [23] and [23] parties, so it waits for the larger/);
});

test("a double barrier stops waiting for a larger number of parties when its participant gives up", async () => {
  const world = new Participants();
  const enter = (parties: number, options = {}) =>
    new Outcome(new DoubleBarrier(world.join().source, "d", { parties }).enter(options));
  const large = enter(5, { timeoutMs: 1_000 });
  await world.advance(100);
  const small = [enter(2), enter(2)];
  await world.advance(100);
  assert.ok(small.every(({ pending }) => pending));
  await world.advance(1_000);
  assert.equal(large.code, "TIMEOUT");
  assert.ok(small.every(({ value }) => value?.held));
});

test("a dead participant blocks a double barrier only until its session expires", async () => {
  const world = new Participants();
  const [one, two, three] = [world.join(), world.join(), world.join()];
  const enter = (source = one.source) => new DoubleBarrier(source, "d", { parties: 2 }).enter();
  const first = new Outcome(enter());
  await world.advance(100);
  assert.ok(first.pending);
  await world.runUntil(enter(two.source));
  await world.advance(100);
  const late = new Outcome(enter(three.source));
  two.process.kill();
  const left = new Outcome(first.value?.leave().then(() => "over") ?? Promise.resolve("never began"));
  await world.advance(1_000);
  assert.ok(left.pending && late.pending);
  await world.advance(8_000);
  assert.equal(left.value, "over");
  assert.ok(late.pending, "the late participant must wait, because no other participant has entered the next round");
  const last = new Outcome(enter(one.source));
  await world.advance(1_000);
  assert.ok(late.value?.held && last.value?.held);
  assert.throws(() => new DoubleBarrier(one.source, "d", { parties: 0 }), { code: "INVALID_ARGUMENT" });
});
