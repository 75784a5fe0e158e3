/** A write with an unknown outcome is applied before the client's next ordered call, or never. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { storeErrors } from "../../src/client/connection/errors.ts";
import { get, put } from "../../src/client/kv/conditions.ts";
import { etcdErrors } from "../../src/shared/wire/etcd-errors.ts";
import { simulated, sleep } from "../data/files/world.ts";
import { delay } from "./late-request.ts";

const UNKNOWN = { code: "OUTCOME_UNKNOWN" };

const FENCED_WRITES = {
  put: (q, lock, value) => q.kv.put("a", value, { lock }),
  commit: (q, lock, value) => q.kv.if({ key: "b", exists: false }).then(put("a", value)).commit({ lock }),
  transaction: (q, lock, value) => q.kv.transaction(async (tx) => tx.put("a", value), { lock }),
  guard: (q, lock, value) => q.guard(lock).put("a", value),
};

for (const [name, write] of Object.entries(FENCED_WRITES)) {
  test(
    `a late ${name} undoes no later write, and later writes keep their order`,
    simulated(async ({ q, store }) => {
      const lock = await q.lock("l").acquire();
      for (let round = 0; round < 2; round++) {
        const deliver = await delay(store, () => write(q, lock, "old"));
        await Promise.all(Array.from({ length: 20 }, (_, n) => write(q, lock, `${n}`)));
        await deliver();
        assert.equal((await q.kv.get("a")).value, "19");
      }
    }),
  );
}

test(
  "a transaction under the lock settles an unknown outcome before it reads",
  simulated(async ({ q, store }) => {
    const lock = await q.lock("l").acquire();
    const deliver = await delay(store, () => q.kv.put("a", "old", { lock }));
    const read = async (tx) => {
      const entry = await tx.get("a");
      await deliver();
      return entry;
    };
    assert.deepEqual([await q.kv.transaction(read, { lock }), await q.kv.get("a")], [null, null]);
  }),
);

test(
  "a write under any one lock stops a late write under locks of several sessions and clients",
  simulated(async ({ q, store }, world) => {
    const locks = [
      await q.lock("x").acquire(),
      await q.lock("y", { session: await q.session() }).acquire(),
      await world.join().q.lock("z").acquire(),
    ];
    for (const lock of locks) {
      const deliver = await delay(store, () => q.guard(...locks).put("a", "old"));
      await q.kv.put("a", "new", { lock });
      await deliver();
      assert.equal((await q.kv.get("a")).value, "new");
    }
  }),
);

test(
  "no held key is rewritten, and a write survives an advance or a deletion of the generation key",
  simulated(async ({ q, store }) => {
    const lock = await q.election("e").campaign("one");
    await delay(store, () => q.kv.put("a", "old", { lock }));
    await q.kv.put("a", "new", { lock });
    assert.equal((await q.kv.get(lock.key)).version, 1);
    const key = `session/${lock.session.id.toString(16)}`;
    await q.kv.put(key, "", { lease: lock.session });
    await q.kv.put("a", "newer", { lock });
    await q.kv.delete(key, { includeReserved: true });
    await q.kv.put("a", "newest", { lock });
    assert.equal((await q.kv.get("a")).version, 3);
  }),
);

test(
  "an advance of the generation is not taken for a false condition",
  simulated(async ({ q }) => {
    const lock = await q.lock("l").acquire();
    const advance = () => q.kv.put(`session/${lock.session.id.toString(16)}`, "", { lease: lock.session });
    const create = q.kv.if({ key: "a", exists: false }).then(put("a", "1")).else(get("a"));
    await advance();
    assert.equal((await create.commit({ lock })).succeeded, true);
    await advance();
    const { succeeded, results } = await create.commit({ lock });
    assert.deepEqual([succeeded, results], [false, (await create.commit()).results]);
    assert.equal(results.length, 1);
  }),
);

test(
  "a call that cannot advance the generation keeps its timeout, and reports that it wrote nothing",
  simulated(async ({ q, store }) => {
    const lock = await q.lock("l").acquire();
    const deliver = await delay(store, () => q.kv.put("a", "old", { lock }));
    store.faults.nextWrites("lost");
    await assert.rejects(q.kv.put("a", "new", { lock }), { code: "UNAVAILABLE", message: /^nothing was written/ });
    const original = store.put.bind(store);
    store.put = (...call) => sleep(store.clock, 500).then(() => original(...call));
    const startedAt = store.clock.now();
    await assert.rejects(q.kv.put("a", "new", { lock, timeoutMs: 100 }), { code: "TIMEOUT" });
    assert.ok(store.clock.now() - startedAt <= 101);
    await q.kv.delete("a", { lock });
    await deliver();
    assert.equal(await q.kv.get("a"), null);
  }),
);

test(
  "a lease that has expired before the advance gives FENCED",
  simulated(async ({ q, store }) => {
    const lock = await q.lock("l").acquire();
    await delay(store, () => q.kv.put("a", "old", { lock }));
    await store.revokeLease(lock.session.id);
    await assert.rejects(q.kv.put("a", "new", { lock }), { code: "FENCED" });
  }),
);

for (const [kind, noSpace] of Object.entries({
  member: () => etcdErrors.noSpace(),
  etcd: () => storeErrors.outcomeUnknown("put", etcdErrors.noSpace()),
})) {
  test(
    `a full ${kind} takes a fenced deletion after an unknown outcome, and the doubt remains`,
    simulated(async ({ q, store }) => {
      const lock = await q.lock("l").acquire();
      await q.kv.put("big", "");
      await q.queue("q").pause();
      const deliver = await delay(store, () => q.kv.put("a", "old", { lock }));
      await delay(store, () => q.queue("q").resume());
      const original = store.put.bind(store);
      store.put = () => Promise.reject(noSpace());
      await assert.rejects(q.kv.put("a", "new", { lock }), { code: "NO_SPACE" });
      assert.equal((await q.kv.delete("big", { lock })).deleted, 1);
      await q.queue("q").resume();
      assert.equal(await q.queue("q").isPaused(), false);
      store.put = original;
      await q.kv.put("a", "new", { lock });
      await deliver();
      assert.equal((await q.kv.get("a")).value, "new");
    }),
  );
}

for (const between of ["nothing", "a put", "the loss of its session", "the end of its lease"]) {
  test(
    `a late put does not bring back a deleted file, with ${between} between them`,
    simulated(async ({ q, store, files, storage }, world) => {
      await files.put("other", "");
      const session = await q.session();
      const writer = q.files("set", { storage, session });
      // The put's own cleanup is as slow as its commit.
      const txn = store.txn.bind(store);
      const other = world.client().store;
      const stuck = [];
      let isStuck = false;
      store.txn = (request, options) => {
        isStuck ||= request.success.some((op) => op.request.value?.includes("checksum"));
        return isStuck ? new Promise(() => stuck.push(request)) : txn(request, options);
      };
      await assert.rejects(writer.put("x", "old", { timeoutMs: 1_000 }), UNKNOWN);
      store.txn = txn;
      if (between === "a put") await files.put("x", "new");
      // After an outage, the store extends a lease that its client has given up.
      if (between === "the loss of its session") session.gone();
      if (between === "the end of its lease") await session.close();
      await files.delete("x");
      assert.equal((await other.txn(stuck[0])).succeeded, false);
      assert.equal(await files.stat("x"), null);
    }),
  );
}

const SCHEDULE = { task: "t", everyMs: 60_000 };
const isPaused = async (q) => (await q.schedules.list())[0].pausedAt !== undefined;
const register = (q) => q.services.register({ service: "s", id: "i", address: "127.0.0.1", port: 1 });
const hasOverride = async (q) => (await q.kv.count({ prefix: "service/s//order/" })) > 0;

/** Each case makes a late call and a later one, and then expects the later one's effect. */
const ADMINISTRATION = {
  "queue.pause": {
    late: (q) => q.queue("q").pause(),
    later: (q) => q.queue("q").resume(),
    holds: async (q) => !(await q.queue("q").isPaused()),
  },
  "tasks.resume": {
    late: (q) => q.tasks.type("t").resume(),
    later: (q) => q.tasks.type("t").pause(),
    holds: (q) => q.tasks.type("t").isPaused(),
  },
  setLimits: {
    late: (q) => q.tasks.type("t").setLimits("k", { pausedUntil: null, rate: { limit: 1, windowMs: 1_000 } }),
    later: (q) => q.tasks.type("t").setLimits("k", { pausedAtLeastUntil: 8e15 }),
    holds: async (q) => (await q.tasks.type("t").limits("k")).pausedUntil !== undefined,
  },
  "schedules.delete": {
    late: (q) => q.schedules.delete("s"),
    later: (q) => q.schedules.put("s", SCHEDULE),
    holds: async (q) => (await q.schedules.list()).length === 1,
  },
  "schedules.put": {
    late: (q) => q.schedules.put("s", SCHEDULE),
    text: "schedule//",
    later: (q) => q.schedules.delete("s"),
    holds: async (q) => (await q.schedules.list()).length === 0,
  },
  "schedules.pause": {
    before: (q) => q.schedules.put("s", SCHEDULE),
    late: (q) => q.schedules.pause("s"),
    later: (q) => q.schedules.resume("s"),
    holds: async (q) => !(await isPaused(q)),
  },
  "group.seek": {
    before: async (q) => {
      await q.topic("t").publish("m");
      await q.topic("t").group("g", { from: "earliest" }).create();
    },
    late: (q) => q.topic("t").group("g").seek("latest"),
    later: (q) => q.topic("t").group("g").seek("earliest"),
    holds: async (q) => (await q.topic("t").group("g").lag()).messages === 1,
  },
  "services.maintenance": {
    late: (q) => q.services.maintenance("s", "i", "disk"),
    later: (q) => q.services.resume("s", "i"),
    holds: async (q) => !(await hasOverride(q)),
  },
  "services.resume": {
    before: async (q) => {
      await register(q);
      await q.services.maintenance("s", "i", "disk");
    },
    late: (q) => q.services.resume("s", "i"),
    later: (q) => q.services.drain("s", "i"),
    holds: hasOverride,
  },
};

