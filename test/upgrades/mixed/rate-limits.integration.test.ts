/** Rate limits on a real member, which grants no lease shorter than 2 s. Runs on the simulated clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { windowsAt, windowsInStrictOrder } from "../../../src/client/coordination/testing/limiters.ts";
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { testCluster } from "../../../src/testkit/index.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

const RATE = { limit: 5, windowMs: 1_000 };
const CALLS = 55;

async function connectReleased(cluster) {
  const { Quorate } = await importLatest("./core");
  return new Quorate((await cluster.connect()).store);
}

/** Checks the times at which saturated clients were admitted. */
function assertRate(times) {
  assert.equal(times.length, CALLS);
  const perSecond = (1_000 * (CALLS - RATE.limit)) / (times.at(-RATE.limit) - times[0]);
  assert.ok(perSecond >= 4.5 && perSecond <= RATE.limit, `${perSecond} per second`);
  for (const [at, time] of times.slice(2 * RATE.limit).entries()) assert.ok(time - times[at] >= RATE.windowMs);
}

for (const release of [null, LATEST]) {
  const isMixed = release !== null;
  const skip = isMixed && missingHistory(LATEST);
  const beside = isMixed ? `, beside a client of ${LATEST}` : "";

  test(`a rate limiter comes close to its rate and never exceeds it${beside}`, { skip }, async () => {
    await using cluster = await testCluster({ members: 1, clock: "manual" });
    const q = await cluster.connect();
    const other = await (isMixed ? connectReleased(cluster) : cluster.connect());
    const times = [];
    const acquireAll = async (client) => {
      while (times.length < CALLS) {
        await client.rateLimiter("a", RATE).acquire();
        times.push(q.store.clock.now());
      }
    };
    await cluster.play(Promise.all([other, other, q, q].map(acquireAll)));
    assertRate(times.slice(0, CALLS));
  });

  test(`perKey.rate is never exceeded, and nearly reached${beside}`, { skip }, async () => {
    await using cluster = await testCluster({ members: 1, clock: "manual" });
    const q = await cluster.connect();
    const other = await (isMixed ? connectReleased(cluster) : cluster.connect());
    const times = [];
    const types = [q, other].map(({ tasks }) =>
      tasks.define("job", () => times.push(q.store.clock.now()), { perKey: { rate: RATE } }),
    );
    const tasks = await cluster.play(
      Promise.all(Array.from({ length: CALLS }, () => types[0].submit(1, { key: "k" }))),
    );
    const workers = types.map((type) => type.start({ concurrency: 5 }));
    await cluster.play(Promise.all(tasks.map((task) => task.result())));
    await cluster.play(Promise.all(workers.map((worker) => worker.drain())));
    assertRate(times);
  });
}

const released = { skip: missingHistory(LATEST) };

test(`busy clients with costs and clients of ${LATEST} together use exactly the limit`, released, async () => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const clients = [await connectReleased(cluster), await cluster.connect(), await cluster.connect()];
  const used = await cluster.play(
    Promise.all(
      clients.map(async (client, at) => {
        const limiter = client.rateLimiter("a", { limit: 200, windowMs: 600_000 });
        const [cost, options] = at === 0 ? [1, {}] : [at + 1, { cost: at + 1 }];
        let sum = 0;
        while (await limiter.tryAcquire(options)) sum += cost;
        return sum;
      }),
    ),
  );
  assert.equal(used[0] + used[1] + used[2], 200);
});

test(`waiters with a cost keep their order and the limit beside clients of ${LATEST}`, released, async () => {
  const rate = { limit: 100, windowMs: 2_000 };
  for (let seed = 1; seed <= 3; seed++) {
    await using cluster = await testCluster({ members: 1, clock: "manual", seed });
    const random = new SeededRandom(seed);
    const clients = [
      await connectReleased(cluster),
      await connectReleased(cluster),
      await cluster.connect(),
      await cluster.connect(),
    ];
    const limiters = clients.map((client) => client.rateLimiter("a", rate));
    await cluster.play(limiters[0].pause(600_000));
    const costs = Array.from({ length: 48 }, () => [1, 1, 10, 30, 70][random.below(5)]);
    const calls = [];
    for (const cost of costs) {
      calls.push(limiters[random.below(4)].acquire({ cost }).then(() => clients[2].store.clock.now()));
      await cluster.advance(100);
    }
    await cluster.play(limiters[2].resume());
    const times = await cluster.play(Promise.all(calls));
    assert.deepEqual(windowsAt(times, rate.windowMs), windowsInStrictOrder(costs, rate.limit), `seed ${seed}`);
  }
});

