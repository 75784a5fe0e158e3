/** Tests the calls that reach a member while it loads a snapshot, and so has no data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { create, toBinary } from "@bufbuild/protobuf";
import { KV } from "../../../shared/wire/gen/etcdserverpb/kv_pb.ts";
import { Lease } from "../../../shared/wire/gen/etcdserverpb/lease_pb.ts";
import { Maintenance } from "../../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { Election } from "../../../shared/wire/gen/v3electionpb/election_pb.ts";
import { Lock } from "../../../shared/wire/gen/v3lockpb/lock_pb.ts";
import { put } from "../../replica/testing/replica-cluster.ts";
import { clusterCommand } from "../../state-machine/command.ts";
import { KeyspaceLoader } from "../../state-machine/keyspace.ts";
import { withServer } from "../testing/harness.ts";
import { withUsers } from "../testing/users.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const pathOf = ({ parent, name }) => `/${parent.typeName}/${name}`;

/** Discards the replica's data. The returned function installs a copy with one more write, once `calls` are waiting. */
function startLoading(replica) {
  const loader = new KeyspaceLoader();
  for (const chunk of replica.keyspace.freeze().chunks(1 << 16)) loader.push(chunk);
  const loaded = loader.finish();
  loaded.apply(clusterCommand(put("k", "from the snapshot")));
  replica.keyspace.discardData();
  const waiting: ((error: null) => void)[] = [];
  replica.afterInstall = (done) => waiting.push(done);
  replica.linearize = (done) => (replica.keyspace.hasData ? done(null) : waiting.push(done));
  return async (calls: number) => {
    for (const end = Date.now() + 30_000; waiting.length < calls; await sleep(1))
      assert.ok(Date.now() < end, `only ${waiting.length} of ${calls} calls wait`);
    replica.install(loaded);
    for (const done of waiting) done(null);
  };
}

async function responseOf(client, method, request): Promise<string> {
  const message = toBinary(method.input, create(method.input, request));
  if (method.methodKind === "unary") {
    const response = await client.raw(pathOf(method), message);
    assert.ok(response instanceof Uint8Array, `${method.name}: ${response.details}`);
    return Buffer.from(response).toString();
  }
  const { messages, failure } = await client.stream(pathOf(method), message);
  assert.equal(failure, null);
  return Buffer.concat(messages).toString();
}

test("reads that need no quorum wait for the snapshot, and the member stays live", async () => {
  await withServer(async ({ replica, client, address }) => {
    const finish = startLoading(replica);
    const one = { key: bytes("k"), serializable: true };
    const reads = [
      responseOf(client, KV.method.range, one),
      responseOf(client, KV.method.range, { ...one, rangeEnd: bytes("l") }),
      responseOf(client, KV.method.rangeStream, one),
      responseOf(client, KV.method.txn, { success: [{ request: { case: "requestRange", value: one } }] }),
    ];
    const hash = responseOf(client, Maintenance.method.hashKV, {});
    replica.setStatus({ leader: 0n });
    reads.push(responseOf(client, Maintenance.method.snapshot, {}));
    assert.equal((await fetch(`http://127.0.0.1:${address.port}/livez`)).status, 200);
    await finish(reads.length + 1);
    for (const response of await Promise.all(reads)) assert.match(response, /from the snapshot/);
    assert.equal(await hash, await responseOf(client, Maintenance.method.hashKV, {}));
  });
});

test("lock requests and election observers outlast the loading of a snapshot", async () => {
  await withServer(async ({ replica, client }) => {
    for (const id of [1n, 2n, 3n]) replica.apply(clusterCommand({ type: "leaseGrant", id, ttl: 60 }));
    const lock = (name, lease) => responseOf(client, Lock.method.lock, { name: bytes(name), lease });
    await lock("held", 1n);
    const { observe } = Election.method;
    const observer = client.open(pathOf(observe), observe.input, observe.output);
    observer.send({ name: bytes("held") });
    observer.call.end();
    assert.equal((await observer.next()).kv?.lease, 1n);
    const second = lock("held", 2n);
    while (replica.keyspace.keyCount < 2 || replica.watches.size < 3) await sleep(1);

    // The waiter and the observer wake after the data is gone.
    replica.apply(clusterCommand({ type: "leaseRevoke", id: 1n }));
    const finish = startLoading(replica);
    const third = lock("free", 3n);
    await finish(3);
    assert.match(await second, /held\/2/);
    assert.match(await third, /free\/3/);
    assert.equal((await observer.next()).kv?.lease, 2n);
    observer.cancel();
  });
});

test("a renewal waits for the snapshot, and is then checked against the lease's keys", async () => {
  await withUsers({}, async ({ replica, client, login }) => {
    const leases = [1n, 2n];
    for (const id of leases) replica.apply(clusterCommand({ type: "leaseGrant", id, ttl: 60 }));
    for (const command of [put("a/own", "", 1n), put("other", "", 2n)]) replica.apply(clusterCommand(command));
    const token = await login("ann");
    const finish = startLoading(replica);
    const { leaseKeepAlive: method } = Lease.method;
    const [allowed, denied] = leases.map((ID) => {
      const stream = client.open(pathOf(method), method.input, method.output, { token });
      stream.send({ ID });
      return stream;
    });
    await finish(2);
    assert.equal((await allowed.next()).TTL, 60n);
    assert.match((await denied.failed()).details, /permission denied/);
    allowed.cancel();
  });
});
