import assert from "node:assert/strict";
import { test } from "node:test";
import { Election, type Leader } from "./election.ts";
import { RankedElection } from "./ranked-election.ts";
import { Outcome, Participants } from "./testing/participants.ts";

/** Returns an array that collects the value of each observed leader in the background. Null means no leader. */
function collectValues(leaders: AsyncIterable<Leader | null>): (string | null)[] {
  const values: (string | null)[] = [];
  const listen = async (): Promise<void> => {
    for await (const leader of leaders) values.push(leader === null ? null : leader.value);
  };
  void listen();
  return values;
}

test("candidates lead in order of arrival, and an observer sees each change", async () => {
  const world = new Participants();
  const [one, two, watcher] = [world.join(), world.join(), world.join()];
  const controller = new AbortController();
  const values = collectValues(new Election(watcher.source, "a").observe({ signal: controller.signal }));
  const first = await world.runUntil(new Election(one.source, "a").campaign("one"));
  const second = new Outcome(new Election(two.source, "a").campaign("two"));
  await world.advance(10);
  await world.runUntil(first.proclaim("one again"));
  await world.advance(10);
  watcher.store.faults.cutWatches();
  await world.advance(10);
  assert.equal((await world.runUntil(new Election(two.source, "a").status())).length, 2);
  await world.runUntil(first.resign());
  await world.advance(100);
  assert.ok(second.value?.held && second.value.fence > first.fence);
  assert.equal((await world.runUntil(new Election(two.source, "a").leader()))?.value, "two");
  await assert.rejects(first.proclaim("still me"), { code: "RELEASED" });
  await world.runUntil(second.value.resign());
  await world.advance(10);
  assert.deepEqual(values, [null, "one", "one again", "two", null]);
  controller.abort();
});

test("a proclaim() whose write arrives late does not overwrite the value of a later proclaim()", async () => {
  const world = new Participants();
  const { source, store } = world.join();
  const election = new Election(source, "a");
  const leadership = await world.runUntil(election.campaign());
  store.faults.nextWrites({ lateMs: 500 });
  await world.runUntil(leadership.proclaim("1"));
  await world.runUntil(leadership.proclaim("2"));
  await world.advance(2_000);
  assert.equal((await world.runUntil(election.leader()))?.value, "2");
});

test("the next candidate is elected when the leader dies", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  await world.runUntil(new Election(one.source, "a").campaign());
  const second = new Outcome(new Election(two.source, "a").run(async (leadership) => leadership.held));
  one.process.kill();
  await world.advance(7_000);
  assert.equal(second.value, true);
});

test("the highest-ranked candidate leads, and preempts a lower-ranked leader", async () => {
  const world = new Participants();
  const campaign = (number: number) =>
    new RankedElection(world.join().source, "a", { handOverMs: 1_000 }).campaign({ number, value: `n${number}` });
  const controller = new AbortController();
  const values = collectValues(new RankedElection(world.join().source, "a").observe({ signal: controller.signal }));
  const two = await world.runUntil(campaign(2));
  const one = new Outcome(campaign(1));
  await world.advance(2_000);
  assert.ok(one.pending && two.held);
  const five = new Outcome(campaign(5));
  const four = new Outcome(campaign(4));
  await world.advance(500);
  assert.ok(two.challenged.aborted && two.held, "the leader is challenged before it loses the leadership");
  await world.advance(1_000);
  assert.equal((two.signal.reason as { code: string }).code, "HANDED_OVER");
  assert.ok(five.value?.held && four.pending && five.value.fence > two.fence);
  await world.runUntil(five.value.resign());
  await world.advance(100);
  assert.ok(four.value?.held && one.pending);
  assert.equal((await world.runUntil(new RankedElection(world.join().source, "a").leader()))?.number, 4);
  assert.deepEqual(
    values,
    [null, "n2", "n5", "n4"].flatMap((value, at) => (at > 1 ? [null, value] : [value])),
  );
  controller.abort();
});

