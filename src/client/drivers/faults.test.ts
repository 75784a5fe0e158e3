/**
 * Runs seeded lock simulations with lost and slow requests, pauses and timeouts. For more seeds, set
 * `QUORATE_SEEDS=start:count`.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hasCode } from "../context/operation-context.ts";
import type { HeldLock } from "../coordination/interfaces.ts";
import { type FakeClient, type FakeOptions, FakeWorld, sleep, TTL_MS } from "./testing/fake-backend.ts";

const [first = 1, count = 6] = (process.env.QUORATE_SEEDS ?? "1:6").split(":").map(Number);
const VARIANTS: readonly FakeOptions[] = [
  {},
  { sharedSession: true },
  { localQueue: "untilAcquired" },
  { localQueue: "untilReleased", marginMs: 1_000 },
];

for (let seed = first; seed < first + count; seed++) {
  test(`holders of a lock never overlap under faults, and the lock is free afterwards, seed ${seed}`, async () => {
    const world = new FakeWorld(seed);
    const { random } = world.client().store;
    const below = (limit: number): number => random.uint32() % limit;
    const clients = VARIANTS.map((options) => world.connect(options));
    const seen = { grants: 0, losses: 0, timeouts: 0 };
    const faulty = (): boolean => seen.grants < 60 || seen.losses < 3 || seen.timeouts < 3;
    let previous: HeldLock | undefined;

    async function use(lock: HeldLock, { backend, process }: FakeClient): Promise<void> {
      assert.notEqual(previous?.held, true);
      assert.equal(world.holder("a")?.fence, lock.fence);
      previous = lock;
      seen.grants++;
      if (below(8) === 0) {
        process.pause();
        world.clock.after(below(2 * TTL_MS), () => process.resume());
      }
      await sleep(backend.clock, below(below(5) === 0 ? 2 * TTL_MS : 50));
      if (lock.held) assert.equal(world.holder("a")?.fence, lock.fence);
    }

    async function contend(client: FakeClient): Promise<void> {
      while (faulty()) {
        try {
          await client.q.lock("a").run((lock) => use(lock, client), { timeoutMs: below(4) * below(TTL_MS) });
        } catch (error) {
          if (!hasCode(error, "SESSION_LOST", "TIMEOUT")) throw error;
          seen[hasCode(error, "TIMEOUT") ? "timeouts" : "losses"]++;
        }
        await sleep(client.backend.clock, below(500));
      }
    }

    for (const { backend } of clients) {
      backend.fault = () => (faulty() ? (["loseRequest", "loseResponse"] as const)[below(10)] : undefined);
      backend.delayMs = () => below(faulty() && below(30) === 0 ? 1.5 * TTL_MS : 40);
    }
    await world.runUntil(Promise.all([...clients, ...clients].map(contend)));
    await world.advance(5 * TTL_MS);
    for (const { q } of clients) await world.runUntil(q.lock("a").run(async () => undefined, { timeoutMs: 0 }));
  });
}
