/** Tests members on a frozen file system. The test creates that file system in a file, which needs root. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { start } from "../../src/api/start.ts";
import { GuardedDisk } from "../../src/server/member/disk/guarded-disk.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually, within } from "../support/eventually.ts";

const until = (what: string, check: () => unknown) => eventually(what, check, { withinMs: 30_000 });
const folder = mkdtempSync(join(tmpdir(), "quorate-frozen-"));
const mount = join(folder, "disk");
const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin:/sbin` };
const run = (command: string, ...args: string[]) => execFileSync(command, args, { env, stdio: "pipe" });

/** Returns false once the file system is mounted, and otherwise the reason to skip the tests. */
function mountFileSystem(): string | false {
  try {
    const image = join(folder, "disk.img");
    mkdirSync(mount);
    run("truncate", "-s", "1G", image);
    run("mkfs.ext4", "-qF", image);
    run("mount", "-o", "loop", image, mount);
    return false;
  } catch {
    return "needs root, loop devices and mkfs.ext4";
  }
}

const skip = mountFileSystem();
after(() => {
  if (!skip) run("umount", "--lazy", mount);
  rmSync(folder, { recursive: true });
});

async function whileFrozen(work: () => Promise<void>): Promise<void> {
  assert.notEqual(statSync(mount).dev, statSync(folder).dev, "only the test's own file system may be frozen");
  // The guard thaws when its input closes, which also happens if this process is killed, or after a minute if it hangs.
  const script = 'timeout 60 cat; fsfreeze --unfreeze "$0"';
  const guard = spawn("sh", ["-c", script, mount], { env, detached: true, stdio: ["pipe", "ignore", "ignore"] });
  const thawed = once(guard, "exit");
  try {
    run("fsfreeze", "--freeze", mount);
    await within("the work on the frozen file system", 50_000, work());
  } finally {
    guard.stdin.end();
    await thawed;
  }
}

async function probe(member, path: string): Promise<string> {
  const response = await fetch(`http://${member.endpoint}/${path}`);
  return `${response.status} ${await response.text()}`;
}

/** Restarts the member with its data and its log files on the test's file system. */
async function moveToMount(cluster, member): Promise<() => string> {
  const target = mkdtempSync(join(mount, "m"));
  const [dataDir, log] = [join(target, "data"), join(target, "log")];
  await member.end("SIGTERM");
  run("mv", member.settings.dataDir, dataDir);
  const flags = [`--log-outputs=stderr,${log}`, "--enable-log-rotation", `--audit-log=${target}/audit`];
  Object.assign(member.settings, { dataDir, flags });
  member.start();
  await cluster.ready();
  return () => readFileSync(log, "utf8");
}

describe("on a frozen file system", { skip }, () => {
  test("an idle member fails /readyz, logs the stall, keeps serving reads and recovers", async (t) => {
    const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate" });
    t.after(() => cluster.stop());
    const member = cluster.member(0);
    const logFile = await moveToMount(cluster, member);
    await member.client.put("a", "1");
    await whileFrozen(async () => {
      assert.match(await probe(member, "readyz"), /^503 .*\[-\]disk failed: the disk of \S+ is stalled/s);
      assert.match(await probe(member, "health"), /^503 .*DISK ERROR/);
      assert.match(await probe(member, "livez"), /^200/);
      assert.match(await probe(member, "readyz?exclude=disk"), /^200/);
      assert.equal((await member.client.get("a")).kvs.length, 1);
      await until("the stall is logged", () => assert.match(member.log, /is stalled/));
    });
    await until("the member is ready", async () => assert.match(await probe(member, "readyz"), /^200/));
    assert.match(await probe(member, "metrics"), /etcd_server_healthcheck\{name="disk",type="readyz"\} 1/);
    await until("the log file is complete", () => assert.match(logFile(), /is stalled.*responds again/s));
  });

  test("a leader steps down and fails /readyz, while the others keep writing", async (t) => {
    const cluster = await ClusterUnderTest.start({ target: "quorate" });
    t.after(() => cluster.stop());
    const [member, other] = cluster.members;
    await moveToMount(cluster, member);
    const { header } = await member.client.status();
    await until("the member leads", async () => {
      const leader = await cluster.leader();
      if (leader === member) return;
      const body = JSON.stringify({ targetID: String(header.memberId) });
      await fetch(`http://${leader.endpoint}/v3/maintenance/transfer-leadership`, { method: "POST", body });
      assert.fail("another member leads");
    });
    await whileFrozen(async () => {
      await until("a write succeeds", () => other.client.put("a", "1"));
      await cluster.leader(cluster.others(member));
      await until("a write succeeds", () => other.client.put("a", "2"));
      assert.match(await probe(member, "readyz"), /^503 .*\[-\]disk failed/s);
      assert.match(await probe(member, "livez"), /^200/);
    });
    await until("the member is ready", async () => assert.match(await probe(member, "readyz"), /^200/));
  });

  test("an embedded member serves reads and renews leases while a write waits", async () => {
    await using q = await start({ dataDir: join(mount, "embedded"), sessionTtlMs: 2_000 });
    const hold = await q.lock("a").acquire();
    for (let n = 0; n < 50; n++) await q.kv.put("a", "1");
    await whileFrozen(async () => {
      // The timeout is twice the session's TTL.
      await assert.rejects(q.kv.put("b", "2", { timeoutMs: 4_000 }), { code: "OUTCOME_UNKNOWN" });
      assert.equal((await q.kv.get("a"))?.value, "1");
      assert.ok(!hold.signal.aborted);
    });
    await q.kv.put("b", "3");
  });

  test("stalled calls leave a thread of the pool for other work", async () => {
    const disk = new GuardedDisk();
    const names = ["0000000000000001.log", "a", "b", "c", "d", "e"];
    const files = await Promise.all(names.map((name) => disk.open(join(mount, name), "create")));
    const append = () => Promise.all(files.map((file) => file.append([Buffer.from("x")], 0)));
    await append();
    let appended: Promise<unknown> | undefined;
    await whileFrozen(async () => {
      appended = append();
      await new Promise(setImmediate);
      await lookup("localhost");
    });
    await appended;
    for (const file of files) await file.close();
  });

  test("the directory lock waits without blocking the event loop", async () => {
    const disk = new GuardedDisk();
    const [first, second] = [mkdtempSync(join(mount, "l")), mkdtempSync(join(mount, "l"))];
    const held = await disk.lock(first);
    const calls: Promise<unknown>[] = [];
    let settled = 0;
    await whileFrozen(async () => {
      calls.push(
        held.release().finally(() => settled++),
        disk.lock(second).then((lock) => lock.release().finally(() => settled++)),
      );
      await lookup("localhost");
      assert.equal(settled, 0);
    });
    await Promise.all(calls);
  });
});
