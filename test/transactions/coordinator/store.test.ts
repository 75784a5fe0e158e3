/** Tests key-value stores as transaction participants: isolation between transactions, in one store and across two. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { json } from "../../../src/client/kv/codec.ts";
import { Kv } from "../../../src/client/kv/kv.ts";
import type { QuorateError } from "../../../src/errors.ts";
import type { TxnRequest } from "../../../src/shared/wire/kv.ts";
import { ClockRate, VirtualClock } from "../../../src/simulator/virtual/clock.ts";
import { VirtualProcess } from "../../../src/simulator/virtual/process.ts";
import { streamFrom, VirtualRandom } from "../../../src/simulator/virtual/random.ts";
import { StoreParticipant, storeParticipant } from "../../../src/transactions/store/store-participant.ts";
import { TransactionWorld } from "./world.ts";

/** Creates a coordinating store and a second store, `far`, with a factory for clients that use both. */
function twoStores() {
  const world = new TransactionWorld();
  const clockOf = () =>
    new VirtualClock(world.timeline, new ClockRate(world.timeline), new VirtualProcess(world.timeline));
  const far = new MemoryServer(clockOf());
  const createClient = () => {
    const { store } = world.client();
    const q = new Quorate(store, { sessionTtlMs: 4_000 });
    const other = new MemoryStore(far, { clock: store.clock, random: new VirtualRandom(streamFrom(world.random)) });
    const kv = Kv.on(other);
    q.transactions.use(storeParticipant("far", kv));
    return { q, store, far: kv };
  };
  return { world, createClient };
}

/** Advances time until a transaction has written a lock key under `prefix`. */
async function waitForLock(world: TransactionWorld, prefix: string): Promise<void> {
  for (let i = 0; i < 1_000 && world.keys(prefix).length === 0; i++) await world.advance(0.5);
  assert.notDeepEqual(world.keys(prefix), []);
}

function causeOf(error: unknown): string {
  const { code, cause } = error as QuorateError;
  return `${code}: ${(cause as QuorateError | undefined)?.code}`;
}

const isConflict = (error: unknown): boolean => causeOf(error) === "TRANSACTION_ABORTED: CONFLICT";

test("a transaction conflicts if a key that it read has changed, and succeeds on retry", async () => {
  const world = new TransactionWorld();
  const { q } = world.startProcess();
  const numbers = q.kv.namespace("n/").of(json<number>());
  await world.runUntil(numbers.put("a", 1));
  let runs = 0;
  const add = (attempts: number) =>
    q.transaction(
      async (tx) => {
        runs += 1;
        const kv = tx.on(numbers);
        const value = (await kv.get("a"))?.value ?? 0;
        if (runs % 2 === 1) await numbers.put("a", value + 100);
        await kv.put("a", value + 1);
      },
      { attempts },
    );
  await assert.rejects(world.runUntil(add(1)), isConflict);
  runs = 0;
  await world.runUntil(add(2));
  assert.equal((await world.runUntil(numbers.get("a")))?.value, 202);
});

test("adding or deleting a key in a range that was read causes a conflict, in either store", async () => {
  for (const change of ["put", "delete"] as const) {
    for (const isFar of [false, true]) {
      const { world, createClient } = twoStores();
      const one = createClient();
      const kv = isFar ? one.far : one.q.kv;
      await world.runUntil(kv.put("r/1", "x"));
      const run = one.q.transaction(async (tx) => {
        const entries = await tx.on(kv).range({ prefix: "r/" });
        assert.equal(entries.length, 1);
        await (change === "put" ? kv.put("r/2", "x") : kv.delete("r/1"));
        await tx.on(one.q.kv).put("sum", `${entries.length}`);
        await tx.on(one.far).put("sum", `${entries.length}`);
      });
      await assert.rejects(world.runUntil(run), isConflict);
    }
  }
});

