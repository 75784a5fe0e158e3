/**
 * Tests service discovery while the leader is killed. Runs on clusters of each engine, on a real etcd
 * (`QUORATE_TEST_TARGET=etcd`), and on an embedded member (`QUORATE_TEST_TARGET=embedded`).
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Quorate } from "../../../src/api/quorate.ts";
import { eventually } from "../../support/eventually.ts";
import { type BehaviourFixture, fixtureFromEnvironment, skip } from "./fixture.ts";

describe("services on a cluster", { skip }, () => {
  let fixture: BehaviourFixture;

  before(async () => {
    fixture = await fixtureFromEnvironment();
  });
  after(() => fixture?.stop());

  const client = (index: number): Quorate => fixture.clients[index] as Quorate;

  test("register() waits for the instance of a crashed process, whose lease is not renewed", async () => {
    const [instance, call] = [{ service: "restart", id: "a", address: "127.0.0.1", port: 80 }, { timeoutMs: 60_000 }];
    const { store, services, kv } = client(0);
    const first = await services.register(instance, call);
    const [{ key, value }] = await Array.fromAsync(kv.range({ prefix: "service/restart/" }, call));
    await first.release(call);
    const { id: lease } = await store.grantLease(3, 0n, call);
    await kv.put(key, value, { lease, ...call });
    await using second = await client(1).services.register(instance, call);
    assert.deepEqual([second.registered, (await store.leaseState(lease, false, call)).ttlSeconds], [true, -1]);
  });

  test("watches and callers follow registration, draining, maintenance and release across a leader failure", async () => {
    const instanceWithId = (id: string) => ({ service: "shop", id, address: "127.0.0.1", port: 80 });
    const seen: string[] = [];
    const stopWatching = new AbortController();
    const watching = (async () => {
      for await (const { instances } of client(0).services.watch("shop", {}, { signal: stopWatching.signal })) {
        seen.push(instances.map(({ id }) => id).join(""));
      }
    })();
    await using caller = client(1).services.caller("shop", { policy: "roundRobin", timeoutMs: 60_000 });
    const a = await client(2).services.register(instanceWithId("a"));
    const calledId = await caller.call(async ({ id }) => id);
    assert.equal(calledId, "a");

    const b = await fixture.withFault(
      (async () => {
        const joined = await client(3).services.register(instanceWithId("b"), { timeoutMs: 60_000 });
        await a.drain("deploy", { timeoutMs: 60_000 });
        return joined;
      })(),
    );
    const untilWatchSees = (ids: string) =>
      eventually(`the watch sees "${ids}"`, () => assert.equal(seen.at(-1), ids), { withinMs: 60_000 });
    await untilWatchSees("b");
    await eventually(
      "the caller's instance list is updated",
      () =>
        assert.deepEqual(
          caller.instances.map(({ id }) => id),
          ["b"],
        ),
      {
        withinMs: 60_000,
      },
    );
    await assert.rejects(client(0).services.register(instanceWithId("b"), { timeoutMs: 60_000 }), { code: "TAKEN" });
    await client(0).services.maintenance("shop", "b", "disk", { timeoutMs: 60_000 });
    await untilWatchSees("");
    const all = await client(0).services.instances("shop", { states: "all" }, { timeoutMs: 60_000 });
    assert.deepEqual(
      all.map(({ id, state, reason }) => [id, state, reason]),
      [
        ["a", "draining", "deploy"],
        ["b", "maintenance", "disk"],
      ],
    );
    await client(0).services.resume("shop", "b", { timeoutMs: 60_000 });
    await untilWatchSees("b");
    await Promise.all([a.release({ timeoutMs: 60_000 }), b.release({ timeoutMs: 60_000 })]);
    await untilWatchSees("");
    assert.deepEqual([...(await client(1).services.list({ timeoutMs: 60_000 })).keys()], []);
    stopWatching.abort();
    await watching;
  });
});
