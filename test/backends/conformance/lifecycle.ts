/** Tests timeouts, cancellation, closing and rejected options. */
import assert from "node:assert/strict";
import { ChildClient } from "./child-client.ts";
import type { SuiteContext } from "./context.ts";
import type { HolderReport } from "./programs/holder.ts";
import { acquire, assertIncreasing, assertTaken, EXCLUSIVE, LIMIT, roundTrips } from "./steps.ts";

const CLOSED = { code: /^(SESSION_)?CLOSED$/ };

export function lifecycle(suite: SuiteContext): void {
  for (const kind of EXCLUSIVE) {
    suite.test(kind, "a waiter that times out or is aborted does not block later waiters", async (name) => {
      const holder = await acquire(suite.a, kind, name);
      await assert.rejects(acquire(suite.b, kind, name, { timeoutMs: 100 }), { code: "TIMEOUT" });
      await assert.rejects(acquire(suite.b, kind, name, { signal: AbortSignal.abort() }), { code: "ABORTED" });
      const controller = new AbortController();
      const aborted = assert.rejects(acquire(suite.b, kind, name, { signal: controller.signal }), { code: "ABORTED" });
      await roundTrips(suite.b);
      const waiting = acquire(suite.a, kind, name).then((hold) => ({ hold, overlapped: holder.held }));
      controller.abort();
      await aborted;
      await roundTrips(suite.a);
      await holder.release(LIMIT);
      const { hold, overlapped } = await waiting;
      assert.equal(overlapped, false);
      await hold.release(LIMIT);
    });

    suite.test(
      kind,
      "an acquire request that reaches the server after its timeout does not block the next client",
      async (name) => {
        using proxy = await suite.proxy();
        await using q = await suite.connect({}, proxy.port);
        await (await acquire(q, kind, name)).release(LIMIT);
        proxy.freeze();
        await assert.rejects(acquire(q, kind, name, { timeoutMs: 100 }), { code: "TIMEOUT" });
        proxy.heal();
        await roundTrips(q);
        await using next = await acquire(suite.b, kind, name);
        assert.equal(next.held, true);
      },
    );

    suite.test(
      kind,
      "close() releases everything that the client holds and rejects its pending acquire calls",
      async (name) => {
        await using q = await suite.connect();
        const ours = await acquire(q, kind, name);
        const { signal } = ours;
        const theirs = await acquire(suite.a, kind, `${name}-2`);
        const canceled = assert.rejects(acquire(q, kind, `${name}-2`), CLOSED);
        await roundTrips(q);
        await q.close(LIMIT);
        await canceled;
        assert.throws(() => signal.throwIfAborted(), CLOSED);
        await assert.rejects(async () => acquire(q, kind, name), CLOSED);
        await assertTaken(suite.b, kind, `${name}-2`);
        await theirs.release(LIMIT);
        await using next = await acquire(suite.b, kind, name);
        await using _other = await acquire(suite.b, kind, `${name}-2`);
        assertIncreasing(ours.fence, next.fence);
      },
    );
  }

  suite.test("lock", "close returns even if the server does not respond", async (name) => {
    using proxy = await suite.proxy();
    await using q = await suite.connect({}, proxy.port);
    const hold = await acquire(q, "lock", name);
    proxy.freeze();
    await q.close();
    assert.equal(hold.held, false);
  });

  suite.test(
    "lock",
    "a process stays alive while it waits for a lock, and exits by itself after close",
    async (name) => {
      const holder = await acquire(suite.a, "lock", `${name}-lock`);
      await using child = new ChildClient<HolderReport>("holder", suite.fixture.module, suite.address(), [
        name,
        "close",
      ]);
      assert.equal((await child.next()).state, "waiting");
      await assert.rejects(acquire(suite.b, "lock", `${name}-lock`, { timeoutMs: 500 }), { code: "TIMEOUT" });
      await holder.release(LIMIT);
      assert.equal((await child.next()).state, "holding");
      await child.succeeded();
    },
  );

  suite.test("lock", "invalid and unsupported options are rejected with an error that names them", async (name) => {
    const rejected = (option: string): object => ({ code: "INVALID_ARGUMENT", message: new RegExp(option) });
    const unsupported = suite.a.capabilities.backend === "quorate" ? {} : { prefix: "jobs/" };
    for (const [option, value] of Object.entries({ ttl: 5_000, reentrant: "yes", session: {}, ...unsupported })) {
      assert.throws(() => suite.a.lock(name, { [option]: value }), rejected(option));
    }
    await assert.rejects(async () => acquire(suite.a, "lock", name, { timeoutMs: -1 }), rejected("timeoutMs"));
    await assert.rejects(suite.connect({ sessionTtlMs: "10s" }), rejected("sessionTtlMs"));
    if (suite.has("semaphore")) assert.throws(() => suite.a.semaphore(name, { permits: 0 }), rejected("permits"));
    if (suite.has("counter")) await assert.rejects(async () => suite.a.counter(name).add(0.5), rejected("0.5"));
  });
}
