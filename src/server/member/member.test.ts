import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { freeUrl } from "../../../test/support/ports.ts";
import { encodeCommand } from "../state-machine/command.ts";
import type { CommandResult } from "../state-machine/keyspace.ts";
import type { RunningMember } from "./assemble.ts";
import { startMember } from "./member.ts";
import type { MemberOptions } from "./member-options.ts";

/** Occupies an ephemeral port until the returned server is closed. */
function occupyPort(): Promise<{ server: Server; port: number }> {
  return new Promise((resolve) => {
    const server = createServer();
    server.listen(0, "127.0.0.1", () => {
      const address = server.address();
      assert.ok(address !== null && typeof address === "object");
      resolve({ server, port: address.port });
    });
  });
}

function until(member: RunningMember, condition: () => boolean): Promise<void> {
  return new Promise((resolve) => {
    const stop = member.replica.onStatusChange(() => {
      if (!condition()) return;
      stop();
      resolve();
    });
    if (condition()) resolve();
  });
}

function optionsOf(directory: string, name: string, peerUrl: string): Omit<MemberOptions, "initialCluster"> {
  return {
    name,
    dataDir: join(directory, name),
    listenClientUrls: ["http://127.0.0.1:0"],
    advertiseClientUrls: ["http://127.0.0.1:1"],
    listenPeerUrls: [peerUrl],
    initialAdvertisePeerUrls: [peerUrl],
    initialClusterState: "new",
    initialClusterToken: "test",
    // A sync that takes two election timeouts counts as a disk stall, during which membership changes are refused.
    electionMs: 3_000,
    logger: { debug() {}, info() {}, warn() {}, error() {} },
  };
}

test("a member whose first start failed before it received the log joins on its next start", async () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-member-"));
  const [first, second] = [await freeUrl(), await freeUrl()];
  const a = { name: "a", peerUrls: [first] };
  const b = { name: "b", peerUrls: [second] };
  const firstMember = await startMember({ ...optionsOf(directory, "a", first), initialCluster: [a] });
  const stops = [() => firstMember.stop({ handOver: false })];
  const taken = await occupyPort();
  try {
    await until(firstMember, () => firstMember.replica.status().engine.settled);
    await firstMember.replica.changeMembership({ type: "add", peerUrls: [second], learner: true });
    const options: MemberOptions = {
      ...optionsOf(directory, "b", second),
      initialCluster: [a, b],
      initialClusterState: "existing",
    };
    // This start fails after it has created the data directory.
    await assert.rejects(
      startMember({ ...options, listenClientUrls: [`http://127.0.0.1:${taken.port}`] }),
      /the port is in use/,
    );
    const joined = await startMember(options);
    stops.unshift(() => joined.stop({ handOver: false }));
    await until(joined, () => joined.replica.keyspace.members.get(joined.memberId) !== null);
    assert.equal(joined.clusterId, firstMember.clusterId);
  } finally {
    taken.server.close();
    for (const stop of stops) await stop();
    rmSync(directory, { recursive: true });
  }
});

test("a member refuses to bootstrap if another cluster is running at the --initial-cluster addresses", async () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-member-"));
  const [first, second] = [await freeUrl(), await freeUrl()];
  const a = { name: "a", peerUrls: [first] };
  const b = { name: "b", peerUrls: [second] };
  const firstMember = await startMember({ ...optionsOf(directory, "a", first), initialCluster: [a] });
  try {
    await until(firstMember, () => firstMember.replica.keyspace.members.get(firstMember.memberId)?.name === "a");
    const start = (): Promise<RunningMember> =>
      startMember({ ...optionsOf(directory, "b", second), initialCluster: [a, b] });
    await assert.rejects(start(), {
      code: "CONFIG",
      message: /member add b --peer-urls=.*--initial-cluster-state existing/,
    });
    await firstMember.replica.changeMembership({ type: "add", peerUrls: [second], learner: true });
    await assert.rejects(start(), {
      code: "CONFIG",
      message: /is waiting for .*: start it with --initial-cluster-state existing/,
    });
    assert.equal(
      existsSync(join(directory, "b")),
      false,
      "no data directory may be created, because it would belong to a different cluster",
    );
  } finally {
    await firstMember.stop({ handOver: false });
    rmSync(directory, { recursive: true });
  }
});

test("members whose addresses all changed at once reconnect through the new --initial-cluster URLs", async () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-member-"));
  let members: RunningMember[] = [];
  try {
    for (const _ of ["here", "there"]) {
      const urls = [await freeUrl(), await freeUrl(), await freeUrl()];
      const initialCluster = urls.map((url, at) => ({ name: `m${at}`, peerUrls: [url] }));
      const start = (url: string, at: number): Promise<RunningMember> =>
        startMember({ ...optionsOf(directory, `m${at}`, url), initialCluster });
      members = await Promise.all(urls.map(start));
      await Promise.all(members.map((member) => until(member, () => member.replica.status().engine.leader !== 0n)));
      for (const member of members.splice(0)) await member.stop({ handOver: false });
    }
  } finally {
    for (const member of members) await member.stop({ handOver: false });
    rmSync(directory, { recursive: true });
  }
});

