/** Tests calls whose request the server applies, but whose connection breaks before the response arrives. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import type { QuorateError } from "../../../src/errors.ts";
import type { SuiteContext } from "./context.ts";
import type { Client } from "./fixture.ts";
import { acquire, assertIncreasing, assertTaken, EXCLUSIVE, LIMIT } from "./steps.ts";

/** Runs a call while the proxy is set to lose a response. */
type WithLoss = <T>(call: () => Promise<T>) => Promise<T>;

/**
 * Repeats a scenario with a new client and name. The first round loses the call's first response, the second round its
 * second, and so on until the call completes without a loss. This needs no knowledge of the backend's protocol.
 */
async function forEachResponse(
  suite: SuiteContext,
  scenario: (q: Client, name: string, withLoss: WithLoss) => Promise<void>,
): Promise<void> {
  using proxy = await suite.proxy();
  for (let nth = 1; proxy.lostResponses === nth - 1; nth++) {
    await using q = await suite.connect({}, proxy.port);
    const withLoss: WithLoss = (call) => {
      proxy.loseResponse(nth);
      return call().finally(() => proxy.heal());
    };
    await scenario(q, randomUUID(), withLoss).catch((cause: unknown) => {
      throw new Error(`failed when response ${nth} was lost`, { cause });
    });
  }
  assert.ok(proxy.lostResponses > 0, "the call bypassed the proxy");
}

export function lostResponses(suite: SuiteContext): void {
  for (const kind of EXCLUSIVE) {
    suite.test(kind, "acquire succeeds despite a lost response, and leaves nothing that blocks the next holder", () =>
      forEachResponse(suite, async (q, name, withLoss) => {
        const hold = await withLoss(() => acquire(q, kind, name));
        await assertTaken(suite.b, kind, name);
        await hold.release(LIMIT);
        await using next = await acquire(suite.b, kind, name);
        assertIncreasing(hold.fence, next.fence);
      }),
    );

    suite.test(kind, "a release whose response is lost does not affect the next holder", () =>
      forEachResponse(suite, async (q, name, withLoss) => {
        const hold = await acquire(q, kind, name);
        const [next] = await Promise.all([acquire(suite.b, kind, name), withLoss(() => hold.release(LIMIT))]);
        await assertTaken(suite.a, kind, name);
        assert.equal(next.held, true);
        await next.release(LIMIT);
      }),
    );
  }

  suite.test(
    "election",
    "proclaim() updates the value and keeps the leadership and fencing token despite a lost response",
    () =>
      forEachResponse(suite, async (q, name, withLoss) => {
        await using leadership = await q.election(name).campaign("old", LIMIT);
        await withLoss(() => leadership.proclaim("new", LIMIT));
        const leader = await suite.b.election(name).leader(LIMIT);
        assert.deepEqual([leader?.value, leader?.fence, leadership.held], ["new", leadership.fence, true]);
      }),
  );

  suite.test(
    "counter",
    "add never applies twice, and applies exactly once if the backend declares that guarantee",
    () =>
      forEachResponse(suite, async (q, name, withLoss) => {
        const other = suite.b.counter(name);
        const adding = withLoss(() => q.counter(name).add(1, LIMIT)).catch((error: QuorateError) => {
          if (q.capabilities.exactlyOnceAdds || error.code !== "OUTCOME_UNKNOWN") throw error;
          return null;
        });
        // Another client also increments the counter, so that the driver cannot infer the outcome from the counter's
        // value.
        const theirs = [await other.add(1, LIMIT), await other.add(1, LIMIT), await other.add(1, LIMIT)];
        const ours = await adding;
        const total = await other.get(LIMIT);
        if (ours === null)
          assert.ok(
            total === 3n || total === 4n,
            `the counter is ${total} after four increments, one of which has an unknown outcome; expected 3 or 4`,
          );
        else assert.deepEqual([total, new Set([ours, ...theirs])], [4n, new Set([1n, 2n, 3n, 4n])]);
      }),
  );
}