test("a higher-ranked candidate wins if it joins just before a lower-ranked one claims the leadership", async () => {
  const world = new Participants();
  const [one, two, watcher] = [world.join(), world.join(), world.join()];
  await world.runUntil(Promise.all([one.source.current(), two.source.current()]));
  const controller = new AbortController();
  const values = collectValues(new RankedElection(watcher.source, "a").observe({ signal: controller.signal }));
  one.store.faults.latencyMs = () => 50;
  two.store.faults.latencyMs = () => 20;
  const low = new Outcome(new RankedElection(one.source, "a").campaign({ number: 1, value: "low" }));
  // The low candidate's requests reach the server at 50 ms (join), 150 ms (read) and 250 ms (claim the leadership).
  await world.advance(200);
  const high = new Outcome(new RankedElection(two.source, "a").campaign({ number: 5, value: "high" }));
  await world.advance(1_000);
  assert.ok(high.value?.held && low.pending);
  assert.deepEqual(values, [null, "high"]);
  controller.abort();
});

test("candidates of equal rank lead in order of arrival and do not preempt each other", async () => {
  const world = new Participants();
  const campaign = () => new RankedElection(world.join().source, "a", { handOverMs: 0 }).campaign({ number: 7 });
  const first = await world.runUntil(campaign());
  const second = new Outcome(campaign());
  await world.advance(10);
  const third = new Outcome(campaign());
  await world.advance(10_000);
  assert.ok(first.held && !first.challenged.aborted);
  await world.runUntil(first.resign());
  await world.advance(100);
  assert.ok(second.value?.held && third.pending);
});

test("a ranked campaign whose responses are lost wins and leaves only the leader key", async () => {
  for (const outcome of ["applied", "lost", { lateMs: 300 }] as const) {
    const world = new Participants();
    const { source, store } = world.join();
    await world.runUntil(source.current());
    store.faults.nextWrites(outcome, outcome, outcome, outcome);
    const leadership = await world.runUntil(new RankedElection(source, "a").campaign({ number: 1 }));
    await world.advance(2_000);
    assert.ok(leadership.held);
    assert.deepEqual(world.keys("election/"), [leadership.key]);
  }
});

test("a ranked candidate that times out or dies does not block the others permanently", async () => {
  const world = new Participants();
  const [one, two] = [world.join(), world.join()];
  const leadership = await world.runUntil(new RankedElection(one.source, "a").campaign({ number: 9 }));
  const timedOut = new Outcome(new RankedElection(two.source, "a").campaign({ number: 8 }, { timeoutMs: 100 }));
  const crashing = world.join();
  new Outcome(new RankedElection(crashing.source, "a").campaign({ number: 7 }));
  const last = new Outcome(new RankedElection(two.source, "a").campaign({ number: 1 }));
  await world.advance(200);
  assert.equal(timedOut.code, "TIMEOUT");
  crashing.process.kill();
  await world.runUntil(leadership.resign());
  await world.advance(100);
  assert.ok(last.pending, "the dead candidate has the highest rank until its lease expires");
  await world.advance(20_000);
  assert.ok(last.value?.held);
  await assert.rejects(new RankedElection(one.source, "a").campaign({ number: 0.5 }), { code: "INVALID_ARGUMENT" });
});

test("mixing ranked and unranked candidates under one name fails with MISMATCH", async () => {
  for (const kinds of [
    [Election, RankedElection],
    [RankedElection, Election],
  ]) {
    const world = new Participants();
    const campaigns = kinds.map((kind) => async () => {
      const { source } = world.join();
      return kind === Election
        ? await new Election(source, "a").campaign("me")
        : await new RankedElection(source, "a").campaign({ number: 1 });
    });
    const [first, second] = campaigns;
    assert.ok(first !== undefined && second !== undefined);
    const leadership = await world.runUntil(first());
    await assert.rejects(world.runUntil(second()), { code: "MISMATCH" });
    await world.runUntil(leadership.resign());
    assert.ok((await world.runUntil(second())).held);
  }
});

test("proclaim() rejects with SESSION_LOST, not EVICTED, if the leader's lease was revoked", async () => {
  const world = new Participants(1);
  const { source, store } = world.join(600_000);
  const leadership = await world.runUntil(new Election(source, "e").campaign("a"));
  await world.runUntil(store.revokeLease(leadership.session.id));
  await assert.rejects(world.runUntil(leadership.proclaim("b")), { code: "SESSION_LOST" });
  assert.equal(leadership.held, false);
});
