import assert from "node:assert/strict";
import { test } from "node:test";
import type { QuorateError } from "../../../src/errors.ts";
import { parseTransactionName, threePhaseName } from "../../../src/transactions/names.ts";
import { RECORD_RETENTION_MS } from "../../../src/transactions/protocol/three-phase/record.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";
import { hangAfterVoting, never, ThreePhaseWorld } from "./three-phase-world.ts";

const COMMITTED = "committed committed committed";
const ABORTED = "aborted aborted aborted";
const PREPARED = "prepared prepared prepared";
const THREE = { protocol: "3pc" } as const;

function failure(code: string, cause: string): (error: QuorateError) => boolean {
  return (error) => error.code === code && (error.cause as QuorateError).code === cause;
}

function setUp() {
  const world = new ThreePhaseWorld();
  return { world, one: world.spawn() };
}

test("three-phase transaction names fit XA's limits and are ignored by two-phase recovery", () => {
  const name = threePhaseName("f".repeat(16), 2n ** 64n - 1n, Number.MAX_SAFE_INTEGER);
  assert.ok(name.length <= 60);
  assert.equal(parseTransactionName(name), null);
});

test("a commit appears in the statistics and the audit log, and closing the client leaves no three-phase records at the participants", async () => {
  const { world, one } = setUp();
  const name = await world.runUntil(one.write());
  assert.equal(world.states(), COMMITTED);
  assert.partialDeepStrictEqual(one.q.transactions.stats, { committed: 1, underWay: 0 });
  await world.runUntil(one.q.close());
  assert.equal(world.records, 0);
  const calls = world.a.log.map((line) => line.split(" ")[0]);
  assert.deepEqual(calls, ["begin", "work", "replace", "prepare", "replace", "commit", "delete"]);
  const { transactions } = world.spawn().q;
  assert.partialDeepStrictEqual(await world.runUntil(transactions.show(name)), { state: "committed", protocol: "3pc" });
  await assert.rejects(world.runUntil(transactions.resolve(name, "aborted")), { code: "CONTRADICTION" });
});

test("a participant that cannot store records is rejected, and named in the error, before anything is prepared", async () => {
  const { world, one } = setUp();
  Object.assign(one.c, { records: undefined });
  const message = /participant c does not support three-phase/;
  const work = one.q.transaction(async (tx) => {
    for (const participant of [one.a, one.b, one.c]) await tx.on(participant).set("key", "value");
  }, THREE);
  await assert.rejects(world.runUntil(work), { code: "TRANSACTION_ABORTED", message });
  assert.deepEqual(
    world.a.log.map((line) => line.split(" ")[0]),
    ["begin", "work", "rollback"],
  );
  assert.throws(() => one.recovery(one.a, one.c), { code: "INVALID_ARGUMENT", message });
  assert.throws(() => one.recovery(one.a, one.a), /two participants are named a/);
});

for (const call of ["prepare", "replace"] as const) {
  for (const fault of ["refuse", "lost", { lateMs: 500 }] as const) {
    test(`a failed vote aborts the transaction at every participant: ${call}, ${JSON.stringify(fault)}`, async () => {
      const { world, one } = setUp();
      one.b.injectFault(call, fault);
      await assert.rejects(world.runUntil(one.write()), { code: "TRANSACTION_ABORTED", message: new RegExp(call) });
      await world.advance(1_000);
      assert.equal(world.states(), ABORTED);
    });
  }
}

test("a transaction that times out during voting is aborted, and a transaction that conflicts with it commits on retry", async () => {
  const { world, one } = setUp();
  one.c.records.replace = never;
  const slow = assert.rejects(one.write("key", { timeoutMs: 300 }), failure("TRANSACTION_ABORTED", "TIMEOUT"));
  await world.advance(100);
  const other = world.spawn();
  await world.runUntil(Promise.all([slow, other.write("key", { attempts: 20 })]));
  assert.ok(other.q.transactions.stats.aborted > 0);
  assert.equal(world.states(), COMMITTED);
});

test("a sole participant commits in one phase", async () => {
  const { world, one } = setUp();
  const write = () => world.runUntil(one.q.transaction((tx) => tx.on(one.a).set("key", "value"), THREE));
  await write();
  assert.deepEqual([world.a.values.size, world.records], [1, 0]);
  one.a.injectFault("commitAlone", "lost");
  await assert.rejects(write(), { code: "OUTCOME_UNKNOWN" });
  one.a.injectFault("commitAlone", "refuse");
  await assert.rejects(write(), failure("TRANSACTION_ABORTED", "REFUSED"));
});

