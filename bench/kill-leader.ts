import type { ClusterUnderTest } from "../test/support/cluster.ts";
import { eventually } from "../test/support/eventually.ts";
import { OpenLoopWriter } from "./open-loop-writer.ts";

/** How long writes must succeed before the fault and after recovery, so that both ends of the gap are measured. */
const STEADY_MS = 500;

/**
 * Kills or freezes the leader under a steady stream of puts, and returns the milliseconds without acknowledged writes.
 * The member is restarted or resumed afterwards.
 */
export async function killLeaderOf(cluster: ClusterUnderTest, fault: "kill" | "freeze" = "kill"): Promise<number> {
  await cluster.ready();
  const leader = await cluster.leader();
  const writer = new OpenLoopWriter(cluster.others(leader));
  try {
    await eventually("puts are acknowledged", () => writer.assertSteady(STEADY_MS), { withinMs: 20_000 });
    const killed = performance.now();
    if (fault === "freeze") leader.pause();
    else await leader.end("SIGKILL");
    await eventually("puts are acknowledged again", () => writer.assertSteady(STEADY_MS, killed), { withinMs: 60_000 });
    return writer.longestGap(killed);
  } finally {
    await writer.stop();
    if (leader.isRunning) leader.resume();
    else leader.start();
  }
}
