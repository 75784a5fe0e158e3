/**
 * Sagas while the leader is killed. The same suite runs on clusters of each engine, on a real etcd
 * (`QUORATE_TEST_TARGET=etcd`), and on a member in a thread of this process (`embedded`): see `fixture.ts`.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Quorate } from "../../src/client/api/quorate.ts";
import { refused } from "../../src/client/transactions/saga/errors.ts";
import { type SagaPlan, saga } from "../../src/client/transactions/saga/plan.ts";
import { storeBarrier } from "../../src/client/transactions/tcc/store-barrier.ts";
import { missingTarget } from "../support/target.ts";
import { type Surroundings, surroundingsFromEnvironment } from "./fixture.ts";

const skip = missingTarget();
const SUITE_MS = 600_000;
/** A leader is away for a while. */
const PATIENT = { timeoutMs: 120_000 };
const RETRY = { baseMs: 50, mostMs: 1_000, attempts: 100 };

describe("sagas on a cluster", { skip, timeout: SUITE_MS }, () => {
  let surroundings: Surroundings;

  before(async () => {
    surroundings = await surroundingsFromEnvironment();
  });
  after(() => surroundings?.stop());

  const program = (at: number): Quorate => surroundings.programs[at] as Quorate;

  /** Adds to an account, once for each key. */
  const add = async (barrier: Barrier, key: string, account: string, by: number): Promise<number> => {
    const passed = await barrier.once(key, async (tx) => {
      const balance = Number((await tx.get(`account/${account}`))?.value ?? 0) + by;
      if (balance < 0) throw refused(`${account} has too little`);
      tx.put(`account/${account}`, String(balance));
      return balance;
    });
    return passed.did === "empty" ? Number.NaN : passed.result;
  };

  test("money that is moved by sagas is neither lost nor made, while the leader dies", async () => {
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
    await program(0).kv.put("account/from", "1000", PATIENT);
    const definitions = surroundings.programs.map((q) => q.sagas.define("move", plan(q), { capacity: 20 }));
    // `closed` has nothing to give: these are undone.
    const moves = Array.from({ length: 60 }, (_, n) => ({
      to: n % 5 === 4 ? "closed" : `to${n % 3}`,
      by: n % 5 === 4 ? -1 : 2,
    }));
    const moving = Promise.all(
      moves.map(async (move, n) => {
        const definition = definitions[n % definitions.length];
        assert.ok(definition !== undefined);
        const handle = await started(() => definition.start(move, { id: `m${n}`, ...PATIENT }));
        return await handle.result(PATIENT).then(
          () => "done",
          (error: { code: string }) => error.code,
        );
      }),
    );
    const ends = await surroundings.disturb(moving);
    ends.forEach((end, n) => {
      assert.equal(end, n % 5 === 4 ? "SAGA_COMPENSATED" : "done", `m${n}`);
    });
    const sum = async (): Promise<number> => {
      let all = 0;
      for await (const entry of program(0).kv.range({ prefix: "account/" }, PATIENT)) all += Number(entry.value);
      return all;
    };
    assert.equal(await sum(), 1_000);
    assert.equal((await program(1).kv.get("account/from", PATIENT))?.value, String(1_000 - 48 * 2));
    assert.equal(await program(0).kv.count({ prefix: "saga/move//l/" }, PATIENT), 0);
    for (const definition of definitions) await definition.close(PATIENT);
  });

  test("another process goes on when one is closed, and a cancelled saga is undone", async () => {
    const seen: string[] = [];
    let stepStarted = Promise.withResolvers<void>();
    const plan = (who: string): SagaPlan<number, unknown> =>
      saga<number>()
        .step("a", { run: () => who, compensate: (_, { output }) => seen.push(`undo ${String(output)}`) })
        .step("b", {
          run: async (n, { signal }) => {
            if (n === 0 || who === "first") {
              stepStarted.resolve();
              await new Promise((_done, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
            }
            return who;
          },
          retry: { ...RETRY, baseMs: 10 },
        });
    const first = program(0).sagas.define("relay", plan("first"));
    const handle = await first.start(1, { id: "r", ...PATIENT });
    const second = program(1).sagas.define("relay", plan("second"));
    await stepStarted.promise;
    await assert.rejects(first.close({ timeoutMs: 200 }), { code: "TIMEOUT" });
    assert.deepEqual(await handle.result(PATIENT), { a: "first", b: "second" });
    stepStarted = Promise.withResolvers();
    const cancelled = await second.start(0, { id: "c", ...PATIENT });
    await stepStarted.promise;
    assert.equal(
      await program(2)
        .sagas.type("relay")
        .handle("c")
        .cancel({ reason: "no more", ...PATIENT }),
      true,
    );
    await assert.rejects(cancelled.result(PATIENT), { code: "SAGA_COMPENSATED", message: /no more/ });
    assert.deepEqual(seen, ["undo second"]);
    await second.close(PATIENT);
  });
});

type Barrier = ReturnType<typeof storeBarrier>;

/** A start whose answer was lost with its session is made again: there is one saga of an id. */
async function started<T>(start: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await start();
    } catch (error) {
      const { code, retryable } = error as { readonly code?: string; readonly retryable?: boolean };
      if (code !== "OUTCOME_UNKNOWN" && retryable !== true) throw error;
    }
  }
}
