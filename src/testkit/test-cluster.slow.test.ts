/** Tests of the test cluster, written the way an application's tests would use it. */
import assert from "node:assert/strict";
import { mock, suite, test } from "node:test";
import type { Quorate } from "../api/quorate.ts";
import { testCluster } from "./index.ts";

/** A sample application: works while it holds the lock, and logs why it stopped. */
async function worker(q: Quorate, events: string[]): Promise<void> {
  const lock = await q.lock("job").acquire();
  events.push("works");
  await new Promise<void>((resolve) => lock.signal.addEventListener("abort", () => resolve(), { once: true }));
  events.push(`stops: ${lock.signal.reason.code}`);
}

suite("a test cluster", () => {
  test("a client that loses its lock is notified before another client acquires it", async () => {
    await using cluster = await testCluster();
    const [one, other] = [await cluster.connect(), await cluster.connect()];
    const events: string[] = [];
    const lock = await one.lock("job").acquire();
    lock.signal.addEventListener("abort", () => events.push(`one stops: ${lock.signal.reason.code}`));
    const next = other
      .lock("job")
      .acquire()
      .then((won) => {
        events.push("other works");
        return won;
      });
    await cluster.expire(lock);
    assert.ok(lock.signal.aborted);
    assert.ok((await next).fence > lock.fence);
    assert.deepEqual(events, ["one stops: SESSION_LOST", "other works"]);
    await assert.rejects(one.guard(lock).put("result", "of one"), { code: "SESSION_LOST" });
    // The client can acquire the lock again, with a new session.
    await (await next).release();
    assert.ok((await one.lock("job").acquire()).held);
  });

  test("with the manual clock, a killed client's lock is released once the test advances past its 60 s TTL", async () => {
    await using cluster = await testCluster({ members: 1, clock: "manual" });
    const [dead, other] = [await cluster.connect({ sessionTtlMs: 60_000 }), await cluster.connect()];
    const events: string[] = [];
    void worker(dead, events);
    await cluster.advance(1_000);
    assert.deepEqual(events, ["works"]);
    assert.equal(await cluster.play(other.lock("job").tryAcquire()), null);
    cluster.program(dead).kill();
    await cluster.advance(59_000);
    assert.equal(
      await cluster.play(other.lock("job").tryAcquire()),
      null,
      "the lock must not be released before the TTL has elapsed",
    );
    await cluster.advance(10_000);
    assert.ok((await cluster.play(other.lock("job").tryAcquire()))?.held);
  });

  test("`await using` closes a client and revokes its lease, even with the manual clock", async () => {
    await using cluster = await testCluster({ members: 1, clock: "manual" });
    const other = await cluster.connect();
    {
      await using q = await cluster.connect();
      assert.ok((await cluster.play(q.lock("job").acquire())).held);
    }
    assert.ok(
      (await cluster.play(other.lock("job").tryAcquire()))?.held,
      "closing the client revoked its lease and freed the lock",
    );
    await cluster.close();
    await other.close();
  });

  test("closing a killed or paused client does not hang, and a closed cluster rejects connect()", async () => {
    for (const clock of ["free", "manual"] as const) {
      const cluster = await testCluster({ members: 1, clock });
      {
        await using q = await cluster.connect();
        assert.ok((await cluster.play(q.lock("job").acquire())).held);
        cluster.program(q).kill();
        await using paused = await cluster.connect();
        cluster.program(paused).pause();
      }
      await cluster.close();
      await assert.rejects(cluster.connect(), { code: "CLOSED" });
    }
  });

  test("a partitioned client loses its lock when the TTL elapses on its own clock", async () => {
    await using cluster = await testCluster({ clock: "manual" });
    const q = await cluster.connect({ sessionTtlMs: 5_000 });
    const events: string[] = [];
    void worker(q, events);
    await cluster.advance(500);
    cluster.partition([q], cluster.members);
    await cluster.advance(4_000);
    assert.deepEqual(events, ["works"]);
    await cluster.advance(1_000);
    assert.deepEqual(events, ["works", "stops: SESSION_LOST"]);
    cluster.heal();
    assert.ok((await cluster.play(q.lock("job").acquire())).held);
  });

  test("a client that is paused for longer than its TTL sees the lock as lost before it resumes", async () => {
    await using cluster = await testCluster({ clock: "manual" });
    const q = await cluster.connect({ sessionTtlMs: 5_000 });
    const lock = await cluster.play(q.lock("job").acquire());
    cluster.program(q).pause();
    await cluster.advance(6_000);
    assert.equal(lock.held, false);
    cluster.program(q).resume();
    await cluster.advance(1);
    assert.ok(lock.signal.aborted);
  });

  test("the cluster keeps serving after the leader crashes, and the old leader can restart", async () => {
    await using cluster = await testCluster();
    const q = await cluster.connect();
    await q.kv.put("a", "1");
    const leader = cluster.leader;
    assert.ok(leader !== null && leader.leads);
    leader.crash();
    assert.ok(!leader.up);
    await cluster.advance(5_000);
    await q.kv.put("a", "2");
    assert.notEqual(cluster.leader, leader);
    await leader.restart();
    assert.ok(leader.up);
    assert.equal((await q.kv.get("a"))?.value, "2");
  });

  test("a write on the minority side of a partition fails with NO_LEADER, and writes succeed after the partition heals", async () => {
    await using cluster = await testCluster({ clock: "manual" });
    const q = await cluster.connect();
    await cluster.play(q.kv.put("a", "1"));
    const [first, ...others] = cluster.members;
    assert.ok(first !== undefined);
    cluster.partition([first, q], others);
    await cluster.advance(5_000);
    await assert.rejects(cluster.play(q.kv.put("a", "2", { timeoutMs: 2_000 })), { code: "NO_LEADER" });
    cluster.heal();
    await cluster.advance(5_000);
    await cluster.play(q.kv.put("a", "3"));
    assert.equal((await cluster.play(q.kv.get("a")))?.value, "3");
  });

  test("the same seed produces the same leader, fencing token and elapsed virtual time, with every engine", async () => {
    const run = async (engine: string): Promise<string> => {
      await using cluster = await testCluster({ clock: "manual", engine, seed: 7 });
      const q = await cluster.connect();
      const lock = await cluster.play(q.lock("a").acquire());
      await cluster.play(lock.release());
      return `${cluster.leader?.name} ${lock.fence} ${cluster.now}`;
    };
    for (const engine of ["raft", "paxos", "zab"]) assert.equal(await run(engine), await run(engine));
  });

  test("works when the test runner mocks timers", async () => {
    mock.timers.enable({ apis: ["setTimeout", "setInterval", "setImmediate", "Date"] });
    try {
      await using cluster = await testCluster({ members: 1 });
      const q = await cluster.connect();
      await q.kv.put("a", "1");
      assert.equal((await q.kv.get("a"))?.value, "1");
    } finally {
      mock.timers.reset();
    }
  });

  test("rejects invalid options and arguments with an error that names them", async () => {
    await assert.rejects(testCluster({ members: 0 }), /members is 0: give a whole number from 1 to 9/);
    await assert.rejects(testCluster({ engine: "zap" }), /engine is "zap": give "raft" or "paxos" or "zab"/);
    await using cluster = await testCluster({ members: 1 });
    assert.throws(() => cluster.member(1), /there is no member 1: use an index from 0 to 0/);
    await assert.rejects(cluster.advance(-1), /cluster.advance: ms is -1/);
  });
});
