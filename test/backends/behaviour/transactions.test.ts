/**
 * Tests transactions with several participants, including while the leader is killed. Runs on clusters of each engine,
 * on a real etcd (`QUORATE_TEST_TARGET=etcd`), and on an embedded member (`QUORATE_TEST_TARGET=embedded`). See
 * `fixture.ts`.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { json } from "../../../src/client/kv/codec.ts";
import type { QuorateError } from "../../../src/errors.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";
import { type BehaviourFixture, fixtureFromEnvironment, skip } from "./fixture.ts";

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

describe("transactions on a cluster", { skip }, () => {
  let fixture: BehaviourFixture;
  let clients: readonly Quorate[] = [];
  const database = new MemoryDatabase("ledger");

  before(async () => {
    fixture = await fixtureFromEnvironment();
    clients = fixture.clients;
  });
  after(() => fixture?.stop());

  const client = (index: number): Quorate => clients[index] as Quorate;

  /** Waits until no locks, prepared branches or unfinished transactions remain. */
  async function untilAllResolved(): Promise<void> {
    const { kv, transactions } = client(0);
    for (let i = 0; i < 600; i++) {
      const left = await Promise.all(
        ["branch", "write", "read", "range"].map((kind) => kv.count({ prefix: `txn/${kind}/` })),
      );
      if (left.every((count) => count === 0) && database.inDoubt.length === 0) {
        if ((await transactions.list()).length === 0) return;
      }
      await pause(100);
    }
    assert.fail("a transaction is still in doubt, or a key is still locked, after a minute");
  }

  test("tasks and messages commit with a transaction at the limits, alone and with another participant", async () => {
    const q = client(0);
    const ledger = new MemoryParticipant(new MemoryDatabase("submissions"), q.store.clock);
    for (const name of ["alone", "2pc", "3pc"] as const) {
      const [tasks, queue] = [q.tasks.type(`txn/${name}`), q.queue(`txn/${name}`)];
      const work = async (tx) => {
        if (name !== "alone") await tx.on(ledger).set(name, "placed");
        await tx.on(tasks).submit("x".repeat(900_000));
        for (let n = 1; n < 75; n++) {
          await tx.on(tasks).submit(n, { key: `${n}`, queueMs: 600_000, ...(n <= 25 ? { id: `${n}` } : {}) });
        }
        for (let n = 0; n < 25; n++) await tx.on(queue).send("", { key: `${n}` });
      };
      await q.transaction(work, { protocol: name === "3pc" ? name : "2pc", timeoutMs: 120_000 });
      assert.deepEqual(await tasks.length(), { blocked: 74, waiting: 1, running: 0 });
      assert.equal((await queue.length()).grouped, 25);
    }
  });

  test("transfers between the store and another participant are atomic and preserve the total while the leader is killed", async () => {
    const accounts = [0, 1, 2, 3];
    const codec = json<number>();
    for (const account of accounts) {
      await client(0).kv.of(codec).put(`account/${account}`, 100);
      database.values.set(`account/${account}`, "100");
    }
    let done = 0;
    let unknown = 0;
    const work = clients.map(async (q, worker) => {
      const ledger = new MemoryParticipant(database, q.store.clock);
      for (let i = 0; i < 25; i++) {
        const from = `account/${(worker + i) % 4}`;
        const to = `account/${(worker * 3 + i * 2 + 1) % 4}`;
        try {
          await q.transaction(
            async (tx) => {
              const kv = tx.on(q.kv.of(codec));
              const fromBalance = (await kv.get(from))?.value ?? 0;
              const toBalance = Number(await tx.on(ledger).get(to));
              await kv.put(from, fromBalance - 1);
              await tx.on(ledger).set(to, String(toBalance + 1));
              await tx.on(q.kv).put(`done/${worker}/${i}`, from);
            },
            { attempts: 10 },
          );
          done += 1;
          assert.equal((await q.kv.get(`done/${worker}/${i}`))?.value, from);
        } catch (error) {
          const { code } = error as QuorateError;
          if (code === "OUTCOME_UNKNOWN") unknown += 1;
          else assert.equal(code, "TRANSACTION_ABORTED", String(error));
        }
        await pause(40);
      }
    });
    await fixture.withFault(Promise.all(work));
    assert.ok(done > 10, `only ${done} transactions committed`);
    await untilAllResolved();
    const written = await client(0).kv.count({ prefix: "done/" });
    assert.ok(written >= done && written <= done + unknown, `${done} done, ${unknown} unknown, ${written} written`);
    let total = 0;
    for (const account of accounts) {
      total += (await client(0).kv.of(codec).get(`account/${account}`))?.value ?? 0;
      total += Number(database.values.get(`account/${account}`));
    }
    assert.equal(total, 800);
  });

  test("another client completes a crashed coordinator's transaction, and sequential pessimistic transactions all commit", async () => {
    const store = client(1).store;
    const crashed = new Quorate(store, { sessionTtlMs: 60_000 });
    const ledger = new MemoryParticipant(database, store.clock);
    const unreachable = new MemoryParticipant(database, store.clock);
    unreachable.commit = () => Promise.reject(new Error("away"));
    await crashed.transaction(
      async (tx) => {
        await tx.on(unreachable).set("left", "behind");
        await tx.on(crashed.kv).put("left", "behind");
      },
      { timeoutMs: 3_000 },
    );
    assert.equal(database.inDoubt.length, 1);
    const [view] = await client(2).transactions.list();
    assert.equal(view?.name, database.inDoubt[0]);
    await crashed.transactions.close({ timeoutMs: 100 });
    // Simulate a crash of the coordinator's process, after which its lease would expire.
    await store.revokeLease(BigInt(`0x${view?.owner ?? ""}`));
    client(2).transactions.use(ledger);
    await untilAllResolved();
    assert.equal(database.values.get("left"), "behind");
    const add = (q: Quorate): Promise<void> =>
      q.transaction(async (tx) => {
        const kv = tx.on(q.kv.of(json<number>()), { locking: "pessimistic", lockTimeoutMs: 20_000 });
        await kv.put("sum", ((await kv.get("sum"))?.value ?? 0) + 1);
      });
    // Run sequentially, because two transactions that had both read the key would deadlock.
    for (const q of clients) await add(q);
    assert.equal((await client(3).kv.of(json<number>()).get("sum"))?.value, clients.length);
  });

  test("a transaction that exceeds the store's operation limit is rejected, and the error reports its size", async () => {
    const q = client(0);
    const ledger = new MemoryParticipant(database, q.store.clock);
    const run = q.transaction(async (tx) => {
      for (let i = 0; i < 70; i++) await tx.on(q.kv).put(`many/${i}`, "x");
      await tx.on(ledger).set("many", "x");
    });
    await assert.rejects(run, (error: QuorateError) => {
      const { code, message } = error.cause as QuorateError;
      return code === "TOO_MANY_OPS" && /writes 70 keys of kv/.test(message);
    });
    assert.equal(database.values.has("many"), false);
  });
});
