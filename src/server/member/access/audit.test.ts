import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { nullLogger } from "../../../shared/node/logger.ts";
import { Auth } from "../../../shared/wire/gen/etcdserverpb/auth_pb.ts";
import { KV } from "../../../shared/wire/gen/etcdserverpb/kv_pb.ts";
import { Lease } from "../../../shared/wire/gen/etcdserverpb/lease_pb.ts";
import { WatchRequestSchema, WatchResponseSchema } from "../../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import { Lock } from "../../../shared/wire/gen/v3lockpb/lock_pb.ts";
import { LIVENESS_PROBE_HEADER, livenessProbe, status } from "../../../shared/wire/methods.ts";
import { SteppedClock } from "../testing/harness.ts";
import { temporaryDirectory, withUsers } from "../testing/users.ts";
import { AuditFile } from "./audit-file.ts";
import { authProblems } from "./settings.ts";

function recordsOf(path: string): Record<string, unknown>[] {
  const lines = fs.existsSync(path) ? fs.readFileSync(path, "utf8").split("\n").slice(0, -1) : [];
  return lines.map((line) => JSON.parse(line) as Record<string, unknown>);
}

async function advanceUntil(clock: SteppedClock, isDone: () => boolean): Promise<void> {
  while (!isDone()) {
    clock.advance(1_000);
    await setTimeout(5);
  }
}

test("calls are recorded with their user, operation, keys and authorization result, but without values or passwords", async (t) => {
  const auditLog = join(temporaryDirectory(t), "audit.log");
  const value = btoa("private");
  const long = "x".repeat(2_000);
  await withUsers({ auditLog }, async ({ call, login, client, address }) => {
    await call(Auth.method.authenticate, { name: "ann", password: "wrong" });
    const token = await login("ann");
    for (const key of ['a/"\n', "b", "a/\xff", long]) await call(KV.method.put, { key: btoa(key), value }, token);
    await call(KV.method.range, { key: btoa("a/"), rangeEnd: btoa("a0") }, "expired");
    await call(KV.method.put, { key: btoa("a/k"), lease: "9" }, token);
    const nested = { requestTxn: { success: [{ requestPut: { key: btoa("a/p"), value } }] } };
    await call(KV.method.txn, { compare: [{ key: btoa("a/c"), target: "VALUE", value }], failure: [nested] }, token);
    await call(KV.method.txn, {}, token);
    await call(KV.method.rangeStream, { key: btoa("b") }, token);
    await call(Lease.method.leaseGrant, { ID: "255", TTL: "60" }, token);
    await call(Lease.method.leaseKeepAlive, { ID: "255" }, token);
    await call(Lease.method.leaseKeepAlive, { ID: "255" });
    await call(Lock.method.lock, { name: btoa("a/l"), lease: "255" }, token);
    const watch = client.open("/etcdserverpb.Watch/Watch", WatchRequestSchema, WatchResponseSchema, { token });
    for (const key of ["a/é", "b"]) {
      watch.send({ requestUnion: { case: "createRequest", value: { key: Buffer.from(key) } } });
      await watch.next();
    }
    const url = `http://127.0.0.1:${address.port}/v3/kv/deleterange`;
    await (await fetch(url, { method: "POST", body: '{"key":"Yg=="}' })).text();
    await client.raw("/etcdserverpb.KV/Put", Uint8Array.of(0x0a, 9));
    const root = await login("root");
    await call(Auth.method.userDelete, { name: "bob" }, root);
    await call(Auth.method.userChangePassword, { name: "root", password: "new" }, root);
  });
  const records = recordsOf(auditLog).map(({ time, source, ...rest }) => {
    assert.equal(time, "2023-11-14T22:13:21.000Z");
    assert.match(source as string, /^127\.0\.0\.1:\d+$/);
    return rest;
  });
  const allowed = { user: "ann", verdict: "allowed" };
  const denied = { user: "ann", verdict: "denied", error: "PERMISSION_DENIED" };
  const anonymous = { user: null, verdict: "denied", error: "USER_EMPTY" };
  const keys = [
    { operation: "Compare", key: "a/c" },
    { operation: "Put", branch: "failure", key: "a/p" },
  ];
  const keySha256 = createHash("sha256").update(long).digest("hex");
  assert.deepEqual(records, [
    { ...denied, operation: "Authenticate", error: "AUTH_FAILED" },
    { ...allowed, operation: "Authenticate" },
    { ...allowed, operation: "Put", key: 'a/"\n' },
    { ...denied, operation: "Put", key: "b" },
    { ...allowed, operation: "Put", keyBase64: btoa("a/\xff") },
    { ...denied, operation: "Put", key: long.slice(0, 1_024), keySha256 },
    { ...anonymous, operation: "Range", key: "a/", rangeEnd: "a0", error: "INVALID_AUTH_TOKEN" },
    { user: "ann", operation: "Put", key: "a/k", lease: "9", verdict: "failed", error: "LEASE_NOT_FOUND" },
    { ...allowed, operation: "Txn", keys, succeeded: false },
    { ...allowed, operation: "Txn", keys: [], succeeded: true },
    { ...denied, operation: "RangeStream", key: "b" },
    { ...allowed, operation: "LeaseGrant", lease: "ff" },
    { ...allowed, operation: "LeaseKeepAlive", lease: "ff" },
    { ...anonymous, operation: "LeaseKeepAlive" },
    { ...allowed, operation: "Lock", key: "a/l", lease: "ff" },
    { ...allowed, operation: "Watch", key: "a/é" },
    { ...denied, operation: "Watch", key: "b" },
    { ...anonymous, operation: "DeleteRange", key: "b" },
    { ...anonymous, operation: "Put", malformed: true },
    { ...allowed, user: "root", operation: "Authenticate" },
    { user: "root", operation: "UserDelete", targetUser: "bob", verdict: "failed", error: "USER_NOT_FOUND" },
    { ...allowed, user: "root", operation: "UserChangePassword", targetUser: "root" },
  ]);
  assert.equal(fs.statSync(auditLog).mode & 0o777, 0o600);
});

