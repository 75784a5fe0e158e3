/**
 * Writes large values over links of limited bandwidth, and checks after each that writes resume. Unlike in liveness.ts,
 * the links stay slow, so work that is abandoned and repeated never completes.
 */
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { Caller } from "./clients/caller.ts";
import { putRequest } from "./clients/kv-client.ts";
import type { Workload } from "./clients/workload.ts";
import { describeStall } from "./describe-stall.ts";
import type { LargeValue, ThinLinksPlan } from "./plan/plan.ts";
import type { WorldMember } from "./world/member.ts";
import type { World } from "./world/world.ts";

/** The time allowed for lookups, reconnections and elections. */
const BASE_BOUND_MS = 30_000;
/** A value may be forwarded, replicated, reported in a promise, replicated again and sent in a snapshot. */
const TRANSFERS_PER_VALUE = 5;
const RETRY_MS = 500;

export async function checkThinLinks(world: World, workload: Workload, plan: ThinLinksPlan): Promise<void> {
  const { network, members, timeline } = world;
  let boundMs = BASE_BOUND_MS;
  const expectWrites = (at: readonly WorldMember[]): Promise<void> => writesResume(world, workload, at, boundMs);
  await expectWrites(members);
  // Members that had to wait for each other's names may not all be connected yet.
  await timeline.run(plan.lookupMs, () => world.violation !== null);
  network.bufferBytes = plan.bufferBytes;
  for (const from of members)
    for (const to of members) network.link(from.machine.host, to.machine.host).bytesPerMs = plan.bytesPerMs;
  for (const { bytes, fault, faultAt } of plan.values) {
    if (world.violation !== null) return;
    const transferMs = bytes / plan.bytesPerMs;
    boundMs += TRANSFERS_PER_VALUE * transferMs;
    world.trace.note("world", `a value of ${bytes} bytes is written at ${plan.bytesPerMs} bytes/ms`);
    put(workload.caller(), bytes, () => {});
    await timeline.run(faultAt * transferMs, () => world.violation !== null);
    const { leader } = world;
    if (fault !== null && leader !== null) {
      inject(world, leader, fault);
      await expectWrites(members.filter((member) => member !== leader));
      leader.resume();
      if (leader.state === "down") leader.start();
    }
    await expectWrites(members);
  }
}

function inject({ members, network }: World, leader: WorldMember, fault: NonNullable<LargeValue["fault"]>): void {
  if (fault === "pause") leader.pause();
  else if (fault === "kill") leader.die(false);
  else for (const peer of members) network.reset(leader.machine.host, peer.machine.host);
}

function put(caller: Caller, bytes: number, done: (succeeded: boolean) => void): void {
  const value = byteStringOfText(`#${caller.recorder.nextId}#`.padEnd(bytes, "x"));
  const request = putRequest(byteStringOfText(`probe/thin/${caller.recorder.nextId}`), value);
  caller.call({ type: "put", request }, ({ type }) => done(type === "succeeded"));
}

async function writesResume(
  world: World,
  workload: Workload,
  members: readonly WorldMember[],
  boundMs: number,
): Promise<void> {
  const waiting = new Set(members);
  for (const member of members) {
    const caller = workload.caller();
    caller.pin(world.linkToMember(member));
    const attempt = (): void =>
      put(caller, 0, (succeeded) => (succeeded ? waiting.delete(member) : world.later(RETRY_MS, attempt)));
    attempt();
  }
  if (await world.timeline.run(boundMs, () => waiting.size === 0 || world.violation !== null)) return;
  const summary = `no write succeeded at ${[...waiting].map(({ name }) => name).join(", ")} within ${Math.round(boundMs)} ms`;
  world.violated("writes resume on slow links", [summary, ...describeStall(world)].join("\n"));
}