test("a transaction reads its own writes", async () => {
  const world = new TransactionWorld();
  const { q } = world.startProcess();
  await world.runUntil(q.kv.put("s/1", "old"));
  const seen = await world.runUntil(
    q.transaction(async (tx) => {
      const kv = tx.on(q.kv.namespace("s/"));
      await kv.put("2", "new");
      await kv.delete("1");
      return [await kv.get("1"), (await kv.get("2"))?.value, (await kv.range({ prefix: "" })).map(({ key }) => key)];
    }),
  );
  assert.deepEqual(seen, [null, "new", ["2"]]);
});

test("a transactional read waits for a prepared write, while a plain read returns the last committed value", async () => {
  const { world, createClient } = twoStores();
  const [one, two] = [createClient(), createClient()];
  await world.runUntil(one.q.kv.put("a", "old"));
  // Once this transaction has prepared, the test slows down its coordinator's store, which delays the commit decision.
  const writing = one.q.transaction(async (tx) => {
    await tx.on(one.q.kv).put("a", "new");
    await tx.on(one.far).put("a", "new");
  });
  await waitForLock(world, "txn/write/");
  one.store.faults.latencyMs = () => 500;
  assert.equal(world.value("a"), "old");
  assert.equal((await world.runUntil(two.q.kv.get("a")))?.value, "old");
  const reading = two.q.transaction(async (tx) => (await tx.on(two.q.kv).get("a"))?.value);
  assert.equal(await world.runUntil(reading), "new");
  await world.runUntil(writing);
  world.assertClean();
});

test("read-only transactions see a consistent total across two stores during concurrent transfers", async () => {
  for (const locking of ["optimistic", "pessimistic"] as const) {
    const { world, createClient } = twoStores();
    const writers = [createClient(), createClient(), createClient()];
    const reader = createClient();
    const accounts = [0, 1, 2, 3];
    for (const at of accounts) {
      await world.runUntil(reader.q.kv.put(`account/${at}`, "100"));
      await world.runUntil(reader.far.put(`account/${at}`, "100"));
    }
    let moved = 0;
    const move = async ({ q, far }: (typeof writers)[number], number: number): Promise<void> => {
      const from = `account/${(number * 7) % 4}`;
      const to = `account/${(number * 3 + 1) % 4}`;
      const [source, target] = number % 2 === 0 ? [q.kv, far] : [far, q.kv];
      try {
        await q.transaction(
          async (tx) => {
            const here = tx.on(source, { locking, lockTimeoutMs: 50 });
            const there = tx.on(target, { locking, lockTimeoutMs: 50 });
            const left = Number((await here.get(from))?.value);
            const right = Number((await there.get(to))?.value);
            await here.put(from, String(left - 1));
            await there.put(to, String(right + 1));
          },
          { attempts: 20, timeoutMs: 60_000 },
        );
        moved += 1;
      } catch (error) {
        assert.ok(isConflict(error), causeOf(error));
      }
    };
    const totals: number[] = [];
    const readTotals = async (): Promise<void> => {
      for (let i = 0; i < 15; i++) {
        const total = await reader.q
          .transaction(
            async (tx) => {
              let sum = 0;
              for (const at of accounts) {
                sum += Number((await tx.on(reader.q.kv, { locking }).get(`account/${at}`))?.value);
                sum += Number((await tx.on(reader.far, { locking }).get(`account/${at}`))?.value);
              }
              return sum;
            },
            { attempts: 50, timeoutMs: 60_000 },
          )
          .catch((error: unknown) => {
            assert.ok(isConflict(error), causeOf(error));
            return null;
          });
        if (total !== null) totals.push(total);
      }
    };
    const moving = writers.map(async (writer, at) => {
      for (let i = 0; i < 15; i++) await move(writer, at * 100 + i);
    });
    await world.runUntil(Promise.all([...moving, readTotals()]));
    assert.ok(moved > 20, `${moved}`);
    assert.ok(totals.length > 3, `${totals.length}`);
    assert.deepEqual([...new Set(totals)], [800]);
    await world.advance(30_000);
    world.assertClean();
  }
});