for (const [name, { before, late, text, later, holds }] of Object.entries(ADMINISTRATION)) {
  test(
    `a late ${name} undoes no later call, even after its client has closed`,
    simulated(async ({ q, store }, world) => {
      await before?.(q);
      const deliver = await delay(store, () => late(q), text);
      await later(q);
      await deliver();
      assert.ok(await holds(q));
      await q.close();
      assert.equal((await deliver(world.client().store)).succeeded, false);
    }),
  );
}

test(
  "a call that finds nothing to change writes nothing",
  simulated(async ({ q }, world) => {
    await q.topic("t").group("g").create();
    await q.schedules.put("s", SCHEDULE);
    const reader = world.join();
    reader.store.grantLease = () => assert.fail("a session was opened");
    await reader.q.topic("t").group("g").create();
    assert.deepEqual([await reader.q.schedules.resume("s"), await reader.q.schedules.pause("none")], [true, false]);
  }),
);

test(
  "a pause takes one request after the client's first, and works without access to session/",
  simulated(async ({ q, store }, world) => {
    await q.queue("q").pause();
    let requests = 0;
    for (const method of ["txn", "put", "range", "grantLease"]) {
      const original = store[method];
      store[method] = (...call) => (requests++, original.apply(store, call));
    }
    await q.queue("q").resume();
    assert.equal(requests, 1);
    const operator = world.join();
    operator.store.put = () => Promise.reject(etcdErrors.permissionDenied());
    await operator.q.queue("q").pause();
    assert.equal(await q.queue("q").isPaused(), true);
  }),
);