test("a damaged member is repaired from its peers even if --initial-cluster does not list them", async () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-member-"));
  const urls = [await freeUrl(), await freeUrl(), await freeUrl()];
  const initialCluster = urls.map((url, at) => ({ name: `m${at}`, peerUrls: [url] }));
  const options = urls.map((url, at) => optionsOf(directory, `m${at}`, url));
  const members = await Promise.all(options.map((memberOptions) => startMember({ ...memberOptions, initialCluster })));
  try {
    const [first, last] = [members[0], members.pop()];
    assert.ok(first !== undefined && last !== undefined);
    await until(last, () => last.replica.keyspace.members.list().every(({ name }) => name !== ""));
    await last.stop();
    const log = join(directory, "m2", "log");
    const path = join(log, readdirSync(log).findLast((name) => name.endsWith(".log")) ?? "");
    const content = readFileSync(path);
    // Corrupt the first published client URL. Other entries follow it, so the damage is not a torn tail.
    content.fill(0, content.indexOf("http://127.0.0.1:1"), content.indexOf("http://127.0.0.1:1") + 4);
    writeFileSync(path, content);
    const alone = initialCluster.slice(2);
    const restarted = await startMember({ ...(options[2] as MemberOptions), initialCluster: alone });
    members.push(restarted);
    await until(restarted, () => restarted.replica.keyspace.members.list().length === 3);
  } finally {
    for (const member of members) await member.stop({ handOver: false });
    rmSync(directory, { recursive: true });
  }
});

test("a stopping leader transfers leadership unless handOver is false", async () => {
  for (const handOver of [true, false]) {
    const directory = mkdtempSync(join(tmpdir(), "quorate-member-"));
    const urls = [await freeUrl(), await freeUrl()];
    const initialCluster = urls.map((url, at) => ({ name: `m${at}`, peerUrls: [url] }));
    const members = await Promise.all(
      urls.map((url, at) => startMember({ ...optionsOf(directory, `m${at}`, url), initialCluster })),
    );
    try {
      const isSettledLeader = (member: RunningMember): boolean => {
        const { role, settled } = member.replica.status().engine;
        return role === "leader" && settled;
      };
      const leader = await Promise.any(
        members.map((member) => until(member, () => isSettledLeader(member)).then(() => member)),
      );
      let transfers = 0;
      leader.replica.transferLeadership = async () => {
        transfers++;
      };
      await leader.stop({ handOver });
      assert.equal(transfers, handOver ? 1 : 0);
    } finally {
      for (const member of members) await member.stop({ handOver: false });
      rmSync(directory, { recursive: true });
    }
  }
});

test("metrics count fsyncs, and proposals and reads that time out", async () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-member-"));
  const peerUrl = await freeUrl();
  const member = await startMember({
    ...optionsOf(directory, "a", peerUrl),
    initialCluster: [{ name: "a", peerUrls: [peerUrl] }],
  });
  const { replica, clientAddresses } = member;
  const count = async (name: string): Promise<number> => {
    const page = await fetch(`http://127.0.0.1:${clientAddresses[0]?.port}/metrics`);
    const line = (await page.text()).split("\n").find((text) => text.startsWith(`${name} `));
    return Number(line?.slice(name.length));
  };
  const lease = (id: bigint, timeoutMs: number): Promise<CommandResult> => {
    const command = encodeCommand({ type: "leaseGrant", id, ttl: 600 });
    return new Promise((resolve) => replica.propose(command, resolve, { timeoutMs }));
  };
  try {
    assert.notEqual((await lease(1n, 10_000)).type, "error");
    assert.ok((await count("etcd_disk_wal_fsync_duration_seconds_count")) > 0);
    assert.equal(await count("etcd_server_proposals_failed_total"), 0);
    assert.equal(await count("etcd_server_slow_read_indexes_total"), 0);
    // A voter can be added only after this member has published its name.
    await until(member, () => replica.keyspace.members.get(member.memberId)?.name === "a");
    // Adding a voter that never starts makes the quorum of two unreachable.
    await replica.changeMembership({ type: "add", peerUrls: [await freeUrl()], learner: false });
    assert.equal((await lease(2n, 50)).type, "error");
    const error = await new Promise((resolve) => replica.linearize(resolve, { timeoutMs: 50 }));
    assert.notEqual(error, null);
    assert.equal(await count("etcd_server_proposals_failed_total"), 1);
    assert.equal(await count("etcd_server_slow_read_indexes_total"), 1);
  } finally {
    await member.stop({ handOver: false });
    rmSync(directory, { recursive: true });
  }
});
