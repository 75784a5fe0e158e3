import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { json } from "./codec.ts";
import { put } from "./conditions.ts";
import { Kv } from "./kv.ts";

test("concurrent transfers from several clients preserve the total balance", async () => {
  const world = new MemoryWorld();
  const accounts = ["a", "b", "c"];
  const bank = (): Kv<number, number> => Kv.on(world.client().store).of(json<number>());
  const first = bank();
  for (const account of accounts) await world.runUntil(first.put(account, 100));
  const transfers = [0, 1, 2, 3].map(async (client) => {
    const kv = bank();
    for (let n = 0; n < 5; n++) {
      const from = accounts[(client + n) % 3] ?? "";
      const to = accounts[(client + n + 1) % 3] ?? "";
      await kv.transaction(async (tx) => {
        tx.put(from, ((await tx.get(from))?.value ?? 0) - 10);
        tx.put(to, ((await tx.get(to))?.value ?? 0) + 10);
      });
    }
  });
  await world.runUntil(Promise.all(transfers));
  let sum = 0;
  for (const account of accounts) sum += (await world.runUntil(first.get(account)))?.value ?? 0;
  assert.equal(sum, 300);
  const { revision } = (await world.runUntil(first.get("a"))) ?? { revision: 0 };
  assert.ok(revision > 4);
});

test("all reads of an attempt see one revision, even if the attempt is later retried", async () => {
  const world = new MemoryWorld();
  const kv = Kv.on(world.client().store);
  const writeBoth = async (value: string): Promise<void> => {
    await kv.transaction(async (tx) => {
      tx.put("x", value);
      tx.put("y", value);
    });
  };
  await world.runUntil(writeBoth("1"));
  let runs = 0;
  const seen: string[] = [];
  const result = kv.transaction(async (tx) => {
    const x = (await tx.get("x"))?.value;
    if (runs++ === 0) await writeBoth("2");
    const y = (await tx.get("y"))?.value;
    seen.push(`${x}${y}`);
    tx.put("z", `${x}${y}`);
    return `${x}${y}`;
  });
  assert.equal(await world.runUntil(result), "22");
  assert.deepEqual(seen, ["11", "22"]);
});

test("concurrent reads in a transaction see the same revision", async () => {
  const world = new MemoryWorld();
  const [kv, other] = [Kv.on(world.client().store), world.client()];
  const writeBoth = (value: string): Promise<unknown> => kv.if().then(put("x", value), put("y", value)).commit();
  await world.runUntil(writeBoth("1"));
  // The first request arrives immediately, and the second is delayed.
  const latencies = [0.5, 20];
  other.store.faults.latencyMs = () => latencies.shift() ?? 0.5;
  const reading = Kv.on(other.store).transaction(async (tx) => {
    const [x, y] = await Promise.all([tx.get("x"), tx.get("y")]);
    return `${x?.value}${y?.value}`;
  });
  await world.advance(5);
  await world.runUntil(writeBoth("2"));
  assert.equal(await world.runUntil(reading), "11");
});

test("a transaction that reads a range and a key concurrently is retried if another client adds a key to the range between the two reads", async () => {
  const world = new MemoryWorld();
  const [kv, other] = [Kv.on(world.client().store), world.client()];
  // The range is read first, but its response arrives last.
  const latencies = [0.5, 8, 30, 0.5];
  other.store.faults.latencyMs = () => latencies.shift() ?? 0.5;
  const counted = Kv.on(other.store).transaction(async (tx) => {
    const [entries] = await Promise.all([tx.range({ prefix: "r/" }), tx.get("x")]);
    tx.put("count", `${entries.length}`);
  });
  await world.advance(5);
  await world.runUntil(kv.put("r/1", "1"));
  await world.runUntil(counted);
  assert.equal((await world.runUntil(kv.get("count")))?.value, "1");
});

test("adding or deleting a key in a range that was read causes a conflict", async () => {
  for (const concurrentWrite of ["put", "delete"] as const) {
    const world = new MemoryWorld();
    const kv = Kv.on(world.client().store);
    await world.runUntil(kv.put("r/1", "1"));
    let runs = 0;
    const counted = kv.transaction(async (tx) => {
      const entries = await tx.range({ prefix: "r/" });
      if (runs++ === 0) await (concurrentWrite === "put" ? kv.put("r/2", "2") : kv.delete("r/1"));
      tx.put("count", `${entries.length}`);
    });
    await world.runUntil(counted);
    assert.equal((await world.runUntil(kv.get("count")))?.value, concurrentWrite === "put" ? "2" : "0");
    assert.equal(runs, 2);
  }
});

test("a transaction reads its own writes, and writes nothing if its callback throws", async () => {
  const world = new MemoryWorld();
  const kv = Kv.on(world.client().store);
  await world.runUntil(kv.put("a/1", "old"));
  await world.runUntil(
    kv.transaction(async (tx) => {
      tx.put("a/2", "new");
      tx.delete("a/1");
      assert.equal(await tx.get("a/1"), null);
      assert.deepEqual(
        (await tx.range({ prefix: "a/" })).map(({ key, value }) => `${key}=${value}`),
        ["a/2=new"],
      );
    }),
  );
  const failing = kv.transaction(async (tx) => {
    tx.put("a/3", "never");
    throw new Error("changed my mind");
  });
  await assert.rejects(world.runUntil(failing), /changed my mind/);
  assert.equal(await world.runUntil(kv.count({ prefix: "a/" })), 1);
});

test("a transaction fails with CONFLICT after its last attempt, reports an unknown outcome, and rejects zero attempts", async () => {
  const world = new MemoryWorld();
  const { store } = world.client();
  const kv = Kv.on(store);
  const conflicting = kv.transaction(
    async (tx) => {
      await tx.get("a");
      await kv.put("a", "quicker");
      tx.put("a", "slower");
    },
    { attempts: 3 },
  );
  await assert.rejects(world.runUntil(conflicting), { code: "CONFLICT", message: /each of 3 attempts/ });
  store.faults.nextWrites("applied");
  const unknown = kv.transaction(async (tx) => tx.put("a", "1"));
  await assert.rejects(world.runUntil(unknown), { code: "OUTCOME_UNKNOWN" });
  await assert.rejects(
    kv.transaction(async () => undefined, { attempts: 0 }),
    { code: "INVALID_ARGUMENT" },
  );
});

test("using a transaction after it has finished throws", async () => {
  const world = new MemoryWorld();
  const kv = Kv.on(world.client().store);
  const escaped = await world.runUntil(kv.transaction(async (tx) => tx));
  assert.throws(() => escaped.put("a", "1"), /this transaction has finished/);
});

test("a callback that returns with reads in flight is rejected and writes nothing", async () => {
  const world = new MemoryWorld();
  const kv = Kv.on(world.client().store);
  const late: Promise<string>[] = [];
  const run = kv.transaction(async (tx) => {
    tx.put("all", "paid");
    const pay = async (account: string): Promise<void> => {
      await tx.get(account);
      tx.put(account, "paid");
    };
    // Start the calls without awaiting them, as `forEach` would.
    for (const account of ["ada", "bob"]) late.push(pay(account).then(String, String));
  });
  await assert.rejects(world.runUntil(run), { code: "INVALID_ARGUMENT", message: /of its reads in flight/ });
  for (const message of await world.runUntil(Promise.all(late))) assert.match(message, /this transaction has finished/);
  assert.equal(await world.runUntil(kv.get("all")), null);
});
