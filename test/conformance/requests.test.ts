/** Requests one by one, the well-formed and the wrong: etcd's answer is the expected one. */
import assert from "node:assert/strict";
import { after, before, describe, type TestContext, test } from "node:test";
import type { DescMessage, MessageInitShape } from "@bufbuild/protobuf";
import {
  MemberAddRequestSchema,
  MemberAddResponseSchema,
  MemberPromoteRequestSchema,
  MemberPromoteResponseSchema,
  MemberRemoveRequestSchema,
  MemberRemoveResponseSchema,
} from "../../src/shared/wire/gen/etcdserverpb/cluster_pb.ts";
import {
  CompactionRequestSchema,
  CompactionResponseSchema,
  DeleteRangeRequestSchema,
  DeleteRangeResponseSchema,
  PutRequestSchema,
  PutResponseSchema,
  RangeRequestSchema,
  RangeResponseSchema,
  TxnRequestSchema,
  TxnResponseSchema,
} from "../../src/shared/wire/gen/etcdserverpb/kv_pb.ts";
import {
  LeaseGrantRequestSchema,
  LeaseGrantResponseSchema,
  LeaseLeasesRequestSchema,
  LeaseLeasesResponseSchema,
  LeaseRevokeRequestSchema,
  LeaseRevokeResponseSchema,
  LeaseTimeToLiveRequestSchema,
  LeaseTimeToLiveResponseSchema,
} from "../../src/shared/wire/gen/etcdserverpb/lease_pb.ts";
import {
  AlarmRequestSchema,
  AlarmResponseSchema,
  MoveLeaderRequestSchema,
  MoveLeaderResponseSchema,
} from "../../src/shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { eventually } from "../support/eventually.ts";
import { ETCD, missing } from "../support/programs.ts";
import { ServerPair } from "./differential.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

type Txn = MessageInitShape<typeof TxnRequestSchema>;
type Op = NonNullable<Txn["success"]>[number];

const putOp = (key: string, value = "x"): Op => ({
  request: { case: "requestPut", value: { key: bytes(key), value: bytes(value) } },
});
const rangeOp = (key: string, revision = 0n): Op => ({
  request: { case: "requestRange", value: { key: bytes(key), revision } },
});
const deleteOp = (key: string, rangeEnd = ""): Op => ({
  request: { case: "requestDeleteRange", value: { key: bytes(key), rangeEnd: bytes(rangeEnd), prevKv: true } },
});
const txnOp = (value: Txn): Op => ({ request: { case: "requestTxn", value } });

interface Step {
  readonly description: string;
  readonly path: string;
  readonly input: DescMessage;
  readonly output: DescMessage;
  readonly request: unknown;
}

function step<I extends DescMessage>(
  path: string,
  input: I,
  output: DescMessage,
): (description: string, request: MessageInitShape<I>) => Step {
  return (description, request) => ({ description, path, input, output, request });
}

