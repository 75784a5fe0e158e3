/** A local write that waits for distributed transactions that only read its keys, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { putOp } from "../../../src/client/kv/requests.ts";
import { kvParticipant, put, remove } from "../../../src/core.ts";
import { etcdErrors } from "../../../src/shared/wire/etcd-errors.ts";
import { TransactionWorld } from "./world.ts";

const append = (q, keys, options) =>
  q.kv.transaction(async (tx) => {
    for (const key of keys) tx.put(key, `${(await tx.get(key))?.value ?? ""}+`);
  }, options);

/** Starts eight loops of transactions, whose locks overlap without a gap. */
async function startReaders(world, read, locking = "optimistic") {
  const readers = { commits: 0, isOpen: true };
  const loops = [];
  for (let n = 0; n < 8; n++) {
    const { q, orders } = world.startProcess();
    orders.latencyMs = 60 + 7 * n;
    const work = async (tx) => {
      await tx.on(orders).set(`${n}`, "placed");
      await read(tx.on(q.kv, { locking }), n);
      await tx.on(q.kv).put(`order/${n}`, "placed");
    };
    const loop = async () => {
      for (; readers.isOpen; readers.commits++) await q.transaction(work, { attempts: 100 });
    };
    loops.push(loop());
    await world.advance(37);
  }
  await world.advance(1_000);
  async function stop() {
    readers.isOpen = false;
    await world.runUntil(Promise.all(loops));
    await world.advance(1_000);
    world.assertClean();
  }
  return Object.assign(readers, { stop });
}

async function withReaderInDoubt() {
  const world = new TransactionWorld(1);
  const participant = kvParticipant("other", world.startProcess().q.kv);
  const branch = await participant.begin("quorate-1", {});
  await world.runUntil(branch.handle.get("a"));
  await world.runUntil(branch.prepare({}));
  return { world, participant, writer: world.startProcess(), locks: () => world.keys("txn/write/") };
}

const READS = { key: (keys) => keys.get("a/1"), range: (keys) => keys.range({ prefix: "a/" }) };

for (const locking of ["optimistic", "pessimistic"]) {
  for (const [title, read] of Object.entries(READS)) {
    test(`each kind of write gets past ${locking} readers of a ${title}`, async () => {
      const world = new TransactionWorld(1);
      const { q } = world.startProcess();
      const guard = q.guard(await world.runUntil(q.lock("l").acquire()));
      const readers = await startReaders(world, read, locking);
      const swap = (operation) => q.kv.if({ key: "z", exists: false }).then(operation);
      const soon = { timeoutMs: 2_000 };
      for (const [write, value] of [
        [() => append(q, ["a/1"], soon), "+"],
        [() => append(q, ["a/1", ...Array.from({ length: 126 }, (_, n) => `a/k${n}`)], soon), "++"],
        [() => swap(remove({ prefix: "a" })).commit(soon), null],
        [() => swap(put("a/1", "if")).commit(soon), "if"],
        [() => guard.commit(swap(put("a/1", "guard")), soon), "guard"],
      ]) {
        await world.runUntil(write());
        assert.deepEqual([world.value("a/1"), world.keys("txn/write/a")], [value, []]);
        // So many keys are too many for the readers of the range.
        await world.runUntil(q.kv.delete({ prefix: "a/k" }));
        const { commits } = readers;
        await world.advance(1_000);
        assert.ok(readers.commits > commits + 8);
      }
      await readers.stop();
    });
  }
}

test("waiting writes of the same keys in opposite orders all commit", async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const world = new TransactionWorld(seed);
    const readers = await startReaders(world, (keys, n) => keys.get(n % 2 === 0 ? "a" : "b"));
    const orders = [["a", "b"], ["b", "a"], ["a"], ["b"]];
    const clients = orders.map(() => world.startProcess().q);
    await world.runUntil(Promise.all(orders.flatMap((keys, n) => [1, 2, 3, 4].map(() => append(clients[n], keys)))));
    assert.deepEqual([world.value("a").length, world.value("b").length], [12, 12]);
    await readers.stop();
  }
});

test("the callback runs again only if its reads have changed, and never under the lock", async () => {
  for (const isChanged of [false, true]) {
    const { world, participant, writer, locks } = await withReaderInDoubt();
    const seen = [];
    const written = writer.q.kv.transaction(async (tx) => {
      tx.put("a", (await tx.get("b"))?.value ?? "none");
      return seen.push(locks());
    });
    await world.advance(1_000);
    if (isChanged) await world.runUntil(writer.q.kv.put("b", "new"));
    await world.runUntil(participant.commit("quorate-1", {}));
    assert.deepEqual(
      [await world.runUntil(written), world.value("a"), seen],
      isChanged ? [2, "new", [[], []]] : [1, "none", [[]]],
    );
  }
});

