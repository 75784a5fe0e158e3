import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { RangeRequest } from "../../../shared/wire/kv.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import type { RemoteStore } from "./remote-store.ts";
import { AddressedMember } from "./testing/addressed-member.ts";
import { putRequest, StoreFixture } from "./testing/store-fixture.ts";

const GET = rangeRequest("a");

class ThreeMemberWorld extends StoreFixture {
  readonly a = new AddressedMember(1, this.clock);
  readonly b = new AddressedMember(2, this.clock);
  readonly c = new AddressedMember(3, this.clock);
  readonly all = [this.a, this.b, this.c];

  /** Returns a store that has read from `a` while the other members were down. */
  async storeOnA(): Promise<RemoteStore> {
    stop(this.b, this.c);
    const store = this.store(this.all);
    await this.runUntil(store.range(GET));
    return store;
  }
}

function stop(...members: readonly AddressedMember[]): void {
  for (const member of members) {
    member.refusal = "down";
    member.breakAll();
  }
}

describe("endpoints that belong to two different clusters", () => {
  for (const [description, other] of [
    ["different IDs", { clusterId: 2n }],
    ["equal IDs and different revisions", { memberId: 1n, revision: 11 }],
  ] as const) {
    test(`with ${description} are refused, whichever is tried first`, async () => {
      for (let seed = 1; seed <= 6; seed++) {
        const world = new ThreeMemberWorld(seed);
        Object.assign(world.b, other);
        await assert.rejects(world.runUntil(world.store([world.a, world.b]).connected()), { code: "CLUSTER_MISMATCH" });
        assert.equal(world.a.connections + world.b.connections, 0);
      }
    });
  }

  test("are not falsely detected when two addresses lead to the same busy member, or when a member is frozen", async () => {
    const world = new ThreeMemberWorld();
    const { a, b, c } = world;
    for (const member of [a, b])
      member.on(methods.status, () => ({ header: { ...a.header(), revision: a.revision++ } }));
    c.frozen = true;
    const store = world.store(world.all);
    await world.runUntil(store.connected({ timeoutMs: 500 }));
    await world.advance(10_000);
    assert.equal(store.state.is, "connected");
  });

  for (const leader of [1n, 0n]) {
    test(`never cause a write to the other cluster while the store's own cluster ${leader === 0n ? "elects a leader" : "works"}`, async () => {
      const world = new ThreeMemberWorld();
      const store = await world.storeOnA();
      Object.assign(world.b, { clusterId: 2n, refusal: null });
      Object.assign(world.c, { leader, refusal: null });
      stop(world.a);
      await world.advance(5_000);
      await world.runUntil(store.put(putRequest("a", "v")));
      assert.ok(world.b.callsOf(methods.status).length > 0);
      assert.equal(world.b.callsOf(methods.put).length, 0);
      assert.equal(store.clusterGeneration, 0);
    });
  }
});

describe("a new cluster generation", () => {
  for (const [description, change, generation] of [
    ["another cluster ID", { clusterId: 2n, revision: 50 }, 1],
    ["a lower revision", { revision: 5 }, 1],
    ["a revision bump", { revision: 1e9 }, 1],
    ["a lagging member", { lag: 5 }, 0],
  ] as const) {
    const expectation = `${generation === 1 ? "starts" : "does not start"} with ${description}`;
    test(`${expectation}, when an idle store reconnects`, async () => {
      const world = new ThreeMemberWorld();
      const store = await world.storeOnA();
      Object.assign(world.a, change);
      world.a.breakAll();
      await world.advance(10_000);
      assert.equal(store.clusterGeneration, generation);
      const reads = world.a.callsOf(methods.range).length;
      await world.runUntil(store.range(GET, { consistency: "session" }));
      assert.equal(
        world.a.callsOf(methods.range).length,
        reads + 1,
        "the old cluster's revision must not force a second read",
      );
    });

    test(`${expectation}, by the time a lease renewal on the existing connection returns`, async () => {
      const world = new ThreeMemberWorld();
      const store = await world.storeOnA();
      Object.assign(world.a, change);
      await world.runUntil(store.keepLeaseAlive(7n));
      assert.equal(store.clusterGeneration, generation);
    });

    test(`${expectation}, and concurrent writes during the change succeed`, async () => {
      const world = new ThreeMemberWorld();
      const store = world.store([world.a]);
      await world.runUntil(store.range(GET));
      Object.assign(world.a, change);
      await world.runUntil(Promise.all(["a", "b", "c"].map((key) => store.put(putRequest(key, "v")))));
      assert.equal(store.clusterGeneration, generation);
    });
  }

  test("discards a late response from the old cluster", async () => {
    const world = new ThreeMemberWorld();
    const store = await world.storeOnA();
    const old = { header: world.a.header(), result: { prevKv: null } };
    world.a.on(methods.put, () => new Promise((resolve) => void world.clock.after(100, () => resolve(old))));
    const put = store.put(putRequest("a", "v"));
    world.a.revision = 5;
    await world.runUntil(store.range(GET));
    await assert.rejects(world.runUntil(put), { code: "OUTCOME_UNKNOWN" });
  });

  test("does not start when a proxy returns a cached response from the old cluster", async () => {
    const world = new ThreeMemberWorld();
    const store = await world.storeOnA();
    world.a.on(methods.range, ({ serializable }: RangeRequest) => ({
      header: { ...world.a.header(), clusterId: serializable ? 9n : 1n },
    }));
    assert.equal((await world.runUntil(store.range(GET, { consistency: "serializable" }))).header.clusterId, 1n);
    assert.equal(store.clusterGeneration, 0);
  });
});