const range = step("/etcdserverpb.KV/Range", RangeRequestSchema, RangeResponseSchema);
const put = step("/etcdserverpb.KV/Put", PutRequestSchema, PutResponseSchema);
const del = step("/etcdserverpb.KV/DeleteRange", DeleteRangeRequestSchema, DeleteRangeResponseSchema);
const txn = step("/etcdserverpb.KV/Txn", TxnRequestSchema, TxnResponseSchema);
const compact = step("/etcdserverpb.KV/Compact", CompactionRequestSchema, CompactionResponseSchema);
const grant = step("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequestSchema, LeaseGrantResponseSchema);
const revoke = step("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequestSchema, LeaseRevokeResponseSchema);
const timeToLive = step(
  "/etcdserverpb.Lease/LeaseTimeToLive",
  LeaseTimeToLiveRequestSchema,
  LeaseTimeToLiveResponseSchema,
);
const leases = step("/etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequestSchema, LeaseLeasesResponseSchema);
const memberAdd = step("/etcdserverpb.Cluster/MemberAdd", MemberAddRequestSchema, MemberAddResponseSchema);
const memberRemove = step("/etcdserverpb.Cluster/MemberRemove", MemberRemoveRequestSchema, MemberRemoveResponseSchema);
const memberPromote = step(
  "/etcdserverpb.Cluster/MemberPromote",
  MemberPromoteRequestSchema,
  MemberPromoteResponseSchema,
);
const alarm = step("/etcdserverpb.Maintenance/Alarm", AlarmRequestSchema, AlarmResponseSchema);
const ALARM = "/etcdserverpb.Maintenance/Alarm";
const moveLeader = step("/etcdserverpb.Maintenance/MoveLeader", MoveLeaderRequestSchema, MoveLeaderResponseSchema);

const all = { key: bytes("\0"), rangeEnd: bytes("\0") };

/** In order: later ones see what earlier ones did. */
const steps: readonly Step[] = [
  range("an empty store", all),
  range("no key", {}),
  put("no key to put", { value: bytes("v") }),
  del("no key to delete", {}),
  del("deleting nothing does not count", { key: bytes("nothing") }),
  put("a first put", { key: bytes("a"), value: bytes("1"), prevKv: true }),
  put("a second put, with the one before", { key: bytes("a"), value: bytes("2"), prevKv: true }),
  put("an equal value counts, too", { key: bytes("a"), value: bytes("2") }),
  put("an empty value", { key: bytes("empty") }),
  put("bytes that are no text", { key: Uint8Array.of(0xff, 0x00, 0x80), value: Uint8Array.of(0xc3, 0x28) }),
  range("those bytes", { key: Uint8Array.of(0xff), rangeEnd: bytes("\0") }),
  put("keep the value of a missing key", { key: bytes("missing"), ignoreValue: true }),
  put("keep the lease of a missing key", { key: bytes("missing"), ignoreLease: true }),
  put("keep the value, and give one", { key: bytes("a"), value: bytes("v"), ignoreValue: true }),
  put("keep the lease, and give one", { key: bytes("a"), lease: 5n, ignoreLease: true }),
  put("an unknown lease", { key: bytes("a"), lease: 5n }),
  put("an unknown lease, and a value kept", { key: bytes("missing"), lease: 5n, ignoreValue: true }),
  put("keep the value", { key: bytes("a"), ignoreValue: true, prevKv: true }),
  ...["b", "c", "d", "e"].map((key) => put(`put ${key}`, { key: bytes(key), value: bytes(key.repeat(3)) })),
  range("all", all),
  range("a range whose end is before its start", { key: bytes("c"), rangeEnd: bytes("a") }),
  range("an empty range", { key: bytes("c"), rangeEnd: bytes("c") }),
  range("a limit cuts, and the count goes on", { ...all, limit: 2n }),
  range("a limit that fits exactly", { ...all, limit: 7n }),
  range("a negative limit", { ...all, limit: -1n }),
  range("keys only", { ...all, keysOnly: true }),
  range("count only", { ...all, countOnly: true }),
  range("count only with a limit", { ...all, countOnly: true, limit: 1n }),
  range("keys and count only", { ...all, countOnly: true, keysOnly: true }),
  ...[0, 1, 2].flatMap((sortOrder) =>
    [0, 1, 2, 3, 4].map((sortTarget) =>
      range(`order ${sortOrder} by ${sortTarget}`, {
        key: bytes("a"),
        rangeEnd: bytes("z"),
        // Distinct versions and revisions, so that the order is not left open.
        ...(sortTarget === 1 ? { rangeEnd: bytes("b") } : {}),
        sortOrder: sortOrder as never,
        sortTarget: sortTarget as never,
        limit: 3n,
      }),
    ),
  ),
  // Not an unknown order or target: etcd 3.4 dies of it.
  range("an old revision", { ...all, revision: 3n }),
  range("the first revision", { ...all, revision: 1n }),
  range("a negative revision", { ...all, revision: -5n }),
  range("a future revision", { ...all, revision: 1000n }),
  range("a revision filter", { ...all, minModRevision: 6n, maxModRevision: 8n }),
  range("a filter and a limit", { ...all, minModRevision: 6n, limit: 2n }),
  range("a filter by creation", { ...all, minCreateRevision: 6n, maxCreateRevision: 9n }),
  range("a serializable one", { key: bytes("a"), serializable: true }),
  del("with what was there", { key: bytes("d"), rangeEnd: bytes("f"), prevKv: true }),
  range("the deleted at its old revision", { key: bytes("d"), revision: 10n }),
  put("born again: version 1", { key: bytes("d"), value: bytes("new") }),
  range("born again", { key: bytes("d") }),

  txn("an empty transaction", {}),
  txn("an empty operation", { success: [{}] }),
  txn("no key to compare", { compare: [{ target: 0 }] }),
  txn("a failing comparison", {
    compare: [{ key: bytes("a"), target: 0, result: 0, targetUnion: { case: "version", value: 99n } }],
    success: [putOp("a")],
    failure: [rangeOp("a"), rangeOp("nothing")],
  }),
  ...[0, 1, 2, 3].flatMap((result) =>
    [
      { target: 0, targetUnion: { case: "version" as const, value: 0n } },
      { target: 1, targetUnion: { case: "createRevision" as const, value: 0n } },
      { target: 2, targetUnion: { case: "modRevision" as const, value: 0n } },
      { target: 3, targetUnion: { case: "value" as const, value: bytes("") } },
      { target: 4, targetUnion: { case: "lease" as const, value: 0n } },
    ].flatMap(({ target, targetUnion }) =>
      [bytes("missing"), bytes("a")].map((key) =>
        txn(`compare target ${target} with result ${result} of ${String.fromCharCode(...key)}`, {
          compare: [{ key, target: target as never, result: result as never, targetUnion }],
        }),
      ),
    ),
  ),
  txn("compare a range", {
    compare: [
      { key: bytes("a"), rangeEnd: bytes("e"), target: 0, result: 1, targetUnion: { case: "version", value: 0n } },
    ],
  }),
  txn("compare an empty range", {
    compare: [
      { key: bytes("x"), rangeEnd: bytes("z"), target: 0, result: 1, targetUnion: { case: "version", value: 7n } },
    ],
  }),
  txn("later operations see earlier ones, in one revision", {
    success: [putOp("t1", "1"), rangeOp("t1"), deleteOp("t1"), rangeOp("t1"), deleteOp("t2")],
  }),
  txn("put, delete and range", { success: [putOp("t1"), putOp("t2"), rangeOp("t1"), deleteOp("c")] }),
  txn("a key twice", { success: [putOp("t"), putOp("t")] }),
  txn("a key in each branch", {
    compare: [{ key: bytes("a"), target: 0, result: 1, targetUnion: { case: "version", value: 0n } }],
    success: [putOp("t", "s")],
    failure: [putOp("t", "f")],
  }),
  txn("a put into a deleted range", { success: [deleteOp("s", "u"), putOp("t")] }),
  txn("overlapping deletions", { success: [deleteOp("s", "u"), deleteOp("t", "v")] }),
  txn("a nested one", { success: [txnOp({ success: [putOp("n1"), rangeOp("n1")] }), putOp("n2")] }),
  txn("a nested key twice", { success: [txnOp({ success: [putOp("n1")] }), putOp("n1")] }),
  txn("a nested key in both branches", {
    success: [txnOp({ success: [putOp("n1", "a")], failure: [putOp("n1", "b")] })],
  }),
  txn("two nested with the same key", {
    success: [txnOp({ success: [putOp("n1")] }), txnOp({ failure: [putOp("n1")] })],
  }),
  txn("a nested one that only reads", { success: [txnOp({ success: [rangeOp("a")] })] }),
  txn("a range of the future fails the whole", { success: [putOp("z1"), rangeOp("a", 1000n)] }),
  txn("an unknown lease fails the whole", {
    success: [putOp("z1"), { request: { case: "requestPut", value: { key: bytes("z2"), lease: 9n } } }],
  }),
  range("nothing of both was written", { key: bytes("z"), rangeEnd: bytes("zz") }),
  txn("128 operations", { success: Array.from({ length: 128 }, (_, n) => putOp(`many${n}`)) }),
  txn("129 operations", { success: Array.from({ length: 129 }, (_, n) => putOp(`many${n}`)) }),
  txn("129 comparisons", {
    compare: Array.from({ length: 129 }, () => ({ key: bytes("a") })),
  }),
  txn("128 operations, nested in one", {
    success: [txnOp({ success: Array.from({ length: 128 }, (_, n) => putOp(`many${n}`)) })],
  }),
  txn("127 operations, nested in one", {
    success: [txnOp({ success: Array.from({ length: 127 }, (_, n) => putOp(`many${n}`)) })],
  }),
  del("the many", { key: bytes("many"), rangeEnd: bytes("manz") }),
  put("a request that is too large", { key: bytes("large"), value: new Uint8Array(1.5 * 1024 * 1024 + 1) }),

  grant("a lease that lasts too long", { TTL: 9_000_000_001n, ID: 1n }),
  grant("a lease that lasts long", { TTL: 9_000_000_000n, ID: 1n }),
  grant("a lease of no time", { TTL: 0n, ID: 2n }),
  grant("a lease of less than no time", { TTL: -5n, ID: 3n }),
  grant("a lease with a negative id", { TTL: 600n, ID: -7n }),
  grant("a lease", { TTL: 600n, ID: 10n }),
  grant("the same id again", { TTL: 600n, ID: 10n }),
  put("a key on a lease", { key: bytes("l1"), value: bytes("v"), lease: 10n }),
  put("another one", { key: bytes("l0"), value: bytes("v"), lease: 10n }),
  range("shows the lease", { key: bytes("l1") }),
  put("taken off by a put without", { key: bytes("l0"), value: bytes("v") }),
  put("kept by a put that keeps it", { key: bytes("l1"), value: bytes("w"), ignoreLease: true }),
  txn("compare a lease", {
    compare: [{ key: bytes("l1"), target: 4, result: 0, targetUnion: { case: "lease", value: 10n } }],
    success: [putOp("l3")],
  }),
  timeToLive("time of an unknown lease", { ID: 12345n, keys: true }),
  revoke("an unknown lease", { ID: 12345n }),
  put("another key", { key: bytes("l4"), value: bytes("v"), lease: 10n }),
  revoke("a lease with two keys: one revision", { ID: 10n }),
  range("what hung on it is gone", { key: bytes("l"), rangeEnd: bytes("m") }),
  revoke("the long one", { ID: 1n }),
  revoke("the negative one", { ID: -7n }),
  revoke("it again", { ID: -7n }),

  compact("a revision that is to come", { revision: 100_000n }),
  compact("some", { revision: 12n }),
  compact("the same again", { revision: 12n }),
  compact("less", { revision: 5n }),
  compact("nothing", { revision: 0n }),
  compact("less than nothing", { revision: -3n }),
  range("below the compacted revision", { ...all, revision: 11n }),
  range("at the compacted revision", { ...all, revision: 12n }),
  txn("a compacted revision fails the whole", { success: [putOp("z1"), rangeOp("a", 3n)] }),
  put("the one before the compaction is still known", { key: bytes("a"), prevKv: true }),
  compact("physically, all", { revision: 13n, physical: true }),

  memberAdd("without URLs", {}),
  memberAdd("a bad URL", { peerURLs: ["127.0.0.1:1"] }),
  memberAdd("a URL with a path", { peerURLs: ["http://127.0.0.1:1/x"] }),
  memberRemove("an unknown member", { ID: 99n }),
  memberPromote("an unknown member", { ID: 99n }),
  moveLeader("to nobody", { targetID: 99n }),
  leases("those that are left", {}),
];

/** Raised for a member that does not exist, so that nobody takes it back but us; see below. */
const alarmSteps: readonly Step[] = [
  alarm("none", {}),
  alarm("one raised", { action: 1, memberID: 9n, alarm: 1 }),
  alarm("listed", { action: 0 }),
  alarm("of another kind", { action: 0, alarm: 2 }),
  put("no space", { key: bytes("a") }),
  grant("no space for leases", { TTL: 600n, ID: 20n }),
  txn("no space for puts", { success: [putOp("a")] }),
  txn("not even in a branch that is not taken", { failure: [putOp("a")] }),
  txn("reading is free", { success: [rangeOp("empty")] }),
  del("deleting is free", { key: bytes("empty") }),
  alarm("taken back", { action: 2, memberID: 9n, alarm: 1 }),
  alarm("taken back again", { action: 2, memberID: 9n, alarm: 1 }),
  put("space again", { key: bytes("a") }),
  alarm("members differ", { action: 1, memberID: 9n, alarm: 2 }),
  put("members differ", { key: bytes("a") }),
  del("members differ", { key: bytes("a") }),
  txn("members differ: no writes", { success: [putOp("a")] }),
  txn("members differ: reading is free", { success: [rangeOp("a")] }),
  range("members differ: reading is free", all),
  grant("members differ", { TTL: 600n, ID: 21n }),
  revoke("members differ", { ID: 20n }),
  compact("members differ", { revision: 2n }),
  alarm("they do not differ any more", { action: 2, memberID: 9n, alarm: 2 }),
  del("writes again", { key: bytes("a") }),
];

describe("requests, as etcd answers them", { skip: missing(ETCD), timeout: 600_000 }, () => {
  let servers: ServerPair;
  before(async () => {
    servers = await ServerPair.start();
  });
  after(() => servers?.stop());

  const compare = async (t: TestContext, { description, path, input, output, request }: Step): Promise<void> => {
    const { etcd, quorate } = await servers.send(path, input, output, request as MessageInitShape<DescMessage>);
    // etcd has a header here from 3.5 on.
    if (input === AlarmRequestSchema) delete quorate["header"];
    await t.test(`${path.split("/")[2]}: ${description}`, () => assert.deepEqual(quorate, etcd));
  };

  // One test: every step stands on those before it.
  test("all steps have the same answers", async (t) => {
    for (const each of steps) await compare(t, each);
  });

  test("under an alarm", async (t) => {
    // The leader takes NOSPACE back by itself about once a second, when there is space: start as far as can be from that.
    const { client } = servers.quorate;
    const raise = { action: 1 as const, memberID: 5n, alarm: 1 as const };
    await client.call(ALARM, AlarmRequestSchema, AlarmResponseSchema, raise);
    await eventually(
      "the leader takes back an alarm without reason",
      async () => {
        const { alarms } = await client.call(ALARM, AlarmRequestSchema, AlarmResponseSchema, {});
        assert.deepEqual(alarms, []);
      },
      { withinMs: 10_000, everyMs: 10 },
    );
    for (const each of alarmSteps) await compare(t, each);
  });
});
