/**
 * Transactions over several participants while the leader is killed: the same suite on clusters of each engine, on a real
 * etcd (`QUORATE_TEST_TARGET=etcd`), and on a member in a thread of this process (`embedded`): see `fixture.ts`.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Quorate } from "../../src/client/api/quorate.ts";
import { json } from "../../src/client/kv/codec.ts";
import { MemoryParticipant, MemoryPlace } from "../../src/client/transactions/testing/memory-participant.ts";
import type { QuorateError } from "../../src/errors.ts";
import { missingTarget } from "../support/target.ts";
import { type Surroundings, surroundingsFromEnvironment } from "./fixture.ts";

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const skip = missingTarget();

describe("transactions on a cluster", { skip }, () => {
  let surroundings: Surroundings;
  let programs: readonly Quorate[] = [];
  const place = new MemoryPlace("ledger");

  before(async () => {
    surroundings = await surroundingsFromEnvironment();
    programs = surroundings.programs;
  });
  after(() => surroundings?.stop());

  const program = (at: number): Quorate => programs[at] as Quorate;

  /** Nothing is locked or promised any more, and nothing is left to be decided. */
  async function settled(): Promise<void> {
    const { kv, transactions } = program(0);
    for (let i = 0; i < 600; i++) {
      const left = await Promise.all(
        ["branch", "write", "read", "range"].map((kind) => kv.count({ prefix: `txn/${kind}/` })),
      );
      if (left.every((count) => count === 0) && place.inDoubt.length === 0) {
        if ((await transactions.list()).length === 0) return;
      }
      await pause(100);
    }
    assert.fail("something is in doubt, or locked, after a minute");
  }

  test("money moves between the store and another place while the leader dies: the total stays, all or nothing", async () => {
    const accounts = [0, 1, 2, 3];
    const here = json<number>();
    for (const at of accounts) {
      await program(0).kv.of(here).put(`account/${at}`, 100);
      place.values.set(`account/${at}`, "100");
    }
    let done = 0;
    let unknown = 0;
    const work = programs.map(async (q, worker) => {
      const ledger = new MemoryParticipant(place, q.store.clock);
      for (let i = 0; i < 25; i++) {
        const from = `account/${(worker + i) % 4}`;
        const to = `account/${(worker * 3 + i * 2 + 1) % 4}`;
        try {
          await q.transaction(
            async (tx) => {
              const kv = tx.on(q.kv.of(here));
              const left = (await kv.get(from))?.value ?? 0;
              const there = Number(await tx.on(ledger).get(to));
              await kv.put(from, left - 1);
              await tx.on(ledger).set(to, String(there + 1));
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
    await surroundings.disturb(Promise.all(work));
    assert.ok(done > 10, `${done} were done`);
    await settled();
    const written = await program(0).kv.count({ prefix: "done/" });
    assert.ok(written >= done && written <= done + unknown, `${done} done, ${unknown} unknown, ${written} written`);
    let total = 0;
    for (const at of accounts) {
      total += (await program(0).kv.of(here).get(`account/${at}`))?.value ?? 0;
      total += Number(place.values.get(`account/${at}`));
    }
    assert.equal(total, 800);
  });

  test("others finish what a program has left, and pessimistic work takes turns", async () => {
    const store = program(1).store;
    const gone = new Quorate(store, { sessionTtlMs: 60_000 });
    const ledger = new MemoryParticipant(place, store.clock);
    const silent = new MemoryParticipant(place, store.clock);
    silent.commit = () => Promise.reject(new Error("away"));
    await gone.transaction(
      async (tx) => {
        await tx.on(silent).set("left", "behind");
        await tx.on(gone.kv).put("left", "behind");
      },
      { timeoutMs: 3_000 },
    );
    assert.equal(place.inDoubt.length, 1);
    const [view] = await program(2).transactions.list();
    assert.equal(view?.name, place.inDoubt[0]);
    await gone.transactions.close({ timeoutMs: 100 });
    // As when its process dies: nobody renews its lease.
    await store.revokeLease(BigInt(`0x${view?.owner ?? ""}`));
    program(2).transactions.use(ledger);
    await settled();
    assert.equal(place.values.get("left"), "behind");
    const add = (q: Quorate): Promise<void> =>
      q.transaction(async (tx) => {
        const kv = tx.on(q.kv.of(json<number>()), { locking: "pessimistic", lockTimeoutMs: 20_000 });
        await kv.put("sum", ((await kv.get("sum"))?.value ?? 0) + 1);
      });
    // One after the other: two that have both read would wait for each other.
    for (const q of programs) await add(q);
    assert.equal((await program(3).kv.of(json<number>()).get("sum"))?.value, programs.length);
  });

  test("more than the store takes at once is refused, and says how much it was", async () => {
    const q = program(0);
    const ledger = new MemoryParticipant(place, q.store.clock);
    const run = q.transaction(async (tx) => {
      for (let i = 0; i < 70; i++) await tx.on(q.kv).put(`many/${i}`, "x");
      await tx.on(ledger).set("many", "x");
    });
    await assert.rejects(run, (error: QuorateError) => {
      const { code, message } = error.cause as QuorateError;
      return code === "TOO_MANY_OPS" && /writes 70 keys of kv/.test(message);
    });
    assert.equal(place.values.has("many"), false);
  });
});
