/** Semaphores, ranked elections and double barriers that are too large for each participant to read all the others. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DoubleBarrier } from "../../src/client/coordination/double-barrier.ts";
import { RankedElection } from "../../src/client/coordination/ranked-election.ts";
import { Semaphore } from "../../src/client/coordination/semaphore.ts";
import { Outcome, Participants } from "../../src/client/coordination/testing/participants.ts";

const times = <T>(length: number, create: (at: number) => T): T[] => Array.from({ length }, (_, at) => create(at));

class World extends Participants {
  readonly clients = times(4, () => this.join(60_000));

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.clients[0].store.clock.after(ms, resolve));
  }

  /** Loses responses, cuts watches and compacts the history until `work` has settled. */
  async withFaults<T>(work: Promise<T>): Promise<T> {
    const outcome = new Outcome(work.then(() => true));
    // A call fails if it cannot open its session, so the faults begin when all are open.
    await this.advance(400);
    for (const { store } of this.clients) store.faults.latencyMs = () => this.random.between(0, 4);
    for (let round = 0; round < 2_000 && outcome.pending; round++) {
      await this.advance(this.random.between(5, 60));
      const { faults } = this.clients[this.random.below(4)].store;
      const fault = this.random.below(5);
      if (fault === 0) faults.nextWrites(this.random.bernoulli(0.5) ? "applied" : { lateMs: 20 });
      if (fault === 1) faults.refuse(30);
      if (fault <= 2) faults.cutWatches();
      if (fault === 3 && this.server.keyspace.compactRevision < this.server.keyspace.revision) this.server.compact();
    }
    return await this.runUntil(work);
  }

  evict(key: string): Promise<unknown> {
    return this.runUntil(this.clients[0].store.deleteRange({ key, rangeEnd: "", prevKv: false }));
  }

  /** Starts calls one after another. Each has added a key under `prefix`. */
  async inTurn<T>(prefix: string, calls: readonly (() => Promise<T>)[]) {
    const started = [];
    for (const call of calls) {
      const before = this.keys(prefix);
      const outcome = new Outcome(call());
      await this.advance(20);
      started.push({ outcome, key: this.keys(prefix).find((key) => !before.includes(key)) });
    }
    return started;
  }
}

for (let seed = 1; seed <= 6; seed++) {
  test(`a semaphore grants only what fits behind all earlier keys, under faults with seed ${seed}`, async () => {
    const world = new World(seed);
    const limit = 24;
    let [held, most] = [0, 0];
    const callers = times(60, async (at) => {
      const semaphore = new Semaphore(world.clients[at % 4].source, "s", { permits: limit });
      for (let n = 0; n < 4; n++) {
        const permits = seed % 2 === 0 && world.random.bernoulli(0.1) ? 2 + world.random.below(12) : 1;
        const timeout = world.random.bernoulli(0.2) ? { timeoutMs: 50 } : {};
        const permit = await semaphore.acquire({ permits, ...timeout }).catch((error) => {
          assert.equal(error.code, "TIMEOUT");
        });
        if (!permit) continue;
        most = Math.max(most, (held += permits));
        assert.equal((await semaphore.status()).find(({ fence }) => fence === permit.fence)?.holds, true);
        await world.sleep(world.random.between(50, 300));
        held -= permits;
        await permit.release();
      }
    });
    await world.withFaults(Promise.all(callers));
    assert.equal(most, limit);
  });

  test(`ranked candidates lead in the order of their ranks, under faults with seed ${seed}`, async () => {
    const world = new World(seed);
    const election = (at: number) => new RankedElection(world.clients[at % 4].source, "e");
    const first = await world.runUntil(election(0).campaign({ number: 100 }));
    const order: { number: number; at: number }[] = [];
    const campaigns = [];
    for (let at = 0; at < 60; at++) {
      const number = world.random.below(40) - 20;
      const lead = async () => {
        const leadership = await election(at).campaign({ number });
        order.push({ number, at });
        await leadership.resign();
      };
      campaigns.push(lead());
      await world.advance(20);
    }
    await world.withFaults(Promise.all([first.resign(), ...campaigns]));
    assert.deepEqual(
      order,
      order.toSorted((a, b) => b.number - a.number || a.at - b.at),
    );
  });

  test(`the rounds of a double barrier stay apart, under faults with seed ${seed}`, async () => {
    const world = new World(seed);
    const parties = 40;
    const [arrived, left] = [times(3, () => 0), times(3, () => 0)];
    const participants = times(parties, async (at) => {
      const barrier = new DoubleBarrier(world.clients[at % 4].source, "b", { parties });
      for (let round = 0; round < 3; round++) {
        await world.sleep(world.random.between(1, 300));
        arrived[round]++;
        const participation = await barrier.enter();
        assert.equal(arrived[round], parties);
        await world.sleep(world.random.between(1, 300));
        left[round]++;
        await participation.leave();
        assert.equal(left[round], parties);
      }
    });
    await world.withFaults(Promise.all(participants));
    assert.deepEqual(world.keys("double-barrier/"), []);
  });
}