test("a client's liveness probe is not recorded, but any other call with its metadata is", async (t) => {
  const auditLog = join(temporaryDirectory(t), "audit.log");
  await withUsers({ auditLog }, async ({ client }) => {
    const probe = { [LIVENESS_PROBE_HEADER]: "true" };
    await client.raw(livenessProbe.path, new Uint8Array(0), probe);
    await client.raw(livenessProbe.path, new Uint8Array(0));
    await client.raw(status.path, new Uint8Array(0), probe);
  });
  const operations = recordsOf(auditLog).map(({ operation }) => operation);
  assert.deepEqual(
    operations.filter((name) => name === "HealthCheck" || name === "Status"),
    ["HealthCheck", "Status"],
  );
});

test("logging continues at the same path after the file is renamed or truncated", { timeout: 120_000 }, async (t) => {
  const path = join(temporaryDirectory(t), "audit.log");
  const clock = new SteppedClock();
  const file = new AuditFile(path, clock, nullLogger);
  for (const [n, rotate] of [() => fs.renameSync(path, `${path}.1`), () => fs.truncateSync(path)].entries()) {
    file.append({ n });
    await advanceUntil(clock, () => recordsOf(path).length === 1);
    rotate();
  }
  file.append({ n: 2 });
  await file.close();
  assert.deepEqual(
    [`${path}.1`, path].map((name) => recordsOf(name).map(({ n }) => n)),
    [[0], [2]],
  );
  assert.equal(fs.statSync(path).mode & 0o777, 0o600);
});

test("a line that a crash cut off does not corrupt the next record", async (t) => {
  const path = join(temporaryDirectory(t), "audit.log");
  fs.writeFileSync(path, '{"ti');
  const file = new AuditFile(path, new SteppedClock(), nullLogger);
  file.append({ n: 1 });
  await file.close();
  assert.match(fs.readFileSync(path, "utf8"), /^\{"ti\n\{"time":.*"n":1\}\n$/);
});

test("while writes fail, 16 MiB of records are buffered, and further records are dropped and counted", {
  timeout: 120_000,
}, async (t) => {
  const directory = temporaryDirectory(t);
  const path = join(directory, "audit.log");
  const clock = new SteppedClock();
  const errors: string[] = [];
  const file = new AuditFile(path, clock, { ...nullLogger, error: (_, message) => errors.push(message) });
  fs.rmSync(directory, { recursive: true });
  for (let n = 0; n < 20; n++) file.append({ n, padding: "x".repeat(2 ** 20) });
  await advanceUntil(clock, () => errors.length === 2);
  fs.mkdirSync(directory);
  await advanceUntil(clock, () => recordsOf(path).length === 17);
  file.append({ n: 20 });
  await file.close();
  const records = recordsOf(path).map(({ n, operation, count }) => n ?? [operation, count]);
  assert.deepEqual(records, [...Array(16).keys(), ["AuditRecordsDropped", 4], 20]);
  assert.deepEqual(errors, ["audit log buffer is full; dropping records", "cannot write the audit log"]);
});

test("an unwritable path is refused at start", async (t) => {
  const directory = temporaryDirectory(t);
  const dataDir = join(directory, "data");
  for (const auditLog of [directory, join(directory, "missing", "audit.log")]) {
    assert.match(authProblems({ auditLog, dataDir }).join(), /--audit-log ".*" is not writable/);
    await assert.rejects(
      withUsers({ auditLog }, () => assert.fail("the server started")),
      { code: "CONFIG" },
    );
  }
  assert.deepEqual(authProblems({ auditLog: join(dataDir, "audit.log"), dataDir }), []);
});
