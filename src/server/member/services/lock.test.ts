import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CampaignRequestSchema,
  CampaignResponseSchema,
  LeaderRequestSchema,
  LeaderResponseSchema,
  ProclaimRequestSchema,
  ProclaimResponseSchema,
  ResignRequestSchema,
  ResignResponseSchema,
} from "../../../shared/wire/gen/v3electionpb/election_pb.ts";
import {
  LockRequestSchema,
  LockResponseSchema,
  UnlockRequestSchema,
  UnlockResponseSchema,
} from "../../../shared/wire/gen/v3lockpb/lock_pb.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import { Keyspace } from "../../state-machine/keyspace.ts";
import type { FakeReplica } from "../testing/fake-replica.ts";
import { type Harness, withServer } from "../testing/harness.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (value: Uint8Array | undefined): string => new TextDecoder().decode(value);
const name = bytes("door");

function grant(replica: FakeReplica, ...ids: readonly bigint[]): void {
  for (const id of ids) replica.apply(encodeCommand({ type: "leaseGrant", id, ttl: 60 }));
}

async function lock({ client }: Harness, lease: bigint): Promise<string> {
  const { key } = await client.call("/v3lockpb.Lock/Lock", LockRequestSchema, LockResponseSchema, { name, lease });
  return text(key);
}

async function unlock({ client }: Harness, key: string): Promise<void> {
  const request = { key: bytes(key) };
  await client.call("/v3lockpb.Lock/Unlock", UnlockRequestSchema, UnlockResponseSchema, request);
}

test("a lock has one holder at a time, and is granted in arrival order", async () => {
  await withServer(async (harness) => {
    const { replica, client } = harness;
    const leases = Array.from({ length: 20 }, (_, at) => BigInt(at + 10));
    grant(replica, ...leases);
    const order: string[] = [];
    let inside = 0;
    const first = await lock(harness, 10n);
    assert.equal(first, "door/a", "the key has the format that etcdctl uses");
    assert.equal(await lock(harness, 10n), first, "locking again with the holder's lease returns the same key");
    const others: Promise<void>[] = [];
    for (const lease of leases.slice(1)) {
      const before = replica.keyspace.revision;
      others.push(
        lock(harness, lease).then(async (key) => {
          assert.equal(++inside, 1);
          order.push(key);
          await new Promise((resolve) => setImmediate(resolve));
          inside--;
          await unlock(harness, key);
        }),
      );
      while (replica.keyspace.revision === before) await new Promise((resolve) => setImmediate(resolve));
    }
    assert.deepEqual(order, []);
    await unlock(harness, first);
    await Promise.all(others);
    assert.deepEqual(
      order,
      leases.slice(1).map((lease) => `door/${lease.toString(16)}`),
    );

    const failure = await client.failure("/v3lockpb.Lock/Lock", LockRequestSchema, { name, lease: 99n });
    assert.deepEqual(failure, { code: 5, details: "etcdserver: requested lease not found" });
    const noKey = await client.failure("/v3lockpb.Lock/Unlock", UnlockRequestSchema, {});
    assert.deepEqual(noKey, { code: 3, details: "etcdserver: key is not provided" });
    assert.match(await lock(harness, 0n), /^door\/[0-9a-f]+$/, "a lease is granted if the request has none");
  });
});

test("a waiter that cancels or whose lease is revoked does not block later waiters", async () => {
  await withServer(async (harness) => {
    const { replica, address } = harness;
    grant(replica, 1n, 2n, 3n, 4n);
    const held = await lock(harness, 1n);
    const giveUp = new AbortController();
    const json = { method: "POST", body: JSON.stringify({ name: Buffer.from(name).toString("base64"), lease: "2" }) };
    const second = fetch(`http://${address.host}:${address.port}/v3/lock/lock`, { ...json, signal: giveUp.signal });
    const seen = (): string[] => [...replica.keyspace.leases.keys(2n)];
    while (seen().length === 0) await new Promise((resolve) => setImmediate(resolve));
    const third = lock(harness, 3n);
    const lost = assert.rejects(third, /mutex: session is expired/);
    while ([...replica.keyspace.leases.keys(3n)].length === 0) await new Promise((resolve) => setImmediate(resolve));
    const fourth = lock(harness, 4n);
    giveUp.abort();
    await assert.rejects(second);
    while (seen().length > 0) await new Promise((resolve) => setImmediate(resolve));
    replica.apply(encodeCommand({ type: "leaseRevoke", id: 3n }));
    await unlock(harness, held);
    await lost;
    assert.equal(await fourth, "door/4");
  });
});