for (const [title, write] of Object.entries({
  "kv.transaction()": (q, options) => append(q, ["a"], options),
  "kv.if()": (q, options) => q.kv.if({ key: "a", exists: false }).then(put("a", "1")).commit(options),
})) {
  test(`${title} releases its lock when it is aborted or times out`, async () => {
    for (const code of ["ABORTED", "CONFLICT"]) {
      const { world, writer, locks } = await withReaderInDoubt();
      const controller = new AbortController();
      const failed = assert.rejects(write(writer.q, { signal: controller.signal, timeoutMs: 600 }), { code });
      await world.advance(500);
      assert.deepEqual(locks(), ["txn/write/a"]);
      if (code === "ABORTED") controller.abort();
      await world.runUntil(failed);
      await world.advance(50);
      assert.deepEqual(locks(), []);
    }
  });

  test(`the lock of a crashed ${title} delays no local write, and fails no pessimistic reader`, async () => {
    const { world, participant, writer, locks } = await withReaderInDoubt();
    void write(writer.q);
    await world.advance(100);
    writer.die();
    await world.runUntil(participant.abort("quorate-1", {}));
    const { q } = world.startProcess();
    await world.runUntil(append(q, ["a"], { attempts: 1 }));
    assert.deepEqual(locks(), ["txn/write/a"]);
    const read = q.transaction((tx) => tx.on(q.kv, { locking: "pessimistic" }).get("a"));
    assert.equal((await world.runUntil(read)).value, "+");
  });

  test(`retries of ${title} behind a branch in doubt stop delaying the readers`, async () => {
    for (const timeoutMs of [300, 60_000]) {
      const { world, participant, writer, locks } = await withReaderInDoubt();
      const readers = await startReaders(world, (keys) => keys.get("a"));
      const retry = () =>
        write(writer.q, { timeoutMs }).catch((error) => (assert.equal(error.code, "CONFLICT"), retry()));
      const written = retry();
      await world.advance(6_000);
      for (let second = 0; second < 15; second++) {
        const { commits } = readers;
        await world.advance(1_000);
        assert.ok(readers.commits > commits + 8 && !locks().includes("txn/write/a"));
      }
      await world.runUntil(participant.abort("quorate-1", {}));
      await world.runUntil(written);
      await readers.stop();
    }
  });

  test(`${title} still waits and commits if it cannot take its lock`, async (t) => {
    const { world, participant, writer } = await withReaderInDoubt();
    t.mock.method(writer.store, "grantLease", () => Promise.reject(etcdErrors.noSpace()));
    const written = write(writer.q);
    await world.advance(1_000);
    await world.runUntil(participant.abort("quorate-1", {}));
    await world.runUntil(written);
    assert.notEqual(world.value("a"), null);
  });
}

test("a waiting write does not replace the lock of a branch that has prepared since", async (t) => {
  const { world, participant, writer } = await withReaderInDoubt();
  const grantLease = writer.store.grantLease.bind(writer.store);
  t.mock.method(writer.store, "grantLease", async (...request) => {
    await participant.commit("quorate-1", {});
    const branch = await participant.begin("quorate-2", {});
    await branch.handle.put("a", "theirs");
    await branch.prepare({});
    return await grantLease(...request);
  });
  await assert.rejects(world.runUntil(append(writer.q, ["a"])), { code: "CONFLICT", message: /quorate-2/ });
  assert.equal(world.value("txn/write/a"), "quorate-2");
});

/** Returns a branch that has done `work` before a write of "a" began to wait behind a reader in doubt. */
async function beforeWaitingWrite(work) {
  const setup = await withReaderInDoubt();
  const { world, participant, writer, locks } = setup;
  const branch = await participant.begin("quorate-2", {});
  await world.runUntil(work(branch.handle));
  const written = append(writer.q, ["a"]);
  await world.advance(500);
  assert.deepEqual(locks(), ["txn/write/a"]);
  return { ...setup, branch, written };
}