test("a hung participant does not block the majority, and catches up later", async () => {
  const { world, one } = setUp();
  const repair = hangAfterVoting(one.c);
  const writing = one.write("key", { timeoutMs: Number.POSITIVE_INFINITY });
  await world.advance(100);
  assert.equal(world.states(), "committed committed prepared");
  await world.runUntil(writing);
  await world.advance(120_000);
  repair();
  await world.advance(30_000);
  assert.equal(world.states(), COMMITTED);
});

test("a commit fails with OUTCOME_UNKNOWN if a majority of participants hang after voting, and completes once they respond again", async () => {
  const { world, one } = setUp();
  const repairs = [one.b, one.c].map(hangAfterVoting);
  await assert.rejects(world.runUntil(one.write()), failure("OUTCOME_UNKNOWN", "UNAVAILABLE"));
  assert.equal(world.states(), PREPARED);
  const [name = ""] = world.a.inDoubt;
  for (const repair of repairs) repair();
  await world.advance(10_000);
  assert.equal(world.states(), COMMITTED);
  assert.equal((await world.runUntil(one.q.transactions.show(name))).state, "committed");
});

for (const fault of ["dies", "pauses"]) {
  test(`concurrent recoveries and the coordinator reach the same outcome if the coordinator ${fault} at any moment`, async () => {
    const seen = new Set<string>();
    for (let ms = 0; ms < 50; ms++) {
      const { world, one } = setUp();
      one.b.latencyMs = 4;
      one.c.latencyMs = 8;
      const outcome = one.write().then(
        () => COMMITTED,
        () => ABORTED,
      );
      await world.advance(ms);
      if (fault === "dies") one.die();
      else one.process.pause();
      const { a, b, c, ...other } = world.spawn();
      await world.runUntil(
        Promise.all(
          [
            [a, b],
            [b, c],
            [c, a],
          ].map((pair) => other.recovery(...pair).recover()),
        ),
      );
      if (fault === "pauses") {
        one.process.resume();
        await world.advance(5_000);
        assert.equal(world.states(), await outcome, `at ${ms} ms`);
      }
      seen.add(world.states());
    }
    assert.deepEqual([...seen].sort(), [ABORTED, COMMITTED]);
  });
}

test("a minority of participants cannot decide, and adopts the majority's abort even if the minority has pre-committed", async () => {
  const { world, one } = setUp();
  await world.orphan(["a"]);
  const { errors } = await world.runUntil(one.recovery(one.a).recover());
  assert.match(String(errors), /needs a majority of a, b, c/);
  assert.equal(world.states(), PREPARED);
  assert.deepEqual(await world.runUntil(one.recovery(one.b, one.c).recover()), {
    slots: 0,
    committed: 0,
    aborted: 2,
    errors: [],
  });
  await world.runUntil(one.recovery(one.a, one.b).recover());
  assert.equal(world.states(), ABORTED);
});

test("a hung participant does not delay the recovery of many transactions", async () => {
  const { world, one } = setUp();
  for (let key = 0; key < 20; key++) await world.orphan(["a"], String(key));
  one.c.inDoubt = one.c.status = one.c.records.read = never;
  const pass = one.recovery(one.a, one.b, one.c).recover();
  await world.advance(500);
  assert.deepEqual([world.a.values.size, world.b.values.size], [20, 20]);
  assert.equal((await world.runUntil(pass)).committed, 40);
});

test("recovery with a participant that points at the wrong database does not abort a pre-committed transaction", async () => {
  const { world, one } = setUp();
  await world.orphan(["a", "c"]);
  const wrong = new MemoryParticipant(new MemoryDatabase("c"), one.store.clock);
  assert.match(String((await world.runUntil(one.recovery(one.a, wrong).recover())).errors), /c has no record/);
  await world.runUntil(one.recovery(wrong, one.b, one.a).recover());
  assert.equal(world.states(), "committed committed prepared");
});

test("a malformed record is not mistaken for a missing one", async () => {
  const { world, one } = setUp();
  world.b.records.set(await world.orphan(["b", "c"]), "{}");
  assert.match(
    String((await world.runUntil(one.recovery(one.a, one.b).recover())).errors),
    /not a three-phase commit record/,
  );
  assert.equal(world.states(), PREPARED);
});

test("continuous recovery waits for takeoverMs, and stops when it is closed", async () => {
  const { world, one } = setUp();
  await world.orphan(["a", "b"]);
  const recovery = one.recovery(one.a, one.b, one.c).start();
  await world.advance(4_900);
  assert.equal(world.states(), PREPARED);
  await world.advance(300);
  assert.equal(world.states(), COMMITTED);
  await recovery.close();
  await world.orphan([], "next");
  await world.advance(60_000);
  assert.equal(world.states("next"), PREPARED);
  await assert.rejects(recovery.recover(), { code: "CLOSED" });
});