for (const isWaiterOld of [true, false]) {
  const [small, large] = isWaiterOld ? ["the tree", LATEST] : [LATEST, "the tree"];
  test(`small calls of ${small} do not pass a large waiter of ${large}`, released, async () => {
    await using cluster = await testCluster({ members: 1, clock: "manual" });
    const clients = [await connectReleased(cluster), await cluster.connect()];
    const [waiter, busy] = (isWaiterOld ? clients : clients.toReversed()).map((client) =>
      client.rateLimiter("a", { limit: 100, windowMs: 2_000 }),
    );
    await cluster.play(busy.acquire({ cost: 1 }));
    const admitted = [];
    const calls = [waiter.acquire({ cost: 100 }).then(() => admitted.push(100))];
    for (let call = 0; call < 30; call++) {
      await cluster.advance(100);
      calls.push(busy.acquire({ cost: 1 }).then(() => admitted.push(1)));
    }
    await cluster.play(Promise.all(calls));
    assert.equal(admitted[0], 100);
  });
}

test(`a distant call that loses races starts no backlog in busy clients of ${LATEST}`, released, async () => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const limiterOf = (client, roundTripMs) => {
    const { store } = client;
    const txn = store.txn.bind(store);
    const travel = () => new Promise((resolve) => store.clock.after(roundTripMs / 2, resolve));
    store.txn = (...args) => travel().then(() => txn(...args).finally(travel));
    return client.rateLimiter("a", { limit: 1e7, windowMs: 60_000 });
  };
  const near = [];
  for (let n = 0; n < 3; n++) near.push(limiterOf(await connectReleased(cluster), 6));
  const q = await cluster.connect();
  const stop = new AbortController();
  const distant = limiterOf(q, 120)
    .acquire({ cost: 500, signal: stop.signal })
    .catch(() => undefined);
  let [waiting, hasJoined] = [0, false];
  for (let call = 0; call < 250; call++) {
    waiting++;
    void near[call % 3].acquire({ cost: 1 + ((call * 17) % 40) }).then(() => waiting--);
    await cluster.advance(12);
    if (call % 25 === 0) hasJoined ||= (await cluster.play(q.kv.count({ prefix: "rate/a//wait/" }))) > 0;
  }
  assert.ok(hasJoined && waiting < 10, `joined: ${hasJoined}; ${waiting} calls wait`);
  stop.abort();
  await cluster.play(distant);
});

test(`a pause holds the waiters of ${LATEST} until it ends or is resumed`, released, async () => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const rate = { limit: 1, windowMs: 1_000 };
  const current = (await cluster.connect()).rateLimiter("a", rate);
  const old = (await connectReleased(cluster)).rateLimiter("a", rate);
  await cluster.play(old.acquire());
  const waiting = old.acquire();
  const pausedAt = cluster.now;
  await cluster.play(current.pause(5_000));
  await cluster.play(waiting);
  assert.ok(cluster.now - pausedAt >= 5_000 && cluster.now - pausedAt < 6_000);
  await cluster.play(current.pause(86_400_000));
  const next = old.acquire({ timeoutMs: 10_000 });
  await cluster.advance(3_000);
  assert.equal(await cluster.play(old.tryAcquire()), false);
  await cluster.play(Promise.all([current.resume(), next]));
});

test("a denied caller with a shorter window does not end another limiter's window early", async () => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const [first, second] = [await cluster.connect(), await cluster.connect()];
  const startedAt = second.store.clock.now();
  await cluster.play(first.rateLimiter("a", { limit: 1, windowMs: 5_000 }).acquire());
  await cluster.play(second.rateLimiter("a", { limit: 1, windowMs: 1_000 }).acquire());
  assert.ok(second.store.clock.now() - startedAt >= 5_000);
});

test("a call that gives up before its batch is sent is not counted after the outage", async () => {
  await using cluster = await testCluster({ members: 1, clock: "manual" });
  const q = await cluster.connect();
  const limiter = q.rateLimiter("a", { limit: 100, windowMs: 600_000 });
  await cluster.play(limiter.acquire());
  // An idle client reads before it counts.
  await cluster.advance(1_000);
  const range = q.store.range.bind(q.store);
  q.store.range = async (...args) => {
    q.store.range = range;
    const reply = await range(...args);
    cluster.member(0).crash();
    await new Promise((resolve) => q.store.clock.after(100, resolve));
    return reply;
  };
  const calls = [500, 60_000].map((timeoutMs) => limiter.tryAcquire({ timeoutMs }).catch(({ code }) => code));
  await cluster.advance(1_000);
  await cluster.play(cluster.member(0).restart());
  assert.deepEqual(await cluster.play(Promise.all(calls)), ["OUTCOME_UNKNOWN", true]);
  assert.equal((await cluster.play(q.kv.get("rate/a//window"))).value, "2");
});
