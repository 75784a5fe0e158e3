/** A leader is replaced if its own uplink is slow, and kept if another leader would be no faster. Times are virtual. */
import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { engines } from "../../server/consensus/engines.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { putRequest } from "./clients/kv-client.ts";
import { Workload } from "./clients/workload.ts";
import { drawPlan } from "./plan/draw.ts";
import { withThinLinks } from "./plan/draw-thin-links.ts";
import type { ClusterPlan } from "./plan/plan.ts";
import { settle } from "./settle.ts";
import type { WorldMember } from "./world/member.ts";
import { World } from "./world/world.ts";

async function start(engine: string, settings: Partial<ClusterPlan> = {}) {
  const { thinLinks: _, ...plan } = withThinLinks(drawPlan(1, { engine, faults: [] }));
  const defaults = { members: 3, snapshotCount: 100_000, minDelayMs: 15, maxDelayMs: 15 };
  const cluster = { ...plan.cluster, ...defaults, ...settings };
  const world = new World({ plan: { ...plan, cluster }, settle, keepLines: 10_000 });
  const workload = new Workload(world);
  world.network.bufferBytes = 64_000_000;
  await world.timeline.run(4_000);
  const leader = world.leader ?? assert.fail("there is no leader");
  let keys = 0;
  let written = 0;

  function throttle(from: WorldMember, receivers: readonly WorldMember[] = world.members): void {
    for (const to of receivers) world.network.link(from.name, to.name).bytesPerMs = 10;
  }

  function put(member: WorldMember, bytes: number): void {
    const caller = workload.caller();
    caller.pin(world.linkToMember(member));
    const request = putRequest(byteStringOfText(`k${keys++}`), byteStringOfText("x".repeat(bytes)));
    caller.call({ type: "put", request }, ({ type }) => {
      if (type === "succeeded" && world.leader !== leader) written++;
    });
  }

  const followers = world.members.filter((member) => member !== leader);

  async function expectReplacement(bytes: number): Promise<void> {
    for (let second = 0; second < 15; second++) {
      put(followers[second % 2] as WorldMember, bytes);
      if (await world.timeline.run(1_000, () => written >= 2)) break;
    }
    assert.equal(world.violation, null);
    assert.ok(written >= 2, `${written} writes succeeded under another leader`);
    assert.match(world.trace.lines.join("\n"), /arriving slowly for \d+ ms, at [\d.]+ kB\/s: a quorum has faster/);
  }

  /** Writes a value that takes 12 s. The followers must receive it without losing their leader. */
  async function expectCommit(): Promise<void> {
    const replicas = followers.map(({ replica }) => replica ?? assert.fail("a member is down"));
    const counts = () => replicas.map(({ counters }) => counters.leaderChanges);
    const before = counts();
    const target = Math.max(...replicas.map(({ keyspace }) => keyspace.keyCount)) + 1;
    put(world.leader ?? assert.fail("there is no leader"), 120_000);
    assert.ok(await world.timeline.run(15_000, () => replicas.every(({ keyspace }) => keyspace.keyCount === target)));
    assert.equal(world.violation, null);
    assert.deepEqual(counts(), before);
    assert.match(world.trace.lines.join("\n"), /arriving slowly .* keeps waiting/);
  }

  return { world, leader, followers, throttle, expectReplacement, expectCommit };
}

for (const engine of engines.keys()) {
  suite(`${engine} at 10 kB/s`, () => {
    test("a leader with a slow uplink is replaced", async () => {
      const { leader, throttle, expectReplacement } = await start(engine);
      throttle(leader);
      await expectReplacement(100_000);
    });

    test("a large value commits without an election when all links are slow", async () => {
      const { world, throttle, expectCommit } = await start(engine);
      for (const member of world.members) throttle(member);
      await expectCommit();
    });
  });
}

test("a series of frames of 3 s ends a leadership too, but an equally slow successor is kept", async () => {
  const { world, leader, followers, throttle, expectReplacement, expectCommit } = await start("raft");
  throttle(leader);
  await expectReplacement(30_000);
  for (const { name } of followers) world.network.link(leader.name, name).heal();
  await world.timeline.run(3_000);
  throttle(world.leader ?? assert.fail("there is no leader"));
  await expectCommit();
});

test("the only follower on a slow link keeps its leader", async () => {
  const { leader, followers, throttle, expectCommit } = await start("zab");
  throttle(leader, followers.slice(1));
  await expectCommit();
});

test("followers keep a slow leader if a flexible quorum needs it", async () => {
  const { leader, throttle, expectCommit } = await start("paxos", { phase2Quorum: 3 });
  throttle(leader);
  await expectCommit();
});