test("a read-only transaction on one store sees a consistent snapshot, with sequential or concurrent reads and ranges of 1 or 150 keys", async () => {
  for (const keys of [1, 150]) {
    for (const isConcurrent of [false, true]) {
      const world = new TransactionWorld();
      const [one, two] = [world.startProcess(), world.startProcess()];
      for (let at = 0; at < keys; at++) await world.runUntil(one.q.kv.put(`item/${at}`, "x"));
      await world.runUntil(one.q.kv.put("items", String(keys)));
      let runs = 0;
      const reading = one.q.transaction(
        async (tx) => {
          const kv = tx.on(one.q.kv);
          const count = async (): Promise<number> => (await kv.range({ prefix: "item/" })).length;
          const sum = async (): Promise<string | undefined> => (await kv.get("items"))?.value;
          if (isConcurrent) return await Promise.all([count(), sum()]);
          const counted = await count();
          runs += 1;
          if (runs === 1) {
            await two.q.transaction(async (other) => {
              await other.on(two.q.kv).put("item/new", "x");
              await other.on(two.q.kv).put("items", String(keys + 1));
            });
          }
          return [counted, await sum()];
        },
        { attempts: 2 },
      );
      const [counted, sum] = await world.runUntil(reading);
      assert.equal(sum, String(counted));
      assert.equal(runs, isConcurrent ? 0 : 2);
    }
  }
});

test("a read-only transaction on one store cannot see a later transaction while missing an earlier, partly committed one", async () => {
  const { world, createClient } = twoStores();
  const [one, two, three] = [createClient(), createClient(), createClient()];
  const isCommit = ({ success }: TxnRequest): boolean =>
    success.some((op) => op.type === "deleteRange" && op.request.key.startsWith("txn/branch/"));
  const txn = one.store.txn.bind(one.store);
  let isUnreachable = true;
  one.store.txn = (request, call) =>
    isUnreachable && isCommit(request) ? Promise.reject(new Error("away")) : txn(request, call);
  await world.runUntil(three.q.kv.get("warm up"));
  let first: Promise<void> | null = null;
  const reading = three.q.transaction(async (tx) => {
    const kv = tx.on(three.q.kv);
    const before = (await kv.get("first"))?.value;
    first ??= one.q.transaction(async (writing) => {
      await writing.on(one.q.kv).put("first", "1");
      await writing.on(one.far).put("first", "1");
    });
    while ((await three.far.get("first")) === null) await three.far.get("first");
    // The second transaction reads the first one's write in the other store, so it is ordered after the first.
    await two.q.transaction(async (writing) => {
      await writing.on(two.q.kv).put("second", `after ${(await writing.on(two.far).get("first"))?.value}`);
    });
    void three.store.clock.after(100, () => {
      isUnreachable = false;
    });
    return [before, (await kv.get("second"))?.value];
  });
  await assert.rejects(world.runUntil(reading), isConflict);
  await world.runUntil(first ?? Promise.reject(new Error("the first transaction was not started")));
  world.assertClean();
});

test("a callback that is still waiting for a lock when its transaction fails leaves no lock behind", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  const pause = (ms: number) => new Promise<void>((resolve) => void one.store.clock.after(ms, resolve));
  const holding = two.q.transaction(async (tx) => {
    await tx.on(two.q.kv, { locking: "pessimistic" }).put("a", "1");
    await pause(1_000);
  });
  await world.advance(100);
  const failing = one.q.transaction(async (tx) => {
    const taking = tx.on(one.q.kv, { locking: "pessimistic" }).put("a", "2");
    await Promise.all([taking, pause(10).then(() => Promise.reject(new Error("no")))]);
  });
  await assert.rejects(world.runUntil(failing), { code: "TRANSACTION_ABORTED" });
  await world.runUntil(holding);
  await world.advance(2_000);
  world.assertClean();
});