test("a semaphore's count does not take 10 permits, or a label, for anything else", async () => {
  const world = new World();
  const semaphore = new Semaphore(world.clients[0].source, "s", { permits: 20, label: "9 lives" });
  const large = await world.runUntil(semaphore.acquire({ permits: 10 }));
  const take = async (count: number) =>
    (await world.runUntil(Promise.all(times(count, () => semaphore.tryAcquire())))).filter(Boolean).length;
  assert.equal(await take(12), 10);
  await world.runUntil(large.release());
  assert.equal(await take(12), 10);
  await assert.rejects(world.runUntil(semaphore.acquire({ timeoutMs: 0 })), { code: "TIMEOUT" });
});

test("a semaphore keeps its limit if a watch loses the event of another client's join", async () => {
  const world = new World();
  const { store, source } = world.clients[1];
  const other = new Semaphore(world.clients[2].source, "s", { permits: 20, label: "unseen" });
  const semaphore = new Semaphore(source, "s", { permits: 20 });
  const watch = store.watch.bind(store);
  store.watch = async function* (request, options) {
    for await (const batch of watch(request, options)) if (batch.events[0]?.kv.value !== "1 unseen") yield batch;
  };
  const calls = times(23, (at) => () => (at === 21 ? other : semaphore).acquire());
  const started = await world.inTurn("semaphore/s//line/", calls);
  await world.runUntil(Promise.all([0, 1].map((at) => started[at].outcome.value.release())));
  await world.advance(100);
  assert.deepEqual(
    started.slice(20).map(({ outcome }) => outcome.pending),
    [false, false, true],
  );
  await world.runUntil(started[2].outcome.value.release());
  await world.advance(100);
  assert.ok(started[22].outcome.value);
});

test("an evicted waiter of a semaphore gets no permit, and the next one does", async () => {
  const world = new World();
  const semaphore = new Semaphore(world.clients[1].source, "s", { permits: 20 });
  const started = await world.inTurn(
    "semaphore/s//line/",
    times(23, () => () => semaphore.acquire()),
  );
  await world.evict(started[20].key);
  await world.runUntil(started[7].outcome.value.release());
  await world.advance(100);
  const states = started.slice(20).map(({ outcome }) => outcome.code ?? (outcome.pending ? "waits" : "holds"));
  assert.deepEqual(states, ["EVICTED", "holds", "waits"]);
});

test("a candidate notices its eviction, and those that waited for it continue", async () => {
  const world = new World();
  const election = new RankedElection(world.clients[1].source, "e");
  const leader = await world.runUntil(election.campaign({ number: 100 }));
  const started = await world.inTurn(
    "election/e//",
    times(20, (at) => () => election.campaign({ number: 20 - at })),
  );
  for (const at of [0, 10]) await world.evict(started[at].key);
  await world.advance(100);
  assert.deepEqual([started[0].outcome.code, started[10].outcome.code], ["EVICTED", "EVICTED"]);
  await world.runUntil(leader.resign());
  await world.advance(100);
  assert.equal(started[1].outcome.value?.number, 19);
});

test("a round starts although its first and last arrivals are paused, and an evicted participant does not count", async () => {
  const world = new World();
  const enter = (client: number) => () => new DoubleBarrier(world.clients[client].source, "b", { parties: 40 }).enter();
  const started = await world.inTurn("double-barrier/b//", [enter(2), ...times(38, () => enter(1))]);
  await world.evict(started[5].key);
  await world.inTurn("double-barrier/b//", [enter(1)]);
  assert.deepEqual([started[5].outcome.code, started[6].outcome.pending], ["EVICTED", true]);
  world.clients[2].process.pause();
  const last = new Outcome(enter(3)());
  while (world.keys("double-barrier/b//in/").length < 40) await world.advance(0.1);
  world.clients[3].process.pause();
  await world.advance(100);
  assert.ok(last.pending && started[6].outcome.value);
});

test("a round starts when the participant with a larger number of parties has left, and ends when the last one dies", async () => {
  const world = new World();
  const enter = (client: number, parties: number, options?) => () =>
    new DoubleBarrier(world.clients[client].source, "b", { parties }).enter(options);
  const calls = times(40, (at) => enter(at === 20 ? 2 : 1, 40)).toSpliced(15, 0, enter(3, 50, { timeoutMs: 2_000 }));
  const started = await world.inTurn("double-barrier/b//", calls);
  assert.ok(started.every(({ outcome }) => outcome.pending));
  await world.advance(2_000);
  world.clients[2].process.pause();
  const staying = started.filter((_, at) => at !== 15 && at !== 21);
  const left = new Outcome(Promise.all(staying.map(({ outcome }) => outcome.value.leave({ timeoutMs: 120_000 }))));
  await world.advance(10_000);
  assert.ok(left.pending);
  await world.advance(60_000);
  assert.equal(left.value?.length, 39);
  assert.deepEqual(world.keys("double-barrier/"), []);
});
