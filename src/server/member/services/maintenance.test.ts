import assert from "node:assert/strict";
import { test } from "node:test";
import { AuthenticateRequestSchema } from "../../../shared/wire/gen/etcdserverpb/auth_pb.ts";
import {
  AlarmRequestSchema,
  AlarmResponseSchema,
  DefragmentRequestSchema,
  DefragmentResponseSchema,
  DowngradeRequestSchema,
  HashKVRequestSchema,
  HashKVResponseSchema,
  MoveLeaderRequestSchema,
  MoveLeaderResponseSchema,
  SnapshotRequestSchema,
  SnapshotResponseSchema,
  StatusRequestSchema,
  StatusResponseSchema,
} from "../../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import {
  HealthCheckRequestSchema,
  HealthCheckResponseSchema,
  HealthListRequestSchema,
  HealthListResponseSchema,
} from "../../../shared/wire/gen/grpc/health/v1/health_pb.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import type { Member } from "../../state-machine/members.ts";
import type { FakeReplica } from "../testing/fake-replica.ts";
import { withServer } from "../testing/harness.ts";

const STATUS = "/etcdserverpb.Maintenance/Status";
const ALARM = "/etcdserverpb.Maintenance/Alarm";
const HASH = "/etcdserverpb.Maintenance/HashKV";
const MOVE = "/etcdserverpb.Maintenance/MoveLeader";

const learner: Member = { id: 3n, name: "three", peerUrls: ["http://h:1"], clientUrls: [], isLearner: true };
const voter: Member = { id: 2n, name: "two", peerUrls: ["http://h:2"], clientUrls: [], isLearner: false };