test("write skew across two stores is prevented", async () => {
  for (let delayMs = 0; delayMs < 12; delayMs += 0.5) {
    const { world, createClient } = twoStores();
    const [one, two] = [createClient(), createClient()];
    await world.runUntil(one.q.kv.put("here", "1"));
    await world.runUntil(one.far.put("there", "1"));
    const leave = async (
      { q, far }: ReturnType<typeof createClient>,
      isFirst: boolean,
      delay: number,
    ): Promise<boolean> => {
      try {
        await q.transaction(async (tx) => {
          const here = await tx.on(q.kv).get("here");
          const there = await tx.on(far).get("there");
          await new Promise<void>((resolve) => void q.store.clock.after(delay + 0.001, resolve));
          if (here?.value !== "1" || there?.value !== "1") return;
          await (isFirst ? tx.on(q.kv).put("here", "0") : tx.on(far).put("there", "0"));
        });
        return true;
      } catch (error) {
        assert.ok(isConflict(error), causeOf(error));
        return false;
      }
    };
    await world.runUntil(Promise.all([leave(one, true, 0), leave(two, false, delayMs)]));
    const left = [
      (await world.runUntil(one.q.kv.get("here")))?.value,
      (await world.runUntil(one.far.get("there")))?.value,
    ];
    assert.ok(left.includes("1"), `both writes committed, with a delay of ${delayMs} ms`);
  }
});

test("other transactions cannot write to a range that a prepared transaction has read", async () => {
  const { world, createClient } = twoStores();
  const [one, two] = [createClient(), createClient()];
  const counting = one.q.transaction(async (tx) => {
    const found = await tx.on(one.q.kv).range({ prefix: "seat/" });
    await tx.on(one.far).put("seats", String(found.length));
  });
  await waitForLock(world, "txn/range/");
  one.store.faults.latencyMs = () => 300;
  const seat = two.q.transaction(async (tx) => {
    await tx.on(two.q.kv).put("seat/1", "taken");
    await tx.on(two.far).put("seat/1", "taken");
  });
  await assert.rejects(world.runUntil(seat), isConflict);
  // A key outside the range does not conflict.
  const unrelated = two.q.transaction(async (tx) => {
    await tx.on(two.q.kv).put("table/1", "taken");
    await tx.on(two.far).put("table/1", "taken");
  });
  await world.runUntil(unrelated);
  await world.runUntil(counting);
  world.assertClean();
});

test("a deadlock between pessimistic transactions ends without losing updates or leaving locks behind", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  const add = ({ q }: typeof one, keys: readonly string[], lockTimeoutMs: number) =>
    q.transaction(async (tx) => {
      const kv = tx.on(q.kv, { locking: "pessimistic", lockTimeoutMs });
      for (const key of keys) {
        const value = Number((await kv.get(key))?.value ?? 0);
        await new Promise<void>((resolve) => void q.store.clock.after(20, resolve));
        await kv.put(key, String(value + 1));
      }
    });
  await world.runUntil(add(one, ["a"], 1_000));
  const done = await world.runUntil(Promise.allSettled([add(one, ["b", "c"], 200), add(two, ["c", "b"], 900)]));
  const outcomes = done.map((one) => (one.status === "fulfilled" ? "committed" : causeOf(one.reason)));
  assert.ok(outcomes.includes("committed") || outcomes.every((end) => end.endsWith("CONFLICT")), outcomes.join());
  const committed = outcomes.filter((end) => end === "committed").length;
  assert.equal(Number(world.value("b") ?? 0), committed);
  assert.equal(Number(world.value("c") ?? 0), committed);
  await world.advance(60_000);
  world.assertClean();
});

