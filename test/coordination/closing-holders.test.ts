/** What `close()` and a lost leadership do to the callbacks of holders, on a store and on a driver, in virtual time. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import type { CoordinationClient } from "../../src/client/coordination/interfaces.ts";
import { Outcome } from "../../src/client/coordination/testing/participants.ts";
import { FakeWorld, sleep } from "../../src/client/drivers/testing/fake-backend.ts";
import type { Clock } from "../../src/environment.ts";
import { logOf } from "../../src/shared/arguments/warning.ts";

const forever = () => new Promise<never>(() => undefined);

class World extends FakeWorld {
  readonly warnings: string[] = [];

  store() {
    const { store } = this.client();
    const q = new Quorate(store, { sessionTtlMs: 3_000 });
    this.#listen(store.clock);
    return q;
  }

  driver(sharedSession = false) {
    const { q, backend } = this.connect({ sharedSession });
    this.#listen(backend.clock);
    return q;
  }

  sleep(ms: number) {
    return sleep(this.clock, ms);
  }

  /** Returns how long `work` takes, rounded down to 100 ms. */
  async time(work: Promise<unknown>) {
    const startedAt = this.clock.now();
    await this.runUntil(work);
    return 100 * Math.floor((this.clock.now() - startedAt + 1) / 100);
  }

  warned(code: string) {
    return this.warnings.filter((warning) => warning.includes(code));
  }

  /** Ends the lease of the leader of "a" on the server. */
  async depose() {
    const entry = this.holder("a") ?? [...this.entries.values()][0];
    if (entry !== undefined) entry.lease.expiresAt = 0;
    const q = this.store();
    for await (const { lease } of q.kv.range({ prefix: "election/" })) await q.store.revokeLease(lease ?? 0n);
  }

  #listen(clock: Clock) {
    const ignore = () => undefined;
    const warn = (...entry: unknown[]) => void this.warnings.push(JSON.stringify(entry));
    logOf(clock).attach({ debug: ignore, info: ignore, error: ignore, warn });
  }
}

type Use = (hold: { readonly signal: AbortSignal }) => Promise<unknown>;

function testForms<Q extends CoordinationClient>(
  backend: string,
  connect: (world: World) => Q,
  forms: Record<string, (q: Q, use: Use, isFirst: boolean) => Promise<unknown>>,
) {
  for (const [name, run] of Object.entries(forms)) {
    test(`${backend}: close() hands over only after the callback of ${name} has returned`, async () => {
      const world = new World();
      const [q, events] = [connect(world), [] as string[]];
      const cleanUp: Use = async ({ signal }) => {
        await once(signal, "abort");
        await world.sleep(1_900);
        events.push(signal.reason.code);
      };
      const first = new Outcome(run(q, cleanUp, true));
      await world.advance(100);
      const next = run(connect(world), async () => events.push("next"), false);
      await world.advance(500);
      assert.equal(await world.time(Promise.race([q.close(), q.close()])), 1_900);
      assert.equal(await world.time(Promise.all([next, first.settled])), 0);
      assert.deepEqual(events, ["SESSION_CLOSED", "next"]);
      assert.equal(first.code, name.includes("keepLeading") ? undefined : "SESSION_CLOSED");
      assert.deepEqual(world.warnings, []);
    });
  }
}

testForms("store", (world) => world.store(), {
  "a lock with a short TTL": (q, use) => q.lock("a", { ttlMs: 2_000 }).run(use),
  "a reader": (q, use, isFirst) => q.readWriteLock("a")[isFirst ? "read" : "write"].run(use),
  "a writer": (q, use) => q.readWriteLock("a").write.run(use),
  "a semaphore": (q, use) => q.semaphore("a", { permits: 1 }).run(use),
  "a multi-lock": (q, use) => q.multiLock(["a", "b"]).run(use),
  "a ranked keepLeading": (q, use) => q.rankedElection("a").keepLeading(use, { number: 1 }),
});

const BACKENDS: Record<string, (world: World) => CoordinationClient> = {
  store: (world) => world.store(),
  driver: (world) => world.driver(),
  "driver with one session": (world) => world.driver(true),
};

