import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { GrpcStatus } from "../../../errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { failure, type ScriptedMember, type ScriptedStream } from "./testing/scripted-member.ts";
import { StoreFixture } from "./testing/store-fixture.ts";

/** Makes the member respond to each renewal after `afterMs` with a TTL of 9 s, or of 0 for lease 404. */
function serveRenewals(member: ScriptedMember, world: StoreFixture, afterMs = 0): void {
  member.onStream = (stream: ScriptedStream) => {
    stream.onRequest = ({ ID }: { ID: bigint }) => {
      world.clock.after(afterMs, () => stream.send({ ID, TTL: ID === 404n ? 0n : 9n }));
    };
  };
}

function twoMembers(world: StoreFixture): ScriptedMember[] {
  const members = world.members("a:1", "b:1");
  for (const member of members) serveRenewals(member, world);
  return members;
}

const countStreams = (members: readonly ScriptedMember[]): number =>
  members.reduce((sum, { streams }) => sum + streams.length, 0);

describe("a renewal", () => {
  test("returns the time at which its request was sent and the new TTL, which is 0 for a missing lease", async () => {
    const world = new StoreFixture();
    const members = twoMembers(world);
    for (const member of members) serveRenewals(member, world, 300);
    const store = world.store(members);
    await world.advance(1_000);
    assert.deepEqual(await world.runUntil(store.keepLeaseAlive(7n)), { ttlSeconds: 9, sentAt: 1_000 });
    assert.ok(world.clock.now() > 1_300);
    assert.deepEqual(await world.runUntil(store.keepLeaseAlive(404n)).then(({ ttlSeconds }) => ttlSeconds), 0);
  });

  test("shares one stream with other renewals and receives its own response", async () => {
    const world = new StoreFixture();
    const members = twoMembers(world);
    const store = world.store(members);
    const renewals = await world.runUntil(Promise.all([1n, 404n, 2n, 1n].map((id) => store.keepLeaseAlive(id))));
    assert.deepEqual(
      renewals.map(({ ttlSeconds }) => ttlSeconds),
      [9, 0, 9, 9],
    );
    assert.equal(countStreams(members), 1);
  });

  test("is retried when its stream breaks, and returns the send time of the successful attempt", async () => {
    const world = new StoreFixture();
    const members = twoMembers(world);
    let openedStreams = 0;
    for (const member of members) {
      const serve = member.onStream;
      member.onStream = (stream) => {
        if (openedStreams++ > 0) return serve(stream);
        world.clock.after(200, () => stream.end(failure("UNAVAILABLE", GrpcStatus.unavailable, true)));
      };
    }
    const { sentAt } = await world.runUntil(world.store(members).keepLeaseAlive(7n));
    assert.ok(sentAt >= 200, `sentAt is ${sentAt}, but the first attempt got no response`);
  });

  test("fails over from an unresponsive member after half of its timeout", async () => {
    const world = new StoreFixture();
    const members = twoMembers(world);
    const store = world.store(members);
    await world.runUntil(store.keepLeaseAlive(7n));
    const [used] = members.filter(({ connections }) => connections > 0);
    assert.ok(used !== undefined);
    used.frozen = true;
    const startedAt = world.clock.now();
    const { sentAt } = await world.runUntil(store.keepLeaseAlive(7n, { timeoutMs: 3_000 }));
    assert.ok(sentAt - startedAt >= 1_500 && sentAt - startedAt < 1_600, `${sentAt - startedAt} ms`);
  });

  test("that was aborted does not pass its late response to the next renewal", async () => {
    const world = new StoreFixture();
    const members = twoMembers(world);
    for (const member of members) serveRenewals(member, world, 200);
    const store = world.store(members);
    await world.advance(10);
    const controller = new AbortController();
    const first = store.keepLeaseAlive(7n, { signal: controller.signal });
    await world.advance(10);
    controller.abort();
    await assert.rejects(world.runUntil(first), { code: "ABORTED" });
    const sent = world.clock.now();
    const second = await world.runUntil(store.keepLeaseAlive(7n));
    assert.equal(second.sentAt, sent);
    assert.ok(world.clock.now() >= sent + 200, "the second renewal must wait for its own response");
    assert.equal(countStreams(members), 1);
  });

  test("fails with CLOSED when the store is closed", async () => {
    const world = new StoreFixture();
    const members = twoMembers(world);
    for (const member of members) member.onStream = () => undefined;
    const store = world.store(members);
    const renewal = store.keepLeaseAlive(7n);
    await world.advance(100);
    await store.close();
    await assert.rejects(world.runUntil(renewal), { code: "CLOSED" });
  });
});

describe("a grant", () => {
  test("returns the lease ID, the granted TTL and the time at which the request was sent", async () => {
    const world = new StoreFixture();
    const [member] = world.members("a:1");
    assert.ok(member !== undefined);
    member.on(methods.leaseGrant, ({ ID, TTL }: { ID: bigint; TTL: bigint }) => ({ ID: ID || 77n, TTL: TTL + 1n }));
    const store = world.store([member]);
    await world.advance(50);
    assert.deepEqual(await world.runUntil(store.grantLease(5)), { id: 77n, ttlSeconds: 6, sentAt: 50 });
    assert.equal((await world.runUntil(store.grantLease(5, 9n))).id, 9n);
  });

  test("fails with OUTCOME_UNKNOWN if its response is lost, as does a revocation", async () => {
    const world = new StoreFixture();
    const [member] = world.members("a:1");
    assert.ok(member !== undefined);
    const store = world.store([member]);
    const lost = failure("UNAVAILABLE", GrpcStatus.unavailable, true);
    for (const method of [methods.leaseGrant, methods.leaseRevoke]) {
      member.on(method, () => {
        throw lost;
      });
    }
    await assert.rejects(world.runUntil(store.grantLease(5, 9n)), { code: "OUTCOME_UNKNOWN" });
    await assert.rejects(world.runUntil(store.revokeLease(9n)), { code: "OUTCOME_UNKNOWN" });
  });
});
