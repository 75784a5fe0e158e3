/** `kv.transaction()` and `kv.if()` beside distributed transactions on the same keys, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { putRequest } from "../../../src/client/kv/requests.ts";
import { get, kvParticipant, put, remove } from "../../../src/core.ts";
import { etcdErrors } from "../../../src/shared/wire/etcd-errors.ts";
import { seeded } from "../../support/seeded.ts";
import { TransactionWorld } from "./world.ts";

const LOCKED = { code: "CONFLICT", message: /is locked by the prepared branch .* quorate-1\b/ };

function setUp() {
  const world = new TransactionWorld(1);
  const { q, store } = world.startProcess();
  const participant = kvParticipant("other", world.startProcess().q.kv);
  const run = (promise) => world.runUntil(promise);
  async function prepare(work, name = "quorate-1") {
    const branch = await participant.begin(name, {});
    await work(branch.handle);
    await branch.prepare({});
  }
  const write = (keys, options) =>
    q.kv.transaction(async (tx) => {
      for (const key of keys) tx.put(key, `${(await tx.get(key))?.value ?? ""}+`);
    }, options);
  return { world, q, store, participant, run, prepare, write };
}

const keysUpTo = (count) => Array.from({ length: count }, (_, at) => `k${1_000 + 2 * at}`);

for (const [title, work] of Object.entries({
  written: (keys) => keys.put("a", "theirs"),
  deleted: (keys) => keys.delete("a"),
  read: (keys) => keys.get("a"),
  "read in a range": (keys) => keys.range({ from: "0", to: "a!" }),
})) {
  test(`a key that a branch in doubt has ${title} is not written, and its neighbours are`, async () => {
    const { world, q, run, prepare, write } = setUp();
    const guard = q.guard(await run(q.lock("l").acquire()));
    await run(prepare(work));
    const ifAbsent = (...operations) =>
      q.kv
        .if({ key: "a", exists: false })
        .then(...operations)
        .else(put("else", "ran"));
    for (const call of [
      () => write(["b", "a"]),
      () => write(["a"], { timeoutMs: 1_000 }),
      () => write(["a"], { attempts: 1 }),
      () => ifAbsent(put("a", "ours")).commit(),
      () => ifAbsent(put("a", "ours")).commit({ timeoutMs: 1_000 }),
      () => ifAbsent(remove({ from: "a", to: "a!" })).commit(),
      () => ifAbsent(remove({ from: "", to: "b" })).commit(),
      () => q.kv.if({ key: "a", exists: true }).else(put("a", "ours")).commit(),
      () => guard.commit(ifAbsent(put("a", "ours"))),
    ])
      await assert.rejects(run(call()), LOCKED);
    assert.deepEqual(
      ["a", "b", "else"].map((key) => world.value(key)),
      [null, null, null],
    );

    await run(write(["!", "a//", "a!", "b"], { attempts: 1 }));
    await run(q.kv.transaction(async (tx) => tx.put("c", (await tx.get("a"))?.value ?? ""), { attempts: 1 }));
    const skipped = await run(q.kv.if({ key: "a", exists: true }).then(put("a", "ours")).else(get("b")).commit());
    assert.deepEqual([skipped.succeeded, skipped.results[0].entry.value], [false, "+"]);
    await run(q.kv.if().then(put("a", "unconditional")).commit());
    assert.equal(world.value("a"), "unconditional");
  });
}

test("local transactions wait for the branch, and then see its write", async () => {
  const { world, q, participant, run, prepare, write } = setUp();
  await run(prepare((keys) => Promise.all([keys.put("a", "theirs"), keys.put("b", "theirs")])));
  const waiting = Promise.all([
    write(["a"]),
    q.kv.if({ key: "b", exists: false }).then(put("b", "ours")).else(get("b")).commit(),
  ]);
  await world.advance(2_000);
  await run(participant.commit("quorate-1", {}));
  const [, { succeeded }] = await run(waiting);
  assert.deepEqual([world.value("a"), world.value("b"), succeeded], ["theirs+", "theirs", false]);
});

test("a lock that was taken before prepare delays nothing, and its transaction conflicts", async () => {
  const { world, q, run, write } = setUp();
  const running = q.transaction(async (tx) => {
    const keys = tx.on(q.kv, { locking: "pessimistic" });
    await keys.put("a", (await keys.get("a"))?.value ?? "");
    await write(["a"], { attempts: 1 });
  });
  await assert.rejects(run(running), (error) => error.cause.code === "CONFLICT");
  assert.equal(world.value("a"), "+");
});

test("127 keys fit, in one request without branches, and between the locks of others", async (t) => {
  const { world, store, run, prepare, write } = setUp();
  const txn = t.mock.method(store, "txn");
  await run(write(keysUpTo(127)));
  assert.equal(txn.mock.callCount(), 1);
  await run(prepare((keys) => keys.put("k1001", "theirs")));
  for (const count of [42, 43, 125, 126, 127]) await run(write(keysUpTo(count), { attempts: 1 }));
  assert.equal(world.value("k1000"), "++++++");
  await assert.rejects(run(write(keysUpTo(128))), { code: "TOO_MANY_OPS", message: /127 of each/ });
});

test("the first request compares the locks of its own keys, and not the branches", async (t) => {
  const { store, run, prepare, write } = setUp();
  await run(prepare((keys) => Promise.all([keys.put("y", "theirs"), keys.get("z")])));
  const { mock } = t.mock.method(store, "txn");
  for (const count of [1, 42, 43, 125]) await run(write(keysUpTo(count)));
  const compared = mock.calls.map(({ arguments: [{ compare }] }) => compare.map(({ key }) => key));
  assert.equal(compared.length, 4);
  assert.deepEqual(compared[0], ["k1000", "txn/range/", "txn/write/k1000", "txn/read/k1000//"]);
  assert.ok(!compared.flat().includes("txn/branch/"));
});

test("locks that are taken before prepare do not starve a write, however fast they change", async (t) => {
  const { world, store, run, write } = setUp();
  const txn = store.txn.bind(store);
  let readers = 0;
  t.mock.method(store, "txn", async (...request) => {
    await store.put(putRequest(`txn/read/a//quorate-${readers++}`, "", id));
    return await txn(...request);
  });
  const { id } = await run(store.grantLease(60));
  await run(write(["a"], { attempts: 1 }));
  assert.equal(world.value("a"), "+");
});

test("a transaction is nested only if its else() writes", async (t) => {
  const { q, store, run, prepare, write } = setUp();
  const { mock } = t.mock.method(store, "txn");
  await run(write(["a"]));
  const ifAbsent = () => q.kv.if({ key: "a", exists: false }).then(put("a", "ours"));
  const outcomes = [];
  for (const txn of [ifAbsent(), ifAbsent().else(get("a")), ifAbsent().else(put("b", "else"))])
    outcomes.push(await run(txn.commit()));
  assert.deepEqual(
    outcomes.map(({ succeeded, results }) => `${succeeded} ${results.length}`),
    ["false 0", "false 1", "false 1"],
  );
  assert.deepEqual(
    mock.calls.map(({ arguments: [request] }) => request.success[0].type),
    ["put", "put", "put", "txn"],
  );

  await run(prepare((keys) => keys.range({ prefix: "z" })));
  mock.resetCalls();
  await run(write(["a"]));
  const { succeeded, results } = await run(ifAbsent().else(get("a")).commit());
  assert.deepEqual([succeeded, results.map(({ entry }) => entry.value)], [false, ["++"]]);
  assert.ok(mock.calls.every(({ arguments: [request] }) => request.success[0].type !== "txn"));
});

for (const count of [1, 60, 127]) {
  for (const [title, work] of Object.entries({
    write: (keys, key) => keys.put(key, "theirs"),
    read: (keys, key) => keys.get(key),
    range: (keys, key) => keys.range({ prefix: key }),
  })) {
    test(`a ${title} lock that is taken after the locks were read stops a write of ${count} keys`, async (t) => {
      const { world, store, run, prepare, write } = setUp();
      const keys = keysUpTo(count);
      // Its range lock fails the first request, although it covers none of the keys.
      await run(prepare((own) => own.range({ prefix: "z" }), "quorate-2"));
      const txn = store.txn.bind(store);
      let requests = 0;
      t.mock.method(store, "txn", async (...request) => {
        if (++requests === 3) await prepare((own) => work(own, keys.at(-1)));
        return await txn(...request);
      });
      await assert.rejects(run(write(keys, { attempts: 1 })), LOCKED);
      assert.deepEqual(world.keys("k"), []);
    });
  }
}

test("a role that may not read the locks keeps writing, and asks for them once a minute", async (t) => {
  const { world, store, run, write } = setUp();
  const txn = store.txn.bind(store);
  const { mock } = t.mock.method(store, "txn", async (request, call) => {
    if (request.compare.some(({ key }) => /^(txn\/|secret)/.test(key))) throw etcdErrors.permissionDenied();
    return await txn(request, call);
  });
  await assert.rejects(run(write(["secret"])), { code: "PERMISSION_DENIED" });
  for (const requests of [3, 1]) {
    mock.resetCalls();
    await run(write(["a"]));
    assert.equal(mock.callCount(), requests);
  }
  await world.advance(60_000);
  await run(write(["a"]));
  assert.deepEqual([world.value("a"), mock.callCount()], ["+++", 4]);
});

/** Denies each request that names a key under `txn/` outside of `readable`. */
function restrict(t, store, readable) {
  const check = (keys) => {
    if (keys.some((key) => key?.startsWith("txn/") && !readable.test(key))) throw etcdErrors.permissionDenied();
  };
  const [txn, range] = [store.txn.bind(store), store.range.bind(store)];
  t.mock.method(store, "txn", async (request, call) => {
    check([...request.compare, ...request.success.map((op) => op.request)].map(({ key }) => key));
    return await txn(request, call);
  });
  t.mock.method(store, "range", async (request, call) => (check([request.key]), await range(request, call)));
}

