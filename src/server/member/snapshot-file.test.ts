import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { rangeRequest } from "../../shared/wire/range-request.ts";
import { AuthOperation } from "../state-machine/auth/change.ts";
import { clusterCommand } from "../state-machine/command.ts";
import { Keyspace, KeyspaceLoader } from "../state-machine/keyspace.ts";
import { type SnapshotHeader, snapshotPieces } from "./snapshot-file.ts";

function put(keyspace: Keyspace, key: string, value: string): void {
  const request = { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
  keyspace.apply(clusterCommand({ type: "put", request }));
}

/**
 * Encodes a snapshot, checks its sizes and digest, and loads it into a new keyspace. Calls `between` after each piece.
 */
function roundTrip(keyspace: Keyspace, between: () => void = () => undefined): Keyspace {
  const blobs: Buffer[] = [];
  const totals: number[] = [];
  let size = 0;
  for (const piece of snapshotPieces(keyspace, 0)) {
    between();
    if (piece === null) continue;
    assert.ok(piece.blob.length > 0 && piece.blob.length <= 256 * 1024);
    blobs.push(Buffer.from(piece.blob));
    size += piece.blob.length;
    totals.push(size + piece.remaining);
  }
  const body = Buffer.concat(blobs.slice(0, -1));
  assert.equal(body.length % 512, 0);
  assert.deepEqual(new Set(totals.slice(0, -1)), new Set([body.length]));
  assert.deepEqual(blobs.at(-1), createHash("sha256").update(body).digest());
  const { imageBytes } = JSON.parse(body.toString("utf8", 0, 512)) as SnapshotHeader;
  const loader = new KeyspaceLoader();
  loader.push(body.subarray(512, 512 + imageBytes));
  return loader.finish();
}

test("a snapshot file round-trips if its size is near the 256 KiB chunk boundary, and if a value exceeds gRPC's message limit", () => {
  for (const size of [0, 5 << 20, ...Array.from({ length: 80 }, (_, less) => 256 * 1024 - 512 - less)]) {
    const keyspace = new Keyspace();
    put(keyspace, "a", "x".repeat(size));
    assert.equal(roundTrip(keyspace).range(rangeRequest("a")).kvs[0]?.value.length, size);
  }
});

test("writes and compactions during the download do not change the snapshot", () => {
  const keyspace = new Keyspace();
  for (let i = 0; i < 30; i++) put(keyspace, `k${i % 10}`, String(i).repeat(30_000));
  const history = (of: Keyspace): unknown =>
    [11, 21, 0].map((revision) =>
      of.range(rangeRequest("k", { rangeEnd: "l", revision })).kvs.map(({ key, value }) => key + value),
    );
  const before = history(keyspace);
  const saved = roundTrip(keyspace, () => {
    for (let i = 0; i < 12; i++) put(keyspace, `k${i}`, "later");
    keyspace.apply(clusterCommand({ type: "compact", revision: keyspace.revision }));
    keyspace.sweep(1_000);
  });
  assert.equal(saved.revision, 31);
  assert.deepEqual(history(saved), before);
});

test("the file contains the users, but neither the alarms nor the cluster's token secret", () => {
  const keyspace = new Keyspace();
  for (const operation of [AuthOperation.userAdd, AuthOperation.userGrantRole, AuthOperation.enable])
    keyspace.apply(
      clusterCommand({ type: "auth", change: { operation, user: "root", role: "root", secret: "original" } }),
    );
  keyspace.apply(clusterCommand({ type: "alarm", action: "activate", memberId: 1n, alarm: 2 }));
  const { auth, alarms } = roundTrip(keyspace);
  assert.deepEqual([auth.isEnabled, auth.passwordOf("root"), alarms.list()], [true, "original", []]);
  assert.match(auth.secret, /^[\w-]{43}$/);
});
