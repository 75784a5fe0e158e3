/**
 * Tests sagas, including while the leader is killed. The same suite runs on clusters of each engine, on a real etcd
 * (`QUORATE_TEST_TARGET=etcd`), and on an embedded member (`QUORATE_TEST_TARGET=embedded`). See `fixture.ts`.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Quorate } from "../../../src/api/quorate.ts";
import { refused } from "../../../src/transactions/saga/errors.ts";
import { type SagaPlan, saga } from "../../../src/transactions/saga/plan.ts";
import { storeBarrier } from "../../../src/transactions/tcc/store-barrier.ts";
import { type BehaviourFixture, fixtureFromEnvironment, skip } from "./fixture.ts";

const SUITE_MS = 600_000;
/** Long enough to outlast a leader outage. */
const LONG_TIMEOUT = { timeoutMs: 120_000 };
const RETRY = { baseMs: 50, maxMs: 1_000, attempts: 100 };

describe("sagas on a cluster", { skip, timeout: SUITE_MS }, () => {
  let fixture: BehaviourFixture;

  before(async () => {
    fixture = await fixtureFromEnvironment();
  });
  after(() => fixture?.stop());

  const client = (index: number): Quorate => fixture.clients[index] as Quorate;

  /** Adds `by` to an account, at most once for each idempotency key. */
  const add = async (barrier: Barrier, key: string, account: string, by: number): Promise<number> => {
    const outcome = await barrier.once(key, async (tx) => {
      const balance = Number((await tx.get(`account/${account}`))?.value ?? 0) + by;
      if (balance < 0) throw refused(`${account} has too little`);
      tx.put(`account/${account}`, String(balance));
      return balance;
    });
    return outcome.did === "empty" ? Number.NaN : outcome.result;
  };

  test("sagas that transfer money preserve the total while the leader is killed", async () => {
    const plan = (q: Quorate): SagaPlan<{ readonly to: string; readonly by: number }, unknown> => {
      const barrier = storeBarrier(q.kv, "bank");
      return saga<{ readonly to: string; readonly by: number }>()
        .step("take", {
          run: ({ by }, { key }) => add(barrier, key, "from", -by),
          compensate: ({ by }, { key }) => add(barrier, key, "from", by),
          retry: RETRY,
          compensateRetry: RETRY,
        })
        .step("give", { run: ({ to, by }, { key }) => add(barrier, key, to, by), retry: RETRY });
    };
    await client(0).kv.put("account/from", "1000", LONG_TIMEOUT);
    const definitions = fixture.clients.map((q) => q.sagas.define("move", plan(q), { concurrency: 20 }));
    // A transfer to `closed` would make its balance negative, so these sagas are compensated.
    const moves = Array.from({ length: 60 }, (_, n) => ({
      to: n % 5 === 4 ? "closed" : `to${n % 3}`,
      by: n % 5 === 4 ? -1 : 2,
    }));
    const moving = Promise.all(
      moves.map(async (move, n) => {
        const definition = definitions[n % definitions.length];
        assert.ok(definition !== undefined);
        const handle = await startWithRetry(() => definition.start(move, { id: `m${n}`, ...LONG_TIMEOUT }));
        return await handle.result(LONG_TIMEOUT).then(
          () => "done",
          (error: { code: string }) => error.code,
        );
      }),
    );
    const outcomes = await fixture.withFault(moving);
    outcomes.forEach((outcome, n) => {
      assert.equal(outcome, n % 5 === 4 ? "SAGA_COMPENSATED" : "done", `m${n}`);
    });
    const sum = async (): Promise<number> => {
      let total = 0;
      for await (const entry of client(0).kv.range({ prefix: "account/" }, LONG_TIMEOUT)) total += Number(entry.value);
      return total;
    };
    assert.equal(await sum(), 1_000);
    assert.equal((await client(1).kv.get("account/from", LONG_TIMEOUT))?.value, String(1_000 - 48 * 2));
    assert.equal(await client(0).kv.count({ prefix: "saga/move//l/" }, LONG_TIMEOUT), 0);
    for (const definition of definitions) await definition.close(LONG_TIMEOUT);
  });

  test("another client resumes a saga after its runner is closed, and a cancelled saga is compensated", async () => {
    const seen: string[] = [];
    let stepStarted = Promise.withResolvers<void>();
    const plan = (runner: string): SagaPlan<number, unknown> =>
      saga<number>()
        .step("a", { run: () => runner, compensate: (_, { output }) => seen.push(`undo ${String(output)}`) })
        .step("b", {
          run: async (n, { signal }) => {
            if (n === 0 || runner === "first") {
              stepStarted.resolve();
              await new Promise((_done, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
            }
            return runner;
          },
          retry: { ...RETRY, baseMs: 10 },
        });
    const first = client(0).sagas.define("relay", plan("first"));
    const handle = await first.start(1, { id: "r", ...LONG_TIMEOUT });
    const second = client(1).sagas.define("relay", plan("second"));
    await stepStarted.promise;
    await assert.rejects(first.close({ timeoutMs: 200 }), { code: "TIMEOUT" });
    assert.deepEqual(await handle.result(LONG_TIMEOUT), { a: "first", b: "second" });
    stepStarted = Promise.withResolvers();
    const cancelled = await second.start(0, { id: "c", ...LONG_TIMEOUT });
    await stepStarted.promise;
    assert.equal(
      await client(2)
        .sagas.type("relay")
        .handle("c")
        .cancel({ reason: "no more", ...LONG_TIMEOUT }),
      true,
    );
    await assert.rejects(cancelled.result(LONG_TIMEOUT), { code: "SAGA_COMPENSATED", message: /no more/ });
    assert.deepEqual(seen, ["undo second"]);
    await second.close(LONG_TIMEOUT);
  });

  test("an output above the request limit is read whole, and its chunks share the lease of the finished saga", async () => {
    const output = "é".repeat(1_500_000);
    const plan = saga().step("a", { run: () => output });
    const exports = client(0).sagas.define("export", plan);
    await startWithRetry(() => exports.start(null, { id: "1", ...LONG_TIMEOUT }));
    await exports.handle("1").result(LONG_TIMEOUT);
    await exports.close(LONG_TIMEOUT);
    assert.deepEqual(await client(1).sagas.type("export").handle("1").result(LONG_TIMEOUT), { a: output });
    const entries = await Array.fromAsync(
      client(1).kv.namespace("saga/export//").range({ from: "l/" }, { pageSize: 2 }),
    );
    assert.equal(entries.length, 7);
    assert.ok(entries.every(({ lease }) => lease && lease === entries[0].lease));
  });
});

type Barrier = ReturnType<typeof storeBarrier>;

/**
 * Retries `start` after a retryable error or an unknown outcome. This is safe because there is at most one saga per ID.
 */
async function startWithRetry<T>(start: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await start();
    } catch (error) {
      const { code, retryable } = error as { readonly code?: string; readonly retryable?: boolean };
      if (code !== "OUTCOME_UNKNOWN" && retryable !== true) throw error;
    }
  }
}
