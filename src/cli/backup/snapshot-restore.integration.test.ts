import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { gzipSync } from "node:zlib";
import { readDataDirectory } from "../../server/member/read-data-directory.ts";
import { seedStorage } from "../../server/member/seed-storage.ts";
import { nodeEnvironment } from "../../shared/node/environment.ts";
import { rangeRequest } from "../../shared/wire/range-request.ts";
import { type RestoredMember, restoreSnapshot, type SnapshotRestoreOptions } from "./snapshot-restore.ts";

/** Saved by etcdctl 3.7.4. Never regenerate it: every release must restore it. The root password is "fixture". */
const fixture = readFileSync(new URL("./testing/format-1.snapshot", import.meta.url));
const root = mkdtempSync(join(tmpdir(), "quorate-snapshot-"));
after(() => rmSync(root, { recursive: true, force: true }));

const newPath = (): string => join(mkdtempSync(join(root, "case-")), "new");
const urlsOf = (name: string): string[] => [`http://${name}:2380`];
const edited = (from: string, to: string): Buffer =>
  Buffer.from(fixture.toString("latin1").replace(from, to), "latin1");

function restore(content: Uint8Array | string, options: Partial<SnapshotRestoreOptions> = {}): Promise<RestoredMember> {
  const { name = "a" } = options;
  const path = newPath();
  writeFileSync(path, content);
  return restoreSnapshot(path, {
    name,
    dataDir: newPath(),
    initialAdvertisePeerUrls: urlsOf(name),
    initialCluster: [{ name, peerUrls: urlsOf(name) }],
    initialClusterToken: "test",
    warn: () => undefined,
    ...options,
  });
}

test("restoring a format 1 snapshot preserves its revisions, history, leases and users", async () => {
  const dataDir = newPath();
  await restore(fixture, { dataDir, bumpRevision: 0 });
  const { keyspace, findings } = await readDataDirectory(nodeEnvironment(), dataDir);
  const read = (key: string, revision = 0): unknown =>
    keyspace
      .range(rangeRequest(key, { revision }))
      .kvs.flatMap((kv) => [kv.value, kv.createRevision, kv.modRevision, kv.version, kv.lease]);
  assert.deepEqual([keyspace.revision, findings], [4, []]);
  assert.deepEqual(read("greeting"), ["world", 2, 3, 2, 0n]);
  assert.deepEqual(read("greeting", 2), ["hello", 2, 2, 1, 0n]);
  assert.deepEqual(read("leased"), ["yes", 4, 4, 1, 7n]);
  assert.equal(keyspace.leases.get(7n)?.ttl, 86_400);
  assert.deepEqual([keyspace.auth.isEnabled, keyspace.auth.users()], [true, ["root"]]);
});

test("a restored single-member cluster gets a clock-based revision; separately restored members of one cluster get the same revision", async (t) => {
  let now = Date.UTC(2040, 0);
  t.mock.method(Date, "now", () => ++now);
  const [first, second] = [await restore(fixture), await restore(fixture)];
  assert.ok(first.revision > 5e13 && second.revision > first.revision && second.revision < 1e14);
  assert.notEqual(first.clusterId, second.clusterId);

  const initialCluster = ["a", "b"].map((name) => ({ name, peerUrls: urlsOf(name) }));
  const warnings: string[] = [];
  const a = await restore(fixture, { initialCluster, warn: (text) => warnings.push(text) });
  const b = await restore(fixture, { initialCluster: initialCluster.toReversed(), name: "b" });
  assert.deepEqual([a.clusterId, a.revision], [b.clusterId, b.revision]);
  const [bumpRevision] = warnings.map((text) => Number(/--bump-revision (\d+)/.exec(text)?.[1]));
  assert.equal(warnings.length, 1);
  assert.match(warnings[0] ?? "", /fencing tokens can repeat/);
  const advised = await restore(fixture, { initialCluster, bumpRevision });
  assert.ok(advised.revision > second.revision);
  const otherFile = await restore(edited("world", "WORLD"), { initialCluster, skipHashCheck: true });
  assert.equal(new Set([a, advised, otherFile].map(({ clusterId }) => clusterId)).size, 3);
});

test("unusable input is refused before anything is written", async () => {
  const cases: [Uint8Array | string, RegExp, Partial<SnapshotRestoreOptions>?][] = [
    ["", /\(0 bytes\) has no snapshot header/],
    [fixture.subarray(0, 544), /truncated: it has 544 bytes, expected 1056/],
    [fixture.subarray(0, 600), /truncated/, { skipHashCheck: true }],
    [fixture.subarray(0, -32), /truncated/],
    [Buffer.concat([fixture, fixture]), /too long/],
    [edited("world", "WORLD"), /expected sha256 \w{64}, got \w{64}/],
    [Buffer.from(fixture).fill(0, 0, 512), /expected sha256/],
    [edited("QKEY", "XKEY"), /damaged.*use another copy/, { skipHashCheck: true }],
    [edited('"format":1', '"format":2'), /format 2.*use the release that wrote it/],
    ['{"quorate":"backup","format":2}\n', /run quorate restore/],
    [gzipSync(fixture), /gunzip/],
    [fixture, /--bump-revision is 8000000000000000, but the limit/, { bumpRevision: 8e15 }],
    [fixture, /unknown engine/, { engine: "other" }],
  ];
  for (const [content, message, options] of cases) {
    const dataDir = newPath();
    await assert.rejects(restore(content, { dataDir, ...options }), message);
    assert.equal(existsSync(dataDir), false);
  }
  assert.equal((await restore(fixture.subarray(0, -32), { skipHashCheck: true })).keys, 2);
});

test("the members of one restore share a token secret, and other restores of the same file get different secrets", async () => {
  const secretOf = async (options: Partial<SnapshotRestoreOptions>): Promise<string> => {
    const dataDir = newPath();
    await restore(fixture, { dataDir, bumpRevision: 100, ...options });
    return (await readDataDirectory(nodeEnvironment(), dataDir)).keyspace.auth.secret;
  };
  const initialCluster = ["a", "b"].map((name) => ({ name, peerUrls: urlsOf(name) }));
  const first = await secretOf({ initialCluster });
  assert.equal(await secretOf({ initialCluster, name: "b" }), first);
  const others = [await secretOf({ initialCluster, bumpRevision: 200 }), await secretOf({}), await secretOf({})];
  assert.equal(new Set([first, ...others]).size, 4);
});

test("a member refuses the directory of an interrupted restore; the restore can be repeated, but does not overwrite a finished one", async () => {
  const dataDir = newPath();
  for (const name of ["lost+found", "quorate-restore.tmp/snapshots"])
    mkdirSync(join(dataDir, name), { recursive: true });
  const identity = { clusterId: 1n, memberId: 1n, engine: "raft" };
  await assert.rejects(
    seedStorage(nodeEnvironment(), dataDir, { identity }, async () => null),
    /unfinished restore/,
  );
  await restore(fixture, { dataDir, bumpRevision: 100 });
  await assert.rejects(restore(fixture, { dataDir }), /is not empty/);
  assert.deepEqual(readdirSync(dataDir).sort(), ["identity", "log", "lost+found", "snapshots", "tail"]);
  const { keyspace } = await readDataDirectory(nodeEnvironment(), dataDir);
  assert.deepEqual([keyspace.revision, keyspace.compactRevision], [104, 104]);
});
