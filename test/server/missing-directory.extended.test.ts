/** Tests served members whose data directories are deleted while they run. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { start } from "../../src/api/start.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";

const until = (what: string, check: () => unknown) => eventually(what, check, { withinMs: 30_000 });
const BIN = join(import.meta.dirname, "../../bin/quorate");
const quorate = (...args: string[]) => promisify(execFile)(process.execPath, [BIN, ...args]);
const remove = (member) => rmSync(member.settings.dataDir, { recursive: true, maxRetries: 3 });
const exits = (member) => until(`${member.name} exits`, () => assert.ok(!member.isRunning));

async function startCluster(t, size: number) {
  const cluster = await ClusterUnderTest.start({ size, target: "quorate" });
  t.after(() => cluster.stop());
  await cluster.member(0).client.put("a", "kept");
  return cluster;
}

/** Saves a snapshot of the member, stops it, and restores the snapshot. */
async function assertRestorable(member) {
  const { dataDir } = member.settings;
  await quorate("snapshot", "save", `${dataDir}.snap`, `--endpoints=${member.endpoint}`);
  await member.end("SIGTERM");
  assert.match(member.log, /exit code 0/);
  assert.doesNotMatch(member.log, /could not stop cleanly|write-ahead log failed/);
  await quorate("snapshot", "restore", `${dataDir}.snap`, `--data-dir=${dataDir}`);
  await using restored = await start({ dataDir });
  assert.equal((await restored.kv.get("a"))?.value, "kept");
}

test("a single member refuses writes, fails /readyz and can still be saved", async (t) => {
  const member = (await startCluster(t, 1)).member(0);
  remove(member);
  await assert.rejects(member.client.put("a", "lost"), /were deleted, moved or replaced/);
  const ready = await fetch(`http://${member.endpoint}/readyz`);
  assert.equal(ready.status, 503);
  assert.match(await ready.text(), /\[-\]disk failed: files of the data directory .* were deleted/);
  assert.equal((await fetch(`http://${member.endpoint}/livez`)).status, 200);
  await assertRestorable(member);
});

test("a follower no longer counts toward the quorum, and exits with the remedy", async (t) => {
  const cluster = await startCluster(t, 3);
  const leader = await cluster.leader();
  const [follower, other] = cluster.others(leader);
  await other.end("SIGKILL");
  remove(follower);
  await assert.rejects(leader.client.put("a", "lost", { timeoutMs: 3_000 }));
  await until("the cause is logged", () => assert.match(follower.log, /were deleted, moved or replaced/));
  other.start();
  await exits(follower);
  assert.match(follower.log, /quorate member remove and quorate member add/);
});

test("a leader transfers leadership and exits, and the last leader keeps the data readable", async (t) => {
  const cluster = await startCluster(t, 3);
  const first = await cluster.leader();
  remove(first);
  await exits(first);
  const rest = cluster.others(first);
  const last = await cluster.leader(rest);
  await last.client.put("b", "written");
  for (const member of rest) remove(member);
  await until("the cause is logged", () => assert.match(last.log, /may hold the last copy/));
  await assertRestorable(last);
});