for (const [title, read] of Object.entries({
  key: (keys) => keys.get("a"),
  range: (keys) => keys.range({ prefix: "a" }),
})) {
  test(`a branch that has read a ${title} prepares before a waiting write, which then waits for it`, async () => {
    const { world, participant, branch, written } = await beforeWaitingWrite(read);
    assert.equal(await world.runUntil(branch.prepare({})), "yes");
    await world.runUntil(participant.commit("quorate-1", {}));
    await world.advance(1_000);
    assert.equal(world.value("a"), null);
    await world.runUntil(participant.commit("quorate-2", {}));
    await world.runUntil(written);
    assert.equal(world.value("a"), "+");
  });

  test(`a branch that has read a ${title} commits alone while the write still waits`, async () => {
    for (const more of [(keys) => keys.put("order", "placed"), (keys) => keys.get("b")]) {
      const { world, participant, branch, written, locks } = await beforeWaitingWrite((keys) =>
        read(keys).then(() => more(keys)),
      );
      await world.runUntil(branch.commitAlone({}));
      assert.deepEqual(locks(), ["txn/write/a"]);
      await world.runUntil(participant.commit("quorate-1", {}));
      await world.runUntil(written);
    }
  });
}

test("a branch that updates the key goes first, and neither update is lost", async () => {
  const update = (keys) => keys.get("a").then(() => keys.put("a", "branch"));
  const { world, participant, branch, written, locks } = await beforeWaitingWrite(update);
  await world.runUntil(participant.commit("quorate-1", {}).then(() => branch.prepare({})));
  await world.advance(1_000);
  assert.deepEqual([locks(), world.value("a")], [["txn/write/a"], null]);
  await world.runUntil(participant.commit("quorate-2", {}));
  await world.runUntil(written);
  assert.equal(world.value("a"), "branch+");
});

test("a branch does not ignore a prepared lock that has replaced that of a waiting write", async (t) => {
  const world = new TransactionWorld(1);
  const [{ q, store }, other] = [world.startProcess(), world.startProcess()];
  const branch = await kvParticipant("other", q.kv).begin("quorate-1", {});
  await world.runUntil(branch.handle.get("a"));
  await world.runUntil(other.store.txn({ compare: [], success: [putOp("txn/write/a", "")], failure: [] }));
  const txn = store.txn.bind(store);
  t.mock.method(store, "txn").mock.mockImplementationOnce(async (...request) => {
    const result = await txn(...request);
    await other.store.txn({ compare: [], success: [putOp("txn/write/a", "quorate-2")], failure: [] });
    return result;
  });
  await assert.rejects(world.runUntil(branch.prepare({})), { code: "CONFLICT" });
});

test("a branch that needs too many comparisons to go first has a conflict", async () => {
  const { world, participant, writer } = await withReaderInDoubt();
  const keys = Array.from({ length: 60 }, (_, n) => `k/${n}`);
  await world.runUntil(Promise.all(keys.map((key) => writer.q.kv.put(key, ""))));
  const [slow, branch] = [await participant.begin("quorate-2", {}), await participant.begin("quorate-3", {})];
  for (const { handle } of [slow, branch]) await world.runUntil(handle.range({ prefix: "k/" }));
  await world.runUntil(slow.prepare({}));
  const written = append(writer.q, keys.slice(0, 12));
  await world.advance(500);
  await assert.rejects(world.runUntil(branch.prepare({})), { code: "CONFLICT", message: /a waiting write/ });
  await world.runUntil(participant.commit("quorate-2", {}));
  await world.runUntil(written);
});

test("branches that go before waiting writes stay serializable", async () => {
  for (let seed = 1; seed <= 4; seed++) {
    const world = new TransactionWorld(seed);
    const increase = async (keys) => keys.put("a/1", `${(await keys.get("a/1"))?.value ?? ""}+`);
    const loops = Array.from({ length: 8 }, async (_, n) => {
      const { q, orders } = world.startProcess();
      orders.latencyMs = 20 + 31 * n;
      for (let round = 0; round < 6; round++) {
        if (n < 2) await q.kv.transaction(increase, { timeoutMs: 600_000, attempts: 1_000 });
        else {
          const work = async (tx) => {
            const keys = tx.on(q.kv, { locking: n === 7 ? "pessimistic" : "optimistic" });
            const read = n % 2 === 0 ? await keys.get("a/1") : (await keys.range({ prefix: "a/" }))[0];
            await tx.on(orders).set(`${n}`, "placed");
            await (n === 2 ? increase(keys) : keys.put(`copy/${n}/${round}`, read?.value ?? ""));
          };
          await q.transaction(work, { attempts: 1_000, timeoutMs: 600_000 });
        }
      }
    });
    await world.runUntil(Promise.all(loops));
    await world.advance(1_000);
    assert.equal(world.value("a/1").length, 18);
    const { q } = world.startProcess();
    const copies = await world.runUntil(Array.fromAsync(q.kv.range({ prefix: "copy/" })));
    assert.equal(copies.length, 30);
    for (const { value, revision } of copies)
      assert.equal(value, (await world.runUntil(q.kv.get("a/1", { revision })))?.value ?? "");
    world.assertClean();
  }
});