for (const count of [1, 127]) {
  for (const [title, work] of Object.entries({
    write: (keys) => keys.put("k1000", "theirs"),
    read: (keys) => keys.get("k1000"),
    range: (keys) => keys.range({ prefix: "k100" }),
  })) {
    test(`a role that may read only the branches finds a ${title} lock on one of ${count} keys`, async (t) => {
      const { world, store, participant, run, prepare, write } = setUp();
      restrict(t, store, /^txn\/branch\//);
      await run(prepare(work));
      const message = title === "write" ? /quorate-1.* in doubt$/ : /quorate-1.* write permission on txn\/write\//;
      await assert.rejects(run(write(keysUpTo(count))), { code: "CONFLICT", message });
      await run(write(["other"], { attempts: 1 }));
      assert.deepEqual(world.keys("k"), []);
      await run(participant.abort("quorate-1", {}));
      await run(write(keysUpTo(count), { attempts: 1 }));
    });
  }
}

test("for that role, a record that does not list its ranges locks every key", async (t) => {
  const { q, store, run, write } = setUp();
  await run(q.kv.put("txn/branch/quorate-1", '{"writes":[],"reads":[],"hasRanges":true,"participant":"kv"}'));
  restrict(t, store, /^txn\/branch\//);
  await assert.rejects(run(write(["a"])), LOCKED);
});

test("a denial after a lock was found fails the write", async (t) => {
  const { world, store, run, prepare, write } = setUp();
  await run(prepare((keys) => keys.put("a", "theirs")));
  restrict(t, store, /^txn\/branch\//);
  const range = store.range.bind(store);
  t.mock.method(store, "range", async (request, call) => {
    if (request.key.startsWith("txn/")) throw etcdErrors.permissionDenied();
    return await range(request, call);
  });
  for (let call = 0; call < 2; call++)
    await assert.rejects(run(write(["a"])), { code: "PERMISSION_DENIED", message: /read permission on txn\// });
  assert.equal(world.value("a"), null);
});

test("local and distributed transactions on the same keys lose no update, also if coordinators crash", async () => {
  const KEYS = ["a", "a/", "b"];
  const totals = { local: 0, conditional: 0, "2pc": 0, "3pc": 0 };
  for (let seed = 1; seed <= 12; seed++) {
    const [world, random] = [new TransactionWorld(seed), seeded(seed)];
    const [acknowledged, refused] = [[], []];
    const appended = (entry, id) => `${entry?.value ?? ""} ${id}`;
    function append({ q, orders }, kind, key, id) {
      if (kind === "local") return q.kv.transaction(async (tx) => tx.put(key, appended(await tx.get(key), id)));
      if (kind === "conditional") {
        return q.kv.get(key).then(async (entry) => {
          const swap = q.kv.if({ key, revision: entry?.revision ?? 0 }).then(put(key, appended(entry, id)));
          if (!(await swap.commit()).succeeded) throw Object.assign(new Error("changed"), { code: "CONFLICT" });
        });
      }
      const locking = random.pick(["optimistic", "pessimistic"]);
      const work = async (tx) => {
        const keys = tx.on(q.kv, { locking, lockTimeoutMs: 200 });
        await keys.put(key, appended(await keys.get(key), id));
        await tx.on(orders).set(id, key);
      };
      return q.transaction(work, { protocol: kind, attempts: 5 });
    }
    async function loop(client, name) {
      for (let number = 0; number < 15; number++) {
        const [kind, key, id] = [random.pick(Object.keys(totals)), random.pick(KEYS), `${name}.${number}`];
        client.orders.latencyMs = random.pick([1, 20]);
        await append(client, kind, key, id).then(
          () => (acknowledged.push(id), totals[kind]++),
          (error) => (assert.match(error.code, /^(CONFLICT|TRANSACTION_ABORTED)$/), refused.push(id)),
        );
      }
    }
    const [doomed, ...clients] = Array.from({ length: 4 }, () => world.startProcess());
    for (const { q, orders } of clients) q.transactions.use(orders);
    void loop(doomed, "doomed");
    const loops = Promise.all(clients.map(loop));
    await world.advance(20 + random.below(300));
    doomed.die();
    await world.runUntil(loops);
    await world.advance(60_000);
    const stored = KEYS.flatMap((key) => world.value(key)?.split(" ") ?? []);
    const lost = [...acknowledged, ...world.orders.values.keys()].filter((id) => !stored.includes(id));
    assert.deepEqual({ seed, lost, wrong: refused.filter((id) => stored.includes(id)) }, { seed, lost: [], wrong: [] });
    world.assertClean();
  }
  for (const [kind, count] of Object.entries(totals)) assert.ok(count > 40, `only ${count} ${kind} commits`);
});
