/** Tests holders that crash, pause or lose their connection. These scenarios mostly wait for a TTL to elapse. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import type { HeldLock } from "../../../src/client/coordination/interfaces.ts";
import { ChildClient } from "./child-client.ts";
import type { SuiteContext } from "./context.ts";
import type { HolderReport } from "./programs/holder.ts";
import { acquire, assertIncreasing, assertTaken, EXCLUSIVE, LIMIT, observed, roundTrips } from "./steps.ts";

/** Added to `takeoverMs`, because any process can stall on a loaded machine. */
const STALL_ALLOWANCE_MS = 10_000;
/** A session TTL that is long enough to survive a process stall, and short enough for a test to wait for. */
const RENEWED_TTL_MS = 12_000;

export function failures(suite: SuiteContext): void {
  processFailures(suite);
  networkFailures(suite);
  for (const kind of EXCLUSIVE) {
    suite.test(
      kind,
      "a connected holder keeps its hold, and a waiter keeps waiting, for longer than the session TTL",
      async (name) => {
        await using q = await suite.connect({ sessionTtlMs: RENEWED_TTL_MS });
        await using waiter = await suite.connect({ sessionTtlMs: RENEWED_TTL_MS });
        const hold = await acquire(q, kind, name);
        const waiting = acquire(waiter, kind, name);
        assert.equal(await Promise.race([waiting, delay(q.capabilities.takeoverMs, "waiting")]), "waiting");
        hold.assertHeld();
        await hold.release(LIMIT);
        assert.equal((await waiting).held, true);
      },
    );
  }
}

function processFailures(suite: SuiteContext): void {
  const startHolder = (name: string, action: "stay" | "pause"): ChildClient<HolderReport> => {
    const address = suite.address({ sessionTtlMs: suite.fixture.shortTtlMs });
    return new ChildClient("holder", suite.fixture.module, address, [name, action]);
  };

  /** Acquires everything that the child holds, within the child's reported `takeoverMs` plus `STALL_ALLOWANCE_MS`. */
  const takeOver = (name: string, report: HolderReport): Promise<HeldLock[]> => {
    assert.ok(report.state === "holding", JSON.stringify(report));
    const successors = report.holds.map(async ({ kind, fence }) => {
      const hold = await acquire(suite.a, kind, `${name}-${kind}`, {
        timeoutMs: report.takeoverMs + STALL_ALLOWANCE_MS,
      });
      assertIncreasing(BigInt(fence), hold.fence);
      return hold;
    });
    return Promise.all(successors);
  };

  suite.test(
    "lock",
    "a killed holder is replaced within takeoverMs plus an allowance for process stalls",
    async (name, t) => {
      await using child = startHolder(name, "stay");
      assert.equal((await child.next()).state, "waiting");
      const report = await child.next();
      child.signal("SIGKILL");
      const killedAt = performance.now();
      const holds = await takeOver(name, report);
      t.diagnostic(
        `take-over after ${Math.round(performance.now() - killedAt)} ms, TTL ${suite.fixture.shortTtlMs} ms`,
      );
      for (const hold of holds) await hold.release(LIMIT);
    },
  );

  suite.test(
    "lock",
    "a paused holder detects the lost lock when it resumes, and cannot release its successor's lock",
    async (name) => {
      await using child = startHolder(name, "pause");
      assert.equal((await child.next()).state, "waiting");
      const holds = await takeOver(name, await child.next());
      // Send SIGCONT repeatedly, in case the child is so slow that it has not stopped itself yet.
      using _resuming = setInterval(() => child.signal("SIGCONT"), 50);
      const lost = holds.map(() => ({ held: false, reason: "SESSION_LOST" }));
      assert.deepEqual(await child.next(), { state: "resumed", holds: lost });
      await child.succeeded();
      for (const kind of EXCLUSIVE) if (suite.has(kind)) await assertTaken(suite.b, kind, `${name}-${kind}`);
      for (const hold of holds) await hold.release(LIMIT);
    },
  );
}

function networkFailures(suite: SuiteContext): void {
  const short = { sessionTtlMs: suite.fixture.shortTtlMs };

  for (const kind of EXCLUSIVE) {
    suite.test(
      kind,
      "a partitioned holder's signal aborts before another client takes over, and its client can acquire again after the partition heals",
      async (name) => {
        using proxy = await suite.proxy();
        await using q = await suite.connect(short, proxy.port);
        const { signal, fence } = await acquire(q, kind, name);
        proxy.freeze();
        const next = await acquire(suite.b, kind, name);
        // After a stall, the event loop can deliver the response before a timer that was due earlier.
        await delay(1);
        assert.throws(() => signal.throwIfAborted(), { code: "SESSION_LOST" });
        assertIncreasing(fence, next.fence);

        proxy.heal();
        await acquire(q, kind, `${name}-2`);
        await assertTaken(suite.a, kind, name);
        await next.release(LIMIT);
        assertIncreasing(next.fence, (await acquire(q, kind, name)).fence);
      },
    );

    suite.test(kind, "a holder and a waiter survive a cut connection", async (name) => {
      using proxy = await suite.proxy();
      await using holder = await suite.connect({}, proxy.port);
      await using waiter = await suite.connect({}, proxy.port);
      const hold = await acquire(holder, kind, name);
      const waiting = acquire(waiter, kind, name);
      await roundTrips(waiter);
      proxy.disconnect();
      await roundTrips(holder);
      await assertTaken(suite.b, kind, name);
      assert.equal(await Promise.race([waiting, Promise.resolve("waiting")]), "waiting");
      hold.assertHeld();
      await hold.release(LIMIT);
      assertIncreasing(hold.fence, (await waiting).fence);
    });

    suite.test(
      kind,
      "a partitioned waiter does not block another client indefinitely, and acquires after the partition heals",
      async (name) => {
        using proxy = await suite.proxy();
        await using q = await suite.connect(short, proxy.port);
        const first = await acquire(suite.a, kind, name);
        const waiting = acquire(q, kind, name);
        await roundTrips(q);
        proxy.freeze();
        await first.release(LIMIT);
        const second = await acquire(suite.b, kind, name);
        proxy.heal();
        await second.release(LIMIT);
        assertIncreasing(second.fence, (await waiting).fence);
      },
    );
  }

  suite.test("election", "a waiter and an observer recover from a missed notification", async (name) => {
    using proxy = await suite.proxy();
    await using q = await suite.connect({}, proxy.port);
    const first = await suite.a.election(name).campaign("first", LIMIT);
    await using leaders = q.election(name).observe();
    await observed(leaders, "first");
    const succession = Promise.all([q.election(name).campaign("second", LIMIT), observed(leaders, "second")]);
    await roundTrips(q);
    proxy.freeze();
    await first.resign(LIMIT);
    proxy.disconnect();
    proxy.heal();
    assertIncreasing(first.fence, (await succession)[0].fence);
  });
}