test("expired three-phase records are deleted only after every branch of their transaction has finished", async () => {
  const { world, one } = setUp();
  await world.orphan(["a", "b"]);
  await world.runUntil(one.recovery(one.a, one.b).recover());
  await world.advance(RECORD_RETENTION_MS + 1_000);
  await world.runUntil(one.recovery(one.a, one.b).recover());
  assert.equal(world.records, 3);
  const recovery = one.recovery(one.a, one.b, one.c);
  await world.runUntil(recovery.recover());
  await world.runUntil(recovery.recover());
  assert.deepEqual([world.states(), world.records], [COMMITTED, 0]);
});

test("a client commits and recovers while its cluster does not respond", async () => {
  const { world, one } = setUp();
  await world.runUntil(one.write("first"));
  one.store.range = one.store.txn = never;
  await world.runUntil(one.write("second"));
  await world.orphan(["a", "b"]);
  await world.advance(30_000);
  assert.deepEqual([world.states("second"), world.states()], [COMMITTED, COMMITTED]);
  assert.equal(one.q.transactions.stats.recoveredCommitted, 3);
});

test('a client of another cluster does not mistake its own store for a transaction\'s "kv" participant', async () => {
  const { world, one } = setUp();
  hangAfterVoting(one.a);
  void one.q.transaction(async (tx) => {
    for (const participant of [one.a, one.b]) await tx.on(participant).set("key", "value");
    await tx.on(one.q.kv).put("key", "value");
  }, THREE);
  await world.advance(200);
  one.die();
  const abroad = setUp();
  abroad.one.q.transactions.use(new MemoryParticipant(world.a, abroad.one.store.clock));
  await abroad.world.runUntil(abroad.one.q.transactions.recover());
  assert.equal(world.a.inDoubt.length, 1);
  const home = world.spawn();
  assert.equal((await world.runUntil(home.q.transactions.use(home.a).recover())).committed, 1);
});

test("a client of another cluster recovers a transaction through a majority of its participants, not counting an unrelated one of the same name", async () => {
  const { world } = setUp();
  await world.orphan(["b", "c"]);
  const abroad = setUp();
  const { q, store, b } = abroad.one;
  await abroad.world.runUntil(q.transactions.use(new MemoryParticipant(world.a, store.clock), b).recover());
  assert.equal(world.states(), PREPARED);
  await abroad.world.runUntil(q.transactions.use(new MemoryParticipant(world.c, store.clock)).recover());
  assert.equal(world.states(), "committed prepared committed");
});

test("a standby client aborts a partly prepared transaction even if its own cluster and one participant do not respond", async () => {
  const { world, one } = setUp();
  await world.runUntil(one.write("first"));
  const { q, store, a, b, c } = world.spawn();
  q.transactions.use(a, b, c);
  one.b.records.replace = never;
  void one.write();
  await world.advance(100);
  one.die();
  store.range = store.txn = c.inDoubt = c.status = c.records.read = never;
  world.b.undo(world.b.inDoubt[0] ?? "", true);
  await world.advance(40_000);
  assert.equal(world.states(), "aborted aborted prepared");
});

for (const via of ["client", "standalone recovery"]) {
  for (const [preCommitted, state, right, wrong] of [
    [["a", "b"], "committing", "committed", "aborted"],
    [[], "prepared", "aborted", "committed"],
  ] as const) {
    test(`a ${via} lists a ${state} transaction, and resolves it only as ${right}`, async () => {
      const { world, one } = setUp();
      const name = await world.orphan(preCommitted);
      const all = [one.a, one.b, one.c];
      const operator = via === "client" ? one.q.transactions.use(...all) : one.recovery(...all);
      assert.partialDeepStrictEqual(await world.runUntil(operator.list()), [{ name, state, waiting: ["a", "b", "c"] }]);
      await assert.rejects(world.runUntil(operator.resolve(name, wrong)), { code: "CONTRADICTION" });
      await assert.rejects(world.runUntil(operator.resolve(name, right, { without: ["a"] })), {
        code: "INVALID_ARGUMENT",
      });
      one.a.unreachable = one.b.unreachable = true;
      await assert.rejects(world.runUntil(operator.resolve(name, right)), { code: "UNAVAILABLE" });
      const { participants } = await world.runUntil(operator.show(name));
      assert.deepEqual(participants, { a: "unreachable", b: "unreachable", c: "prepared" });
      assert.equal(world.states(), PREPARED);
      one.a.unreachable = one.b.unreachable = false;
      for (let time = 0; time < 2; time++)
        assert.equal((await world.runUntil(operator.resolve(name, right))).state, right);
      assert.equal(world.states(), `${right} ${right} ${right}`);
      await assert.rejects(world.runUntil(operator.resolve(name, wrong)), { code: "CONTRADICTION" });
      assert.deepEqual(await world.runUntil(operator.list()), []);
      await assert.rejects(world.runUntil(operator.show(`${name}0`)), { code: "TRANSACTION_NOT_FOUND" });
    });
  }
}