function put(replica: FakeReplica, key: string): void {
  const request = { key, value: "v", lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
  replica.apply(encodeCommand({ type: "put", request }));
}

test("Status reports the etcd version, sizes, indexes and current errors", async () => {
  await withServer(async ({ client, replica }) => {
    const empty = await client.call(STATUS, StatusRequestSchema, StatusResponseSchema, {});
    assert.ok(empty.dbSize > 0n, "dbSize must not be 0, because etcdctl divides by it");
    put(replica, "a");
    put(replica, "a");
    const status = await client.call(STATUS, StatusRequestSchema, StatusResponseSchema, {});
    assert.deepEqual([status.version, status.storageVersion], ["3.7.5", "3.7.0"]);
    assert.deepEqual(
      [status.leader, status.raftTerm, status.raftIndex, status.raftAppliedIndex, status.isLearner, status.errors],
      [replica.memberId, 7n, 2n, 2n, false, []],
    );
    assert.ok(replica.keyspace.historyBytes > 0);
    const counted = BigInt(replica.keyspace.liveBytes);
    assert.deepEqual([status.dbSize, status.dbSizeInUse], [counted, counted], "the quota does not count history");
    replica.apply(encodeCommand({ type: "alarm", action: "activate", memberId: 5n, alarm: 1 }));
    replica.setStatus({ leader: 0n });
    const ill = await client.call(STATUS, StatusRequestSchema, StatusResponseSchema, {});
    assert.deepEqual(ill.errors, ["etcdserver: no leader", "memberID:5 alarm:NOSPACE "]);
  });
});

test("alarms can be listed, activated and deactivated", async () => {
  await withServer(async ({ client }) => {
    const callAlarm = async (action: number, memberID: bigint, alarm: number): Promise<[bigint, number][]> => {
      const response = await client.call(ALARM, AlarmRequestSchema, AlarmResponseSchema, {
        action: action as never,
        memberID,
        alarm: alarm as never,
      });
      return response.alarms.map((one) => [one.memberID, one.alarm]);
    };
    assert.deepEqual(await callAlarm(0, 0n, 0), []);
    assert.deepEqual(await callAlarm(1, 4n, 2), [[4n, 2]]);
    assert.deepEqual(await callAlarm(0, 0n, 0), [[4n, 2]]);
    assert.deepEqual(await callAlarm(0, 0n, 1), []);
    assert.deepEqual(await callAlarm(2, 9n, 2), []);
    assert.deepEqual(await callAlarm(2, 4n, 2), [[4n, 2]]);
    assert.deepEqual(await callAlarm(0, 0n, 0), []);
    const unknown = await client.failure(ALARM, AlarmRequestSchema, { action: 8 as never });
    assert.deepEqual(
      [unknown.code, unknown.details],
      [3, "alarm action 8 is unknown: use 0 (GET), 1 (ACTIVATE) or 2 (DEACTIVATE)"],
    );
  });
});

test("later writes do not change the HashKV of a past revision, and a future revision is rejected", async () => {
  await withServer(async ({ client, replica }) => {
    for (const key of ["a", "b", "c"]) put(replica, key);
    const hash = (revision: bigint) => client.call(HASH, HashKVRequestSchema, HashKVResponseSchema, { revision });
    const before = await hash(0n);
    assert.deepEqual([before.hashRevision, before.compactRevision, before.header?.revision], [4n, -1n, 4n]);
    put(replica, "d");
    assert.equal((await hash(4n)).hash, before.hash);
    assert.notEqual((await hash(0n)).hash, before.hash);
    assert.deepEqual(await client.failure(HASH, HashKVRequestSchema, { revision: 99n }), {
      code: 11,
      details: "etcdserver: mvcc: required revision is a future revision",
    });
  });
});

test("MoveLeader works only from the leader to a voter; Defragment is a no-op", async () => {
  await withServer(
    async ({ client, replica }) => {
      const moved = await client.call(MOVE, MoveLeaderRequestSchema, MoveLeaderResponseSchema, { targetID: 2n });
      assert.equal(moved.header, undefined);
      assert.equal(replica.transferredTo, 2n);
      for (const targetID of [3n, 9n, 0n]) {
        assert.deepEqual(await client.failure(MOVE, MoveLeaderRequestSchema, { targetID }), {
          code: 9,
          details: "etcdserver: bad leader transferee",
        });
      }
      replica.setStatus({ leader: 2n });
      assert.deepEqual(await client.failure(MOVE, MoveLeaderRequestSchema, { targetID: 2n }), {
        code: 9,
        details: "etcdserver: not leader",
      });
      const response = await client.call(
        "/etcdserverpb.Maintenance/Defragment",
        DefragmentRequestSchema,
        DefragmentResponseSchema,
        {},
      );
      assert.equal(response.header, undefined);
    },
    {},
    [voter, learner],
  );
});

test("Authenticate fails while authentication is disabled, and Downgrade reports that it is unsupported", async () => {
  await withServer(async ({ client }) => {
    assert.deepEqual(await client.failure("/etcdserverpb.Auth/Authenticate", AuthenticateRequestSchema, {}), {
      code: 9,
      details: "etcdserver: authentication is not enabled",
    });
    const failure = await client.failure("/etcdserverpb.Maintenance/Downgrade", DowngradeRequestSchema, {
      version: "3.6",
    });
    assert.equal(failure?.code, 12);
    assert.match(failure?.details ?? "", /does not support downgrades/);
  });
});

test("the gRPC health status is SERVING only while a leader is known", async () => {
  await withServer(async ({ client, replica }) => {
    const check = async (): Promise<number> => {
      const response = await client.call(
        "/grpc.health.v1.Health/Check",
        HealthCheckRequestSchema,
        HealthCheckResponseSchema,
        {},
      );
      return response.status;
    };
    const watch = client.open("/grpc.health.v1.Health/Watch", HealthCheckRequestSchema, HealthCheckResponseSchema);
    watch.send({});
    watch.call.end();
    assert.equal(await check(), 1);
    assert.equal((await watch.next()).status, 1);
    replica.setStatus({ leader: 0n });
    assert.equal(await check(), 2);
    assert.equal((await watch.next()).status, 2);
    replica.setStatus({ leader: 2n });
    assert.equal((await watch.next()).status, 1);
    const list = await client.call(
      "/grpc.health.v1.Health/List",
      HealthListRequestSchema,
      HealthListResponseSchema,
      {},
    );
    assert.deepEqual(Object.keys(list.statuses), [""]);
    const unknown = await client.failure("/grpc.health.v1.Health/Check", HealthCheckRequestSchema, { service: "x" });
    assert.equal(unknown.code, 5);
    watch.cancel();
  });
});

test("a member that has lost data and has no leader sends no snapshot", async (t) => {
  await withServer(async ({ client, replica }) => {
    replica.setStatus({ leader: 0n });
    const status = replica.status();
    t.mock.method(replica, "status", () => ({ ...status, engine: { ...status.engine, untrusted: true } }));
    const download = client.open("/etcdserverpb.Maintenance/Snapshot", SnapshotRequestSchema, SnapshotResponseSchema);
    download.send({});
    download.call.end();
    await assert.rejects(download.next(), /has lost data.*quorate repair/);
  });
});
