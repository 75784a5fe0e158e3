import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate as nextIteration } from "node:timers/promises";
import { Timeline } from "../simulator/virtual/timeline.ts";
import { testCluster } from "./index.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

function assertNear(actual, expected, toleranceMs) {
  assert.ok(actual >= expected && actual <= expected + toleranceMs, `${actual} is not just after ${expected}`);
}

describe("advance() over idle time", { timeout: 300_000 }, () => {
  for (const [engine, members] of [
    ["raft", 1],
    ["raft", 3],
    ["paxos", 3],
    ["zab", 3],
  ]) {
    test(`runs a daily schedule on time, and keeps the leader and the locks (${engine}, ${members})`, async (t) => {
      await using cluster = await testCluster({ members, engine, clock: "manual" });
      const q = await cluster.connect();
      const runs = [];
      q.tasks.define("report", () => void runs.push(q.store.clock.wallClock())).start();
      await cluster.play(q.schedules.put("daily", { cron: "0 23 * * *", task: "report" }));
      q.schedules.run().catch(() => undefined);
      const lock = await cluster.play(q.lock("held").acquire());
      const consumer = q.topic("events").group("all").consumer();
      const received = consumer[Symbol.asyncIterator]().next();
      await cluster.play(q.transactions.run((tx) => tx.on(q.kv).put("recovery", "started")));
      const { leader, now } = cluster;
      const schedule = Reflect.get(Timeline.prototype, "schedule");
      let events = 0;
      Timeline.prototype.schedule = function (...args) {
        events++;
        return schedule.apply(this, args);
      };
      t.after(() => (Timeline.prototype.schedule = schedule));
      await cluster.advance(3 * HOUR);
      // Without skipping, each member's ticks alone are 1,080,000 events.
      assert.ok(events < 60_000, `${events} events`);
      assert.equal(cluster.now, now + 3 * HOUR);
      assert.equal(runs.length, 1);
      assertNear(runs[0] % DAY, 23 * HOUR, 200);
      assert.equal(cluster.leader, leader);
      assert.equal(lock.held, true);
      assert.equal(await cluster.play(q.lock("held").tryAcquire()), null);
      await cluster.play(q.topic("events").publish("late"));
      assert.equal((await cluster.play(received)).done, false);
    });
  }

  test("keeps the times of timers, delays, retries and lease expiry, and is deterministic", async () => {
    const run = async () => {
      await using cluster = await testCluster({ clock: "manual" });
      const [q, other] = [await cluster.connect(), await cluster.connect()];
      const start = cluster.now;
      const times = { attempts: [] };
      const failing = () => {
        if (times.attempts.push(cluster.now - start) === 1) throw new Error("once");
      };
      const retry = { attempts: 2, retry: { baseMs: HOUR, maxMs: HOUR } };
      const [type] = [q, other].map(({ tasks }) => tasks.define("later", failing, retry));
      type.start();
      other.tasks.define("unrelated", () => undefined).start();
      await cluster.play(type.submit(null, { delayMs: 2 * HOUR }));
      q.store.clock.after(HOUR, () => (times.timer = cluster.now - start));
      const { id } = await cluster.play(q.store.grantLease(4 * 3_600));
      await cluster.play(q.kv.put("expiring", "1", { lease: id }));
      await cluster.advance(4 * HOUR - 2_000);
      assert.notEqual(await cluster.play(q.kv.get("expiring")), null);
      await cluster.advance(2_500);
      assert.equal(await cluster.play(q.kv.get("expiring")), null);
      return times;
    };
    const times = await run();
    assertNear(times.timer, HOUR, 1_000);
    assertNear(times.attempts[0], 2 * HOUR, 1_000);
    // The backoff has jitter.
    assertNear(times.attempts[1], 2.5 * HOUR, HOUR / 2 + 1_000);
    assert.deepEqual(await run(), times);
  });

  for (const fault of ["kill", "pause", "slow clock", "isolate"]) {
    test(`frees the lock of a client when its lease expires: ${fault}`, async () => {
      await using cluster = await testCluster({ members: 1, clock: "manual" });
      const [holder, waiter] = [await cluster.connect({ sessionTtlMs: 3 * MINUTE }), await cluster.connect()];
      await cluster.play(holder.lock("job").acquire());
      await cluster.advance(HOUR);
      const faultAt = cluster.now;
      if (fault === "isolate") cluster.isolate(holder);
      else if (fault === "slow clock") cluster.program(holder).clockRate = 0.001;
      else cluster.program(holder)[fault]();
      const acquiredAt = waiter
        .lock("job")
        .acquire()
        .then(() => cluster.now);
      await cluster.advance(4 * MINUTE);
      assertNear((await cluster.play(acquiredAt)) - faultAt, 2 * MINUTE, MINUTE + 100);
    });
  }

  test("fails over, continues with a member down, and loses sessions without a quorum", async () => {
    await using cluster = await testCluster({ clock: "manual" });
    const q = await cluster.connect({ sessionTtlMs: MINUTE });
    const lock = await cluster.play(q.lock("job").acquire());
    await cluster.advance(HOUR);
    const first = cluster.leader;
    first.powerOff();
    await cluster.advance(HOUR);
    assert.notEqual(cluster.leader, null);
    assert.equal(lock.held, true);
    cluster.members.find((member) => member.up && !member.leads).crash();
    await cluster.advance(2 * MINUTE);
    assert.equal(cluster.leader, null);
    assert.equal(lock.held, false);
    await first.restart();
    await cluster.advance(HOUR);
    assert.notEqual(await cluster.play(q.lock("job").tryAcquire()), null);
  });

  test("does not skip while a handler waits for the real event loop", async () => {
    await using cluster = await testCluster({ members: 1, clock: "manual" });
    const q = await cluster.connect();
    let tookMs = Infinity;
    const type = q.tasks.define("io", async () => {
      const startedAt = cluster.now;
      for (let i = 0; i < 500; i++) await nextIteration();
      tookMs = cluster.now - startedAt;
    });
    type.start();
    await cluster.play(type.submit(null, { delayMs: HOUR }));
    await cluster.advance(DAY);
    assert.ok(tookMs < 30_000, `${tookMs} ms`);
  });

  test("a short advance ends on time beside a long one", async () => {
    await using cluster = await testCluster({ members: 1, clock: "manual" });
    const start = cluster.now;
    const [, ended] = await Promise.all([cluster.advance(DAY), cluster.advance(HOUR).then(() => cluster.now)]);
    assertNear(ended - start, HOUR, 100);
  });
});