test("the locks of a pessimistic transaction are released when its process dies", async () => {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  const stuck = one.q.transaction(
    async (tx) => {
      await tx.on(one.q.kv, { locking: "pessimistic" }).put("a", "1");
      await new Promise(() => undefined);
    },
    { timeoutMs: 5_000 },
  );
  stuck.catch(() => undefined);
  await world.advance(100);
  assert.equal(world.keys("txn/write/").length, 1);
  one.die();
  await world.runUntil(
    two.q.transaction(
      async (tx) => await tx.on(two.q.kv, { locking: "pessimistic", lockTimeoutMs: 60_000 }).put("a", "2"),
      {
        timeoutMs: 100_000,
      },
    ),
  );
  assert.equal(world.value("a"), "2");
  world.assertClean();
});

test("if a key's lease is revoked between prepare and decision, the transaction commits without that key", async () => {
  const { world, createClient } = twoStores();
  const one = createClient();
  const lease = await world.runUntil(one.store.grantLease(3_600));
  const run = one.q.transaction(async (tx) => {
    await tx.on(one.q.kv).put("leased", "1", { lease: lease.id });
    await tx.on(one.q.kv).put("kept", "1");
    await tx.on(one.far).put("kept", "1");
  });
  await waitForLock(world, "txn/write/");
  world.server.execute({ type: "leaseRevoke", id: lease.id });
  await world.runUntil(run);
  await world.advance(5_000);
  assert.deepEqual([world.value("leased"), world.value("kept")], [null, "1"]);
  world.assertClean();
});

test("reserved keys, unregistered or duplicate stores, invalid names and calls after the transaction ends are rejected", async () => {
  const { world, createClient } = twoStores();
  const one = createClient();
  const reserved = one.q.transaction(async (tx) => await tx.on(one.q.kv).put("txn/realm", "x"));
  await assert.rejects(world.runUntil(reserved), /outside txn\//);
  const unregistered = Kv.on(world.client().store);
  const withUnregistered = one.q.transaction(async (tx) => await tx.on(unregistered).put("a", "x"));
  await assert.rejects(world.runUntil(withUnregistered), /storeParticipant/);
  const twice = new StoreParticipant("twice", one.store);
  const doubled = one.q.transaction(async (tx) => {
    await tx.on(one.q.kv).put("a", "x");
    await tx.on(twice).write("b", null, null);
  });
  await assert.rejects(world.runUntil(doubled), /is already in this transaction under another name/);
  assert.throws(() => storeParticipant("kv", one.far), { code: "INVALID_ARGUMENT" });
  assert.throws(() => storeParticipant("a b", one.far), /"a b"/);
  let late: (() => Promise<void>) | null = null;
  await world.runUntil(
    one.q.transaction(async (tx) => {
      late = async () => await tx.on(one.q.kv).put("a", "x");
    }),
  );
  await assert.rejects(late as unknown as () => Promise<void>, /has ended/);
});

test("a pessimistic write fails at once if an earlier read has changed", async () => {
  const world = new TransactionWorld();
  const { q, store } = world.startProcess();
  const running = q.transaction(async (tx) => {
    const kv = tx.on(q.kv, { locking: "pessimistic" });
    await kv.get("a");
    await q.kv.put("a", "changed");
    await kv.put("b", "1");
  });
  const startedAt = store.clock.now();
  await assert.rejects(world.runUntil(running), /another client changed keys that the transaction read/);
  assert.ok(store.clock.now() - startedAt < 100);
});

test("a pessimistic write waits for a range lock that did not cover the transaction's earlier writes", async () => {
  const world = new TransactionWorld();
  const { q, store } = world.startProcess();
  const reader = q.transaction(async (tx) => {
    await tx.on(q.kv, { locking: "pessimistic" }).range({ prefix: "b/" });
    await new Promise((resolve) => store.clock.after(1_000, resolve));
    return world.keys("b/");
  });
  await waitForLock(world, "txn/range/");
  const writer = q.transaction(async (tx) => {
    const kv = tx.on(q.kv, { locking: "pessimistic" });
    await kv.put("a", "1");
    await kv.put("b/1", "1");
  });
  assert.deepEqual((await world.runUntil(Promise.all([reader, writer])))[0], []);
  assert.deepEqual(world.keys("b/"), ["b/1"]);
});
