/**
 * Tests changing the peer URLs of members while another member is down. Runs complete members, with no random faults.
 */
import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { encodeCommand } from "../../server/state-machine/command.ts";
import { settle } from "../virtual/testing/settle.ts";
import { drawPlan } from "./plan/draw.ts";
import type { WorldMember } from "./world/member.ts";
import { World } from "./world/world.ts";

/**
 * Changes a member's peer URL as an operator would: updates it in the cluster, stops the member, and restarts it with
 * the new URL.
 */
async function changePeerUrl(world: World, member: WorldMember): Promise<void> {
  const peerUrl = `http://${member.name}:2390`;
  const { leader } = world;
  const command = encodeCommand({ type: "memberUpdate", id: member.id, peerUrls: [peerUrl] });
  let resultType = "";
  leader?.enter(() => leader.replica?.propose(command, ({ type }) => (resultType = type)));
  await until(world, () => resultType === "done");
  member.supervised = false;
  member.terminate();
  await until(world, () => member.state === "down");
  member.options = { ...member.options, listenPeerUrls: [peerUrl], initialAdvertisePeerUrls: [peerUrl] };
  member.start();
  await until(world, () => member.serving && world.leader !== null && isCaughtUp(world, member));
}

function isCaughtUp(world: World, member: WorldMember): boolean {
  return member.serving && member.replica?.status().engine.applied === world.observer.reference.index;
}

async function until(world: World, condition: () => boolean): Promise<void> {
  const conditionMet = await world.timeline.run(20_000, () => world.violation !== null || condition());
  assert.equal(world.violation, null);
  assert.ok(
    conditionMet,
    `the condition did not hold within 20 s; the trace ends with:\n${world.trace.lines.slice(-30).join("\n")}`,
  );
}

suite("changing peer URLs", () => {
  for (const seed of [1, 2]) {
    test(`a member that was down while all other peer URLs changed reconnects and catches up (seed ${seed})`, async () => {
      const plan = drawPlan(seed, { members: 3, faults: [] });
      const world = new World({ plan, settle, keepLines: 10_000 });
      const [first, second, absent] = world.members;
      assert.ok(first !== undefined && second !== undefined && absent !== undefined);
      await until(world, () => world.leader !== null && world.members.every((member) => isCaughtUp(world, member)));
      absent.die(false);
      await until(world, () => world.leader !== null && world.leader !== absent);
      for (const member of [first, second]) await changePeerUrl(world, member);
      absent.start();
      await until(world, () => absent.serving && isCaughtUp(world, absent));
      assert.deepEqual(
        absent.replica?.status().connected.toSorted((a, b) => (a < b ? -1 : 1)),
        [first.id, second.id].sort((a, b) => (a < b ? -1 : 1)),
      );
    });
  }
});