test("when the member stops, lock waiters are removed from the queue and get UNAVAILABLE", async () => {
  await withServer(async (harness) => {
    const { replica, server, address } = harness;
    grant(replica, 1n, 2n, 3n);
    await lock(harness, 1n);
    const keyCount = (lease: bigint): number => [...replica.keyspace.leases.keys(lease)].length;
    const refused = assert.rejects(lock(harness, 2n), /: 14 etcdserver: server stopped/);
    const body = JSON.stringify({ name: Buffer.from(name).toString("base64"), lease: "3" });
    const json = fetch(`http://${address.host}:${address.port}/v3/lock/lock`, { method: "POST", body });
    while (keyCount(2n) + keyCount(3n) < 2) await new Promise((resolve) => setImmediate(resolve));
    const closed = server.close();
    await refused;
    assert.equal((await json).status, 503);
    harness.client.close();
    await closed;
    assert.deepEqual([keyCount(1n), keyCount(2n), keyCount(3n)], [1, 0, 0]);
  });
});

test("an election supports Campaign, Proclaim, Observe and Resign", async () => {
  await withServer(async (harness) => {
    const { client, replica } = harness;
    grant(replica, 1n, 2n);
    const path = "/v3electionpb.Election";
    const campaign = (lease: bigint, value: string) =>
      client.call(`${path}/Campaign`, CampaignRequestSchema, CampaignResponseSchema, {
        name,
        lease,
        value: bytes(value),
      });
    const leader = async (): Promise<string> =>
      text((await client.call(`${path}/Leader`, LeaderRequestSchema, LeaderResponseSchema, { name })).kv?.value);
    const noLeader = await client.failure(`${path}/Leader`, LeaderRequestSchema, { name });
    assert.deepEqual(noLeader, { code: 2, details: "election: no leader" });

    const observed = client.open(`${path}/Observe`, LeaderRequestSchema, LeaderResponseSchema);
    observed.send({ name });
    observed.call.end();
    const next = async (): Promise<string> => text((await observed.next())?.kv?.value);
    const { leader: one } = await campaign(1n, "one");
    assert.equal(await next(), "one");
    const waiting = campaign(2n, "two");
    await client.call(`${path}/Proclaim`, ProclaimRequestSchema, ProclaimResponseSchema, {
      ...(one === undefined ? {} : { leader: one }),
      value: bytes("still one"),
    });
    assert.equal(await next(), "still one");
    assert.equal(await leader(), "still one");
    await client.call(
      `${path}/Resign`,
      ResignRequestSchema,
      ResignResponseSchema,
      one === undefined ? {} : { leader: one },
    );
    assert.equal(text((await waiting).leader?.key), "door/2");
    assert.equal(await next(), "two");
    const late = { ...(one === undefined ? {} : { leader: one }), value: bytes("again") };
    const refused = await client.failure(`${path}/Proclaim`, ProclaimRequestSchema, late);
    assert.deepEqual(refused, { code: 2, details: "election: not leader" });
    observed.cancel();
  });
});

test("Proclaim keeps the key attached to its lease, and never creates a key", async () => {
  await withServer(async ({ client, replica }) => {
    grant(replica, 1n);
    const path = "/v3electionpb.Election";
    const campaign = { name, lease: 1n, value: bytes("one") };
    const { leader } = await client.call(`${path}/Campaign`, CampaignRequestSchema, CampaignResponseSchema, campaign);
    assert.ok(leader !== undefined);
    const { key, rev } = leader;
    const proclamation = { leader: { name, key, rev }, value: bytes("two") };
    await client.call(`${path}/Proclaim`, ProclaimRequestSchema, ProclaimResponseSchema, proclamation);
    replica.apply(encodeCommand({ type: "leaseRevoke", id: 1n }));
    const noLeader = await client.failure(`${path}/Leader`, LeaderRequestSchema, { name });
    assert.deepEqual(noLeader, { code: 2, details: "election: no leader" });
    const withoutRevision = { leader: { name, key }, value: bytes("three") };
    const refused = await client.failure(`${path}/Proclaim`, ProclaimRequestSchema, withoutRevision);
    assert.deepEqual(refused, { code: 2, details: "election: not leader" });
  });
});

test("an Observe stream continues after the member installs a snapshot", async () => {
  await withServer(async ({ client, replica }) => {
    const observed = client.open("/v3electionpb.Election/Observe", LeaderRequestSchema, LeaderResponseSchema);
    observed.send({ name });
    observed.call.end();
    const put = (value: string): Uint8Array =>
      encodeCommand({
        type: "put",
        request: { key: "door/1", value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false },
      });
    const next = async (): Promise<string> => text((await observed.next()).kv?.value);
    replica.apply(put("one"));
    assert.equal(await next(), "one");
    const later = new Keyspace();
    for (const value of ["one", "two", "three"]) later.apply(put(value));
    later.apply(encodeCommand({ type: "compact", revision: later.revision }));
    replica.install(later);
    assert.equal(await next(), "three");
    replica.apply(put("four"));
    assert.equal(await next(), "four");
    observed.cancel();
  });
});