for (const [backend, connect] of Object.entries(BACKENDS)) {
  testForms(backend, connect, {
    "a lock": (q, use) => q.lock("a").run(use),
    "a reentrant lock": (q, use) => {
      const lock = q.lock("a", { reentrant: true });
      return lock.run(() => lock.run(use));
    },
    "an election": (q, use) => q.election("a").run(use),
    keepLeading: (q, use) => q.election("a").keepLeading((_, signal) => use({ signal })),
  });

  test(`${backend}: callbacks that do not return share one bound, and a warning names them`, async () => {
    for (const [options, expectedMs] of [
      [{}, 2_000],
      [{ timeoutMs: 600 }, 300],
    ] as const) {
      const world = new World();
      const q = connect(world);
      void q.lock("a").run(forever);
      void q.election("b").keepLeading(forever);
      await world.advance(100);
      assert.equal(await world.time(q.close(options)), expectedMs);
      assert.match(world.warned("QUORATE_HOLDER_STILL_RUNNING").join(), /^(?=.*lock \W+a)(?=.*election \W+b)/);
      assert.ok(await world.runUntil(connect(world).lock("a").tryAcquire()));
    }
  });

  test(`${backend}: a callback may await close()`, async () => {
    const world = new World();
    const [one, two] = [connect(world), connect(world)];
    assert.equal(await world.time(one.election("a").keepLeading(() => one.close())), 2_000);
    await assert.rejects(world.runUntil(two.lock("b").run(() => two.close())), { code: "SESSION_CLOSED" });
  });

  test(`${backend}: close() waits neither for acquire() nor for a callback that has released`, async () => {
    const world = new World();
    const q = connect(world);
    void q.lock("a").run((lock) => lock.release().then(forever));
    void q.lock("b").acquire();
    await world.advance(100);
    assert.equal(await world.time(q.close()), 0);
  });

  test(`${backend}: a waiter gets no lock while its client closes`, async () => {
    const world = new World();
    const q = connect(world);
    const other = await world.runUntil(connect(world).lock("a").acquire());
    void q.lock("b").run(forever);
    const waiter = new Outcome(q.lock("a").acquire());
    await world.advance(100);
    await world.runUntil(Promise.all([q.close(), other.release()]));
    assert.equal(waiter.code, backend === "store" ? "SESSION_CLOSED" : "CLOSED");
  });

  test(`${backend}: keepLeading outlasts any error after a loss, and reports all but known aborts`, async () => {
    const world = new World();
    const errors = [
      () => Object.assign(new Error("canceled"), { name: "CanceledError" }),
      (cause: unknown) => new Error("Command was canceled", { cause }),
      () => new TypeError("a bug"),
      () => undefined,
    ];
    const lead = async (_: unknown, signal: AbortSignal) => {
      const create = errors.shift();
      if (create === undefined) return;
      await Promise.all([once(signal, "abort"), world.depose()]);
      throw create(signal.reason);
    };
    await world.runUntil(connect(world).election("a").keepLeading(lead));
    assert.equal(errors.length, 0);
    assert.deepEqual(
      world.warned("QUORATE_LEADER_ERROR").map((text) => text.includes("a bug")),
      [true, false],
    );
  });

  for (const how of ["signal", "close", "resign"] as const) {
    test(`${backend}: keepLeading rejects if its callback fails after the application's ${how}`, async () => {
      const world = new World();
      const [q, stop] = [connect(world), new AbortController()];
      const lead = async (leadership: { resign(): Promise<void> }) => {
        void { signal: () => stop.abort(), close: () => q.close(), resign: () => leadership.resign() }[how]();
        await world.sleep(10);
        throw new Error("not saved");
      };
      await assert.rejects(world.runUntil(q.election("a").keepLeading(lead, "", { signal: stop.signal })), /not saved/);
    });
  }
}

