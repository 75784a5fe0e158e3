/** Tests behaviour with etcd's watch and lease services that needs virtual time or an exact order of events. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus } from "../../../errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { CallFailure } from "../channel.ts";
import { AddressedMember } from "./testing/addressed-member.ts";
import { putRequest, StoreFixture, watchRequest } from "./testing/store-fixture.ts";
import { WatchCluster } from "./testing/watch-cluster.ts";
import { consume, receivedRequests, response } from "./testing/watch-fixture.ts";

test("a watch stream stays open and reports progress on an idle member, and is replaced if the member freezes", async () => {
  const world = new StoreFixture();
  const members = world.members("a:1", "b:1");
  const cluster = new WatchCluster(members, world.random);
  const store = world.store(members);
  const streams = (): number => members.flatMap((member) => member.streams).length;
  const { batches } = consume(store.watch(watchRequest("a", { startRevision: 2, progress: true })));
  await world.advance(120_000);
  cluster.commit({ type: "put", request: putRequest("other", "v") });
  for (const member of cluster.members) member.catchUp(1);
  await world.advance(10_000);
  assert.deepEqual([streams(), batches], [1, ["2:"]]);
  await world.runUntil(store.watch(watchRequest("a", { startRevision: 3 })).ready);
  for (const member of members) member.frozen = member.streams.length > 0;
  await world.advance(120_000);
  assert.equal(streams(), 2);
});

test("a proxy gets no progress requests, and a watch that it refuses during an outage is retried", async () => {
  const world = new StoreFixture();
  const proxy = new AddressedMember(1, world.clock);
  const refusal = response(-1, 0, { created: true, canceled: true, cancelReason: "context deadline exceeded" });
  proxy.onStream = (stream) => {
    stream.onRequest = () => stream.send(stream.requests.length === 2 ? response(0, 10, { created: true }) : refusal);
  };
  const { done } = consume(world.store([proxy]).watch(watchRequest("a")));
  await world.advance(120_000);
  assert.deepEqual(
    proxy.streams.map((stream) => receivedRequests(stream, "progressRequest")),
    [[]],
  );
  proxy.clusterId = 2n;
  await assert.rejects(world.runUntil(done), { code: "COMPACTED", message: /ID changed/ });
});

test("after etcd's ErrNotPrimary, a lease renewal succeeds on retry and the next write goes to another member", async () => {
  const world = new StoreFixture();
  const members = [1, 2].map((number) => new AddressedMember(number, world.clock));
  const store = world.store(members);
  const { header } = await world.runUntil(store.put(putRequest("a", "v")));
  const deposed = members.find(({ memberId }) => memberId === header.memberId);
  assert.ok(deposed !== undefined);
  deposed.onStream = (stream) => {
    stream.onRequest = () =>
      stream.end(CallFailure.answered(GrpcStatus.unknown, `${deposed.endpoint}: not a primary lessor`));
  };
  assert.equal((await world.runUntil(store.keepLeaseAlive(7n))).ttlSeconds, 30);
  assert.notEqual((await world.runUntil(store.put(putRequest("a", "v")))).header.memberId, header.memberId);
});

test("a denied renewal does not fail other renewals on the same stream", async () => {
  const world = new StoreFixture();
  const member = new AddressedMember(1, world.clock);
  const denied = CallFailure.answered(GrpcStatus.permissionDenied, "etcdserver: permission denied");
  member.onStream = (stream) => {
    stream.onRequest = ({ ID }: { ID: bigint }) => (ID === 1n ? stream.end(denied) : stream.send({ ID, TTL: 9n }));
  };
  const store = world.store([member]);
  const results = await world.runUntil(Promise.allSettled([1n, 2n].map((id) => store.keepLeaseAlive(id))));
  assert.deepEqual(
    results.map(({ status }) => status),
    ["rejected", "fulfilled"],
  );
});

test("leaseState() reports a TTL of 0 for a lease that has expired but is not yet revoked, and -1 for a missing lease", async () => {
  const world = new StoreFixture();
  const member = new AddressedMember(1, world.clock);
  const store = world.store([member]);
  for (const [grantedTTL, expected] of [
    [10n, 0],
    [0n, -1],
  ]) {
    member.on(methods.leaseTimeToLive, () => ({ TTL: -1n, grantedTTL, keys: [] }));
    assert.equal((await world.runUntil(store.leaseState(7n, false))).ttlSeconds, expected);
  }
});
