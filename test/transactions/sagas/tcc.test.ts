import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import type { Transaction } from "../../../src/client/kv/transaction.ts";
import { refused } from "../../../src/transactions/saga/errors.ts";
import { storeBarrier } from "../../../src/transactions/tcc/store-barrier.ts";
import { type TccService, tcc } from "../../../src/transactions/tcc/tcc.ts";

/** A TCC service that stores its counts of free, reserved and sold seats in the cluster, protected by a barrier. */
function seats(q: Quorate, name: string): TccService<number, string> {
  const barrier = storeBarrier(q.kv, name);
  const readCount = async (tx: Transaction<string | Uint8Array, string>, kind: string): Promise<number> =>
    Number((await tx.get(`${name}/${kind}`))?.value ?? 0);
  const move = async (tx: Transaction<string | Uint8Array, string>, from: string, to: string, n: number) => {
    const available = await readCount(tx, from);
    if (available < n) throw refused(`${name} has ${available} ${from}`);
    tx.put(`${name}/${from}`, String(available - n));
    tx.put(`${name}/${to}`, String((await readCount(tx, to)) + n));
  };
  return {
    try: async (n, { key }) => {
      await barrier.once(key, (tx) => move(tx, "free", "reserved", n));
      return key;
    },
    confirm: (n, { key }) => barrier.once(key, (tx) => move(tx, "reserved", "sold", n)),
    cancel: (n, { key }) => barrier.once(key, (tx) => move(tx, "reserved", "free", n)),
    retry: { baseMs: 5, attempts: 3 },
    endRetry: { baseMs: 5 },
  };
}

const seatCounts = async (q: Quorate, name: string): Promise<readonly (string | undefined)[]> =>
  await Promise.all(["free", "reserved", "sold"].map(async (kind) => (await q.kv.get(`${name}/${kind}`))?.value));

test("either all services confirm or all cancel", async () => {
  const world = new MemoryWorld();
  const q = new Quorate(world.client().store);
  await world.runUntil(Promise.all([q.kv.put("train/free", "10"), q.kv.put("hotel/free", "2")]));
  const trips = q.tcc.define(
    "trip",
    tcc<number>().service("train", seats(q, "train")).service("hotel", seats(q, "hotel")),
  );
  const good = await world.runUntil(trips.start(2, { id: "a b" }));
  assert.deepEqual(await world.runUntil(good.result()), {
    train: "tcc/trip/a%20b@1700000000001/train/try",
    hotel: "tcc/trip/a%20b@1700000000001/hotel/try",
  });
  assert.deepEqual(await world.runUntil(seatCounts(q, "train")), ["8", "0", "2"]);
  assert.deepEqual(await world.runUntil(seatCounts(q, "hotel")), ["0", "0", "2"]);
  const bad = await world.runUntil(trips.start(1));
  await assert.rejects(world.runUntil(bad.result()), { code: "SAGA_COMPENSATED", message: /hotel has 0 free/ });
  assert.deepEqual(await world.runUntil(seatCounts(q, "train")), ["8", "0", "2"]);
  assert.equal(await world.runUntil(bad.cancel()), false);
});

test("if a process dies mid-transaction (sampled at every third message), either all services sell exactly once or all seats are free again", async () => {
  let outcomes = new Set<string>();
  let maxPoints = 0;
  for (let at = 0; at <= maxPoints; at += at === 0 ? 1 : 3) {
    const world = new MemoryWorld(at + 1);
    const [one, two] = [world.client(), world.client()];
    const [first, second] = [one, two].map(({ store }) => new Quorate(store, { sessionTtlMs: 4_000 }));
    assert.ok(first !== undefined && second !== undefined);
    await world.runUntil(Promise.all([second.kv.put("train/free", "10"), second.kv.put("hotel/free", "2")]));
    const [trips] = [first, second].map((q) =>
      q.tcc.define("trip", tcc<number>().service("train", seats(q, "train")).service("hotel", seats(q, "hotel"))),
    );
    await world.advance(100);
    let points = 0;
    one.store.faults.latencyMs = () => {
      if (++points === at) one.process.kill();
      return 0.5;
    };
    trips?.start(2, { id: "x" }).catch(() => undefined);
    await world.advance(20_000);
    maxPoints = Math.max(maxPoints, points);
    const trip = second.tcc.type<number, unknown>("trip").handle("x");
    const outcome = await world.runUntil(
      trip.result().then(
        () => "done",
        (error: { code: string }) => error.code,
      ),
    );
    outcomes = outcomes.add(outcome);
    const [train, hotel] = await world.runUntil(
      Promise.all([seatCounts(second, "train"), seatCounts(second, "hotel")]),
    );
    if (outcome === "done")
      assert.deepEqual(
        [train, hotel],
        [
          ["8", "0", "2"],
          ["0", "0", "2"],
        ],
        `at ${at}`,
      );
    else assert.deepEqual([train?.[0], hotel?.[0]], ["10", "2"], `${outcome} at ${at}`);
  }
  assert.ok(outcomes.has("done") && maxPoints > 30, `${[...outcomes].join(", ")}, ${maxPoints} injection points`);
});

test("rejects invalid TCC plans", () => {
  const service = { try: () => 1, confirm: () => 1, cancel: () => 1 };
  const invalid = { code: "INVALID_ARGUMENT" };
  assert.throws(() => tcc<number>().service("a", service).service("a", service), invalid);
  assert.throws(() => tcc<number>().service("a.confirm", service), invalid);
  assert.throws(() => tcc<number>().service("a", { ...service, cancel: undefined as never }), invalid);
  const q = new Quorate(new MemoryWorld().client().store);
  assert.throws(() => q.tcc.define("trip", tcc<number>()), invalid);
});
