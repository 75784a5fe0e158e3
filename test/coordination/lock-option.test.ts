/** `{ lock }` fences the writes of `q.kv`, in any namespace and with any codec. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { json } from "../../src/client/kv/codec.ts";
import { get, put } from "../../src/client/kv/conditions.ts";
import { addClient } from "../jobs/program.ts";

async function holder() {
  const world = new MemoryWorld(1);
  const { q, store } = addClient(world);
  const run = (call) => world.runUntil(call);
  return { world, q, store, run, log: q.kv.namespace("chat/").of(json()), lock: await run(q.lock("room").acquire()) };
}

const CALLS = {
  put: (log, lock) => log.put("a", "new", { lock }),
  delete: (log, lock) => log.delete("a", { lock }),
  commit: (log, lock) => log.if({ key: "a", exists: true }).then(put("a", "new")).commit({ lock }),
  "a commit whose condition fails": (log, lock) =>
    log.if({ key: "a", exists: false }).else(put("a", "new")).commit({ lock }),
  "a commit that only reads": (log, lock) => log.if().then(get("a")).commit({ lock, consistency: "serializable" }),
  transaction: (log, lock) => log.transaction(async (tx) => tx.put("a", "new"), { lock }),
  "a transaction that only reads": (log, lock) => log.transaction((tx) => tx.get("a"), { lock }),
};

test("the calls keep their namespace, codec and results", async () => {
  const { q, run, log, lock } = await holder();
  const { revision } = await run(log.put("a", { n: 1 }, { lock }));
  const second = await run(log.put("a", { n: 2 }, { lock, previous: true }));
  assert.deepEqual([second.revision, second.previous.value], [revision + 1, { n: 1 }]);
  const outcome = await run(log.if({ key: "a", exists: false }).then(put("a", 0)).else(get("a")).commit({ lock }));
  assert.deepEqual([outcome.succeeded, outcome.results[0].entry.value], [false, { n: 2 }]);
  const add = async (tx) => tx.put("a", { n: (await tx.get("a")).value.n + 1 });
  await run(Promise.all([1, 2, 3].map(() => log.transaction(add, { lock }))));
  assert.equal((await run(q.kv.get("chat/a"))).value, '{"n":5}');
  const { deleted, previous } = await run(log.delete({ prefix: "" }, { lock, previous: true }));
  assert.deepEqual([deleted, previous.map(({ key }) => key)], [1, ["a"]]);
});

for (const [name, call] of Object.entries(CALLS)) {
  test(`${name} is fenced after an unnoticed loss or a release, and refuses null and undefined`, async () => {
    const { q, run, log, lock } = await holder();
    await run(log.put("a", "old"));
    await run(q.kv.delete(lock.key, { includeReserved: true }));
    assert.equal(lock.held, true);
    await assert.rejects(run(call(log, lock)), { code: "FENCED", message: /^lock "room" is no longer held/ });
    await run(lock.release());
    await assert.rejects(run(call(log, lock)), { code: "FENCED" });
    await assert.rejects(run(call(log, null)), { code: "INVALID_ARGUMENT", message: /lock is null: give a lock/ });
    await assert.rejects(run(call(log, undefined)), {
      code: "INVALID_ARGUMENT",
      message: /lock is undefined: give a lock.*lock \? \{ lock \} : \{\}$/,
    });
    await assert.rejects(run(call(log, "room")), { code: "INVALID_ARGUMENT" });
    assert.equal((await run(log.get("a"))).value, "old");
  });

  test(`${name} sends one transaction under a healthy lock`, async (t) => {
    const { store, run, log, lock } = await holder();
    await run(log.put("a", "old"));
    const methods = ["put", "deleteRange", "txn"].map((method) => t.mock.method(store, method));
    await run(call(log, lock));
    assert.deepEqual(
      methods.map(({ mock }) => mock.callCount()),
      [0, 0, 1],
    );
  });
}

const WRITES = {
  put: (kv, options) => kv.put("a", "new", options),
  delete: (kv, options) => kv.delete("a", options),
  commit: (kv, options) => kv.if().then(put("a", "new")).commit(options),
  transaction: (kv, options) => kv.transaction(async (tx) => tx.put("a", "new"), options),
};

for (const [name, write] of Object.entries(WRITES)) {
  test(`a lock of the same client in place of the options fences ${name}`, async () => {
    const { q, run, log, lock } = await holder();
    const multi = await run(q.multiLock(["x", "y"]).acquire());
    const timed = await run(q.lock("timed", { ttlMs: 30_000 }).acquire());
    for (const [given, part] of [
      [lock, lock],
      [timed, timed],
      [multi, multi.locks.get("y")],
    ]) {
      await run(write(log, given));
      await run(log.put("a", "old"));
      await run(q.kv.delete(part.key, { includeReserved: true }));
      await assert.rejects(run(write(log, given)), { code: "FENCED" });
      await run(given.release());
      await assert.rejects(run(write(log, given)), { code: "FENCED" });
      assert.equal((await run(log.get("a"))).value, "old");
    }
  });

  test(`${name} takes only the signal of another store's lock, and names that cause if it is given as { lock }`, async () => {
    const [{ lock }, other] = [await holder(), await holder()];
    await other.run(other.lock.release());
    await other.run(write(other.log, lock));
    await assert.rejects(other.run(write(other.log, { lock })), { code: "FENCED", message: /lock of another store/ });
  });
}

test("a fenced transaction is not run again", async () => {
  const { q, run, log, lock } = await holder();
  let runs = 0;
  const work = async (tx) => {
    runs++;
    await tx.get("a");
    await log.put("a", "conflict");
    await q.kv.delete(lock.key, { includeReserved: true });
    tx.put("a", "new");
  };
  await assert.rejects(run(log.transaction(work, { lock })), { code: "FENCED" });
  assert.equal(runs, 1);
});

test("a permit, a leadership, a multi-lock and another client's lock fence too", async () => {
  const { world, q, run, log } = await holder();
  const multi = await run(q.multiLock(["x", "y"]).acquire());
  const holds = [
    await run(q.semaphore("s", { permits: 2 }).acquire()),
    await run(q.election("e").campaign("")),
    await run(addClient(world).q.lock("other").acquire()),
  ];
  for (const [lock, part] of [...holds.map((hold) => [hold, hold]), [multi, multi.locks.get("y")]]) {
    await run(log.put("a", part.what, { lock }));
    await run(q.kv.delete(part.key, { includeReserved: true }));
    await assert.rejects(run(log.put("a", "", { lock })), { code: "FENCED" });
    assert.equal((await run(log.get("a"))).value, part.what);
  }
});

test("a lock leaves room for 125 conditions and operations, or 128 operations alone, and a transaction that only reads has no limit", async () => {
  const { run, log, lock } = await holder();
  const keys = (length) => Array.from({ length }, (_, n) => `${n}`);
  const commit = (conditions, puts) =>
    run(
      log
        .if(...keys(conditions).map((key) => ({ key: `absent/${key}`, exists: false })))
        .then(...keys(puts).map((key) => put(key, 0)))
        .commit({ lock }),
    );
  assert.equal((await commit(125, 125)).succeeded, true);
  assert.equal((await commit(0, 128)).succeeded, true);
  await assert.rejects(commit(126, 1), { code: "TOO_MANY_OPS" });
  await assert.rejects(commit(0, 129), { code: "TOO_MANY_OPS" });
  const read = (tx) => tx.range({ prefix: "" });
  assert.equal((await run(log.transaction(read, { lock }))).length, 128);
  const update = async (tx) => tx.put("sum", (await read(tx)).length);
  await assert.rejects(run(log.transaction(update, { lock })), { code: "TOO_MANY_OPS", message: /125 of each/ });
});
