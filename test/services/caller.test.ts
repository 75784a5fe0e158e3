import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { wasNotDelivered } from "../../src/client/connection/not-delivered.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import type { CallerOptions } from "../../src/client/discovery/registry/caller.ts";
import { Services } from "../../src/client/discovery/registry/services.ts";
import { SharedSession } from "../../src/client/session/shared-session.ts";

const refused = (): Error => Object.assign(new Error("connect"), { code: "ECONNREFUSED", syscall: "connect" });
const reset = (): Error => Object.assign(new Error("reset"), { code: "ECONNRESET", syscall: "read" });

/** Registers an instance of the service "shop" for each of `ids`, and creates a caller that has discovered them. */
async function setUpShop(ids: readonly string[], options: CallerOptions = {}) {
  const world = new MemoryWorld();
  const { store, process } = world.client();
  const services = new Services(new SharedSession(store));
  const open = (id: string) => services.register({ service: "shop", id, address: "h", port: 1 });
  const registered = new Map<string, Awaited<ReturnType<typeof open>>>();
  for (const id of ids) registered.set(id, await world.runUntil(open(id)));
  const caller = services.caller("shop", { policy: "roundRobin", ...options });
  await world.advance(50);
  return { world, store, process, services, registered, caller, open };
}

describe("service calls", () => {
  test("are distributed round-robin and skip draining instances", async () => {
    const { world, caller, registered } = await setUpShop(["a", "b", "c"]);
    const callOnce = () => world.runUntil(caller.call(async ({ id }) => id));
    assert.deepEqual([await callOnce(), await callOnce(), await callOnce(), await callOnce()], ["a", "b", "c", "a"]);
    await world.runUntil(registered.get("b")?.drain() ?? Promise.reject(new Error("b is not registered")));
    await world.advance(10);
    assert.deepEqual([await callOnce(), await callOnce()], ["c", "a"]);
  });

  test("are retried on another instance if they were never delivered or are idempotent", async () => {
    const { world, caller } = await setUpShop(["a", "b", "c"]);
    const run = async (error: () => Error, idempotent: boolean) => {
      const calledIds: string[] = [];
      const call = caller.call(
        async ({ id }, { number }) => {
          calledIds.push(id);
          if (number < 3) throw error();
          return number;
        },
        { idempotent },
      );
      const result = await world.runUntil(call).catch((failure: Error) => failure.message);
      return { result, instances: new Set(calledIds).size };
    };
    assert.deepEqual(await run(refused, false), { result: 3, instances: 3 });
    assert.deepEqual(await run(reset, false), { result: "reset", instances: 1 });
    assert.deepEqual(await run(reset, true), { result: 3, instances: 3 });
  });

  test("are tried `attempts` times if they are never delivered, even with a single instance", async () => {
    const { world, caller } = await setUpShop(["a"], { attempts: 4 });
    let attemptCount = 0;
    const call = caller.call(async () => {
      attemptCount++;
      throw refused();
    });
    await assert.rejects(world.runUntil(call), { code: "ECONNREFUSED" });
    assert.equal(attemptCount, 4);
    await assert.rejects(async () => (await setUpShop([], { attempts: 0 })).caller, /attempts is 0/);
  });

  test("skip an instance that fails repeatedly", async () => {
    const { world, caller } = await setUpShop(["a", "b"], { outliers: { failures: 2 } });
    const calledIds: string[] = [];
    for (let i = 0; i < 20; i++) {
      const call = caller.call(async ({ id }) => {
        calledIds.push(id);
        if (id === "b") throw reset();
      });
      await world.runUntil(call).catch(() => undefined);
    }
    assert.equal(calledIds.filter((id) => id === "b").length, 2);
  });

  test("leave a hanging instance after attemptTimeoutMs, if they are idempotent", async () => {
    const { world, caller } = await setUpShop(["a", "b"], { attemptTimeoutMs: 100 });
    const make = async ({ id }: { id: string }) => (id === "a" ? new Promise(() => undefined) : id);
    assert.equal(await world.runUntil(caller.call(make, { idempotent: true })), "b");
    await assert.rejects(world.runUntil(caller.call(make)), { code: "TIMEOUT" });
  });

  test("do not fail because they probe an ejected instance that still hangs", async () => {
    const { world, caller } = await setUpShop(["a", "b"], { outliers: { adaptive: true, failures: 1 } });
    const called: string[] = [];
    const make = async ({ id }: { id: string }) => (called.push(id), id === "a" ? new Promise(() => undefined) : id);
    const call = () => world.runUntil(caller.call(make, { idempotent: true }));
    await assert.rejects(call(), { code: "TIMEOUT" });
    await call();
    await world.advance(10_000);
    await call();
    assert.deepEqual(called, ["a", "b", "a", "b"]);
  });

  test("with ignoreCase, find a service that registers later, but prefer the exact name even if it is down", async () => {
    const { world, services, open } = await setUpShop([]);
    const call = (name: string) => services.caller(name, { ignoreCase: true }).call(async ({ id }) => id);
    const waiting = call("SHOP");
    await world.advance(100);
    const exact = await world.runUntil(open("a"));
    assert.equal(await world.runUntil(waiting), "a");
    await world.runUntil(services.register({ service: "Shop", address: "h", port: 1 }));
    await world.runUntil(exact.drain());
    await assert.rejects(world.runUntil(call("shop")), { code: "NO_INSTANCE" });
  });

  test("wait for an instance to register, and time out if none does", async () => {
    const { world, caller, open } = await setUpShop([]);
    const waiting = caller.call(async ({ id }) => id);
    await world.advance(1_000);
    await world.runUntil(open("late"));
    assert.equal(await world.runUntil(waiting), "late");
    const { world: empty, caller: alone } = await setUpShop([]);
    await assert.rejects(empty.runUntil(alone.call(async () => 1, { timeoutMs: 500 })), {
      code: "NO_INSTANCE",
      retryable: true,
    });
  });

  test("use the last known instances while the store is unreachable", async () => {
    const { world, caller, store } = await setUpShop(["a"]);
    store.faults.refuse(60_000);
    store.faults.cutWatches();
    await world.advance(5_000);
    assert.equal(await world.runUntil(caller.call(async ({ id }) => id)), "a");
  });

  test("reject when they are cancelled or time out", async () => {
    const { world, caller } = await setUpShop(["a"]);
    const { signal, abort } = ((it) => ({ signal: it.signal, abort: () => it.abort() }))(new AbortController());
    const call = caller.call(() => new Promise(() => undefined), { signal });
    call.catch(() => undefined);
    await world.advance(10);
    abort();
    await assert.rejects(world.runUntil(call), { code: "ABORTED" });
    await assert.rejects(world.runUntil(caller.call(() => new Promise(() => undefined), { timeoutMs: 50 })), {
      code: "TIMEOUT",
    });
  });

  test("the leastLoaded policy counts an instance from pick() as busy until its call ends, and pick() rejects after close()", async () => {
    const { world, caller } = await setUpShop(["a", "b"], { policy: "leastLoaded" });
    const first = await world.runUntil(caller.pick());
    const second = await world.runUntil(caller.pick());
    assert.notEqual(first.instance.id, second.instance.id);
    first.ended({ now: 1, ok: true });
    assert.equal((await world.runUntil(caller.pick())).instance.id, first.instance.id);
    await world.runUntil(caller.close());
    await assert.rejects(caller.pick(), { code: "CLOSED" });
  });
});

test("only errors from connecting count as definitely not delivered", () => {
  const cases: readonly (readonly [unknown, boolean])[] = [
    [refused(), true],
    [new TypeError("fetch failed", { cause: refused() }), true],
    [new AggregateError([refused(), refused()]), true],
    [new AggregateError([refused(), reset()]), false],
    [Object.assign(new Error("late"), { code: "ETIMEDOUT", syscall: "connect" }), true],
    [Object.assign(new Error("late"), { code: "ETIMEDOUT", syscall: "read" }), false],
    [Object.assign(new Error("late"), { code: "UND_ERR_CONNECT_TIMEOUT" }), true],
    [reset(), false],
    [Object.assign(new Error("lost"), { code: "EHOSTUNREACH", syscall: "read" }), false],
    ["text", false],
    [null, false],
  ];
  for (const [error, expected] of cases) assert.equal(wasNotDelivered(error), expected, String(error));
});