test("a leader can make guarded writes while close() waits for it, until it resigns", async () => {
  const world = new World();
  const q = world.store();
  const leading = q.election("a").keepLeading(async (leadership) => {
    void q.close();
    await world.sleep(500);
    await q.guard(leadership).put("offset", "500");
    void leadership.resign();
    await assert.rejects(q.guard(leadership).put("offset", "late"), { code: "SESSION_CLOSED" });
  });
  await world.runUntil(leading);
  assert.equal((await world.runUntil(world.store().kv.get("offset")))?.value, "500");
});

test("a task handler keeps its lock and the leadership, and shares the bound with the callbacks", async () => {
  const world = new World();
  const [q, events] = [world.store(), [] as string[]];
  void q.lock("stuck").run(forever);
  const leading = q.election("a").keepLeading(async (leadership, signal) => {
    const type = q.tasks.type("t", { attempts: 1 });
    type.work(async () => {
      await q.lock("b").run(() => world.sleep(2_000));
      events.push(`handler, leading: ${leadership.held}`);
    });
    await type.submit("x");
    await once(signal, "abort");
    await world.sleep(800);
    events.push("leader");
  });
  await world.advance(500);
  assert.equal(await world.time(Promise.all([q.close(), leading])), 2_000);
  assert.deepEqual(events, ["leader", "handler, leading: true"]);
});

test("a task handler that awaits keepLeading finishes when its callback does", async () => {
  const world = new World();
  const q = world.store();
  const type = q.tasks.type("t", { attempts: 1 });
  type.work(() => q.election("a").keepLeading((_, signal) => once(signal, "abort").then(() => world.sleep(400))));
  const { id } = await world.runUntil(type.submit("x"));
  await world.advance(500);
  assert.equal(await world.time(q.close()), 400);
  assert.equal((await world.runUntil(world.store().tasks.type("t").handle(id).status()))?.state, "done");
  assert.deepEqual(world.warnings, []);
});

for (const [ending, expectedMs] of [
  ["returns", 800],
  ["throws", 800],
  ["is stopped by its signal", 0],
] as const) {
  test(`keepLeading settles ${expectedMs} ms into a close() with a running task if its callback ${ending}`, async () => {
    const world = new World();
    const [q, stop] = [world.store(), new AbortController()];
    const type = q.tasks.type<number>("t", { attempts: 1 });
    type.work((ms) => world.sleep(ms));
    // A task that was running at the call no longer matters once it has ended.
    await world.runUntil(type.submit(200));
    await world.advance(100);
    const lead = async (_: unknown, signal: AbortSignal) => {
      await once(signal, "abort");
      if (ending === "throws") throw new Error("not saved");
    };
    const leading = new Outcome(q.election("a").keepLeading(lead, "", { signal: stop.signal }));
    await world.runUntil(type.submit(1_250));
    await world.advance(500);
    const closing = q.close();
    if (expectedMs === 0) stop.abort();
    assert.equal(await world.time(leading.settled), expectedMs);
    await world.runUntil(closing);
  });
}

test("a task handler that awaits an earlier keepLeading still finishes within the bound", async () => {
  const world = new World();
  const q = world.store();
  const leading = q.election("a").keepLeading((_, signal) => once(signal, "abort"));
  const type = q.tasks.type("t", { attempts: 1 });
  type.work(() => leading);
  const { id } = await world.runUntil(type.submit("x"));
  await world.advance(500);
  assert.equal(await world.time(q.close()), 1_900);
  assert.equal((await world.runUntil(world.store().tasks.type("t").handle(id).status()))?.state, "done");
});

test("a candidate that is elected while its client closes resigns at once", async () => {
  const world = new World();
  const q = world.store();
  const leader = await world.runUntil(world.store().election("a").campaign());
  const type = q.tasks.type("t", { attempts: 1 });
  type.work(() => world.sleep(2_000));
  await world.runUntil(type.submit("x"));
  const standby = q.election("a").keepLeading(forever);
  await world.advance(200);
  const next = world.store().election("a").campaign();
  const closing = q.close();
  assert.equal(await world.time(Promise.all([leader.resign(), standby, next])), 0);
  await world.runUntil(closing);
});
