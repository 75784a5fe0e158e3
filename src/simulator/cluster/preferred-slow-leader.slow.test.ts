/** A preferred leader on a slow link is replaced, and returns only after a delay. Times are virtual. */
import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { engines } from "../../server/consensus/engines.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { putRequest } from "./clients/kv-client.ts";
import { Workload } from "./clients/workload.ts";
import { drawPlan } from "./plan/draw.ts";
import { withThinLinks } from "./plan/draw-thin-links.ts";
import { settle } from "./settle.ts";
import type { WorldMember } from "./world/member.ts";
import { World } from "./world/world.ts";

const BYTES_PER_MS = 10;

/** Starts members with the priorities 0, 1, 2, 0 and 1, and slows the uplink of the third once it leads. */
async function start(engine: string, members = 3) {
  const { thinLinks: _, ...plan } = withThinLinks(drawPlan(1, { engine, faults: [] }));
  const cluster = { ...plan.cluster, members, priorities: true, snapshotCount: 100_000, minDelayMs: 5, maxDelayMs: 5 };
  const clients = { ...plan.workload, patienceMs: 5_000 };
  const world = new World({ plan: { ...plan, cluster, workload: clients }, settle, keepLines: 10_000 });
  const workload = new Workload(world);
  world.network.bufferBytes = 64_000_000;
  const preferred = world.members[2] as WorldMember;
  const leads = () => world.leader === preferred;
  assert.ok(await world.timeline.run(15_000, leads));
  await world.timeline.run(1_000);
  for (const { name } of world.members) world.network.link(preferred.name, name).bytesPerMs = BYTES_PER_MS;
  const follower = world.members[0] as WorldMember;

  function send(frameMs: number, done: (outcome: string) => void): void {
    const caller = workload.caller();
    caller.pin(world.linkToMember(follower));
    const request = putRequest(byteStringOfText("k"), byteStringOfText("x".repeat(frameMs * BYTES_PER_MS)));
    caller.call({ type: "put", request }, ({ type }) => done(type));
  }

  async function expectWrites(count: number, frameMs: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      let outcome = "";
      send(frameMs, (type) => (outcome = type));
      await world.timeline.run(6_000, () => outcome !== "");
      assert.equal(outcome, "succeeded");
    }
    assert.equal(world.violation, null);
  }

  /** Sends a value every `intervalMs` until another member leads. */
  async function expectReplacement(frameMs: number, intervalMs: number, withinMs: number): Promise<void> {
    const isReplaced = () => world.leader !== null && !leads();
    for (const end = world.timeline.now + withinMs; !isReplaced(); await world.timeline.run(intervalMs, isReplaced)) {
      assert.ok(world.timeline.now < end, "the leader was kept");
      send(frameMs, () => {});
    }
  }

  const leaderChanges = () => (follower.replica ?? assert.fail("a member is down")).counters.leaderChanges;
  return { world, preferred, leads, leaderChanges, expectWrites, expectReplacement };
}

for (const engine of engines.keys()) {
  suite(`a preferred leader of ${engine} at 10 kB/s`, () => {
    test("is replaced once, although each write is in time", async () => {
      const { world, leaderChanges, expectWrites, expectReplacement } = await start(engine);
      const before = leaderChanges();
      await expectReplacement(3_600, 3_800, 20_000);
      await world.timeline.run(8_000);
      const replaced = leaderChanges();
      assert.ok(replaced > before);
      await expectWrites(10, 3_600);
      await world.timeline.run(20_000);
      assert.equal(leaderChanges(), replaced);
    });

    test("returns a minute after it was replaced, and the next priority leads until then", async () => {
      const { world, leads, expectWrites, expectReplacement } = await start(engine);
      await expectReplacement(10_000, 5_000, 10_000);
      assert.match(world.trace.lines.join("\n"), /its priority of 2 is suspended for 1 min/);
      assert.equal(await world.timeline.run(50_000, leads), false);
      assert.equal(world.leader, world.members[1]);
      await expectWrites(2, 10_000);
      assert.ok(await world.timeline.run(20_000, leads));
    });
  });
}

test("one of five members that restarts during its suspension leads again at once", async () => {
  const { world, preferred, leads, expectReplacement } = await start("raft", 5);
  await expectReplacement(10_000, 5_000, 10_000);
  assert.equal(await world.timeline.run(20_000, leads), false);
  preferred.die(false);
  await world.timeline.run(500);
  preferred.start();
  assert.ok(await world.timeline.run(5_000, leads));
  assert.equal(world.violation, null);
});
