/** Clients of the latest release run beside current ones, as they do during a deploy. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { before, describe } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { checkOut, entryPoints, LATEST, missingHistory } from "../../upgrades/releases.ts";
import type { SuiteContext } from "./context.ts";
import { type Client, connectTo } from "./fixture.ts";
import { acquire, assertIncreasing, assertTaken, EXCLUSIVE, LIMIT, roundTrips } from "./steps.ts";

const ROUNDS = 4;

export function releasedClients(suite: SuiteContext): void {
  // `test/upgrades` covers the built-in client.
  const backend = /\/backends\/(\w+)\/index\.ts$/.exec(suite.fixture.module.pathname)?.[1];
  if (backend === undefined) return;
  describe(LATEST, { skip: missingHistory(LATEST), concurrency: true }, () => {
    let module: URL;
    before(() => {
      const checkout = checkOut(LATEST, ["src", "package.json"]);
      module = pathToFileURL(join(checkout, entryPoints(checkout)[`./${backend}`]));
    });
    exclusion(suite, () => connectTo(module, suite.address()));
  });
}

function exclusion(suite: SuiteContext, connectOld: () => Promise<Client>): void {
  for (const kind of EXCLUSIVE) {
    suite.test(kind, "each version waits for a holder of the other, and gets a greater token", async (name) => {
      await using old = await connectOld();
      let hold = await acquire(suite.a, kind, name);
      for (const next of [old, suite.a]) {
        await assertTaken(next, kind, name);
        let isGranted = false;
        const waiting = acquire(next, kind, name).finally(() => (isGranted = true));
        await roundTrips(next);
        assert.equal(isGranted, false);
        const { fence } = hold;
        await hold.release(LIMIT);
        hold = await waiting;
        assertIncreasing(fence, hold.fence);
      }
      await hold.release(LIMIT);
    });
  }

  for (const [kind, permits] of [
    ["lock", 1],
    ["semaphore", 2],
  ] as const) {
    suite.test(kind, "contenders of both versions never exceed the limit", async (name) => {
      await using old = await connectOld();
      let holders = 0;
      const contend = async (q: Client): Promise<void> => {
        const resource = kind === "lock" ? q.lock(name) : q.semaphore(name, { permits });
        for (let round = 0; round < ROUNDS; round++) {
          await using _hold = await resource.acquire(LIMIT);
          assert.ok(++holders <= permits, `${holders} holders`);
          await sleep(5);
          holders--;
        }
      };
      await Promise.all([old, suite.a, old, suite.a, old, suite.a].map(contend));
    });
  }

  suite.test("rateLimiter", "the released version counts costs and obeys a pause", async (name) => {
    await using old = await connectOld();
    const options = { limit: 10, windowMs: 600_000 };
    const [released, current] = [old.rateLimiter(name, options), suite.a.rateLimiter(name, options)];
    for (let round = 0; round < 2; round++) {
      await current.pause(3_600_000, LIMIT);
      assert.equal(await released.tryAcquire(LIMIT), false);
      await current.resume(LIMIT);
      assert.deepEqual(
        [await released.tryAcquire(LIMIT), await current.tryAcquire({ ...LIMIT, cost: 4 })],
        [true, true],
      );
    }
    assert.equal(await released.tryAcquire(LIMIT), false);
  });

  suite.test("rateLimiter", "both versions count in a window that either has opened", async (name) => {
    await using old = await connectOld();
    for (const [index, [first, second]] of [
      [old, suite.a],
      [suite.a, old],
    ].entries()) {
      const take = (q: Client) => q.rateLimiter(`${name}-${index}`, { limit: 2, windowMs: 600_000 }).tryAcquire(LIMIT);
      const results = [await take(first), await take(second), await take(first), await take(second)];
      assert.deepEqual(results, [true, true, false, false]);
    }
  });
}
