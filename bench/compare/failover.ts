/**
 * The failover workloads. A put is sent every millisecond, alternating between the two followers, without waiting for
 * earlier responses: a client that waited would measure its own timeout. The result is the longest gap between two
 * acknowledgements.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterUnderTest } from "../../test/support/cluster.ts";
import { eventually } from "../../test/support/eventually.ts";
import { OpenLoopWriter } from "./open-loop-writer.ts";
import { startEngineOrRaft, startQuorateOrEtcd } from "./servers.ts";
import type { Workload } from "./workload.ts";

/** How long writes must succeed after the fault, so that a second interruption is measured too. */
const RECOVERED_MS = 500;
/** How much longer a frozen leader stays frozen. Members wait longer for the next leader if it resumes within 1 s. */
const FROZEN_MS = 500;
const WITHIN_MS = 30_000;

/** `kill` closes the leader's sockets. `freeze` leaves them open and silent, as the loss of its machine does. */
type Fault = "kill" | "freeze";

/**
 * Fails the leader after `steadyMs` of successful puts, and returns the milliseconds without acknowledged writes. The
 * member is restarted or resumed afterwards.
 */
async function pauseInWrites(cluster: ClusterUnderTest, fault: Fault, steadyMs: number): Promise<number> {
  const leader = await cluster.leader();
  const writer = new OpenLoopWriter(cluster.others(leader));
  try {
    await eventually("puts are acknowledged", () => writer.assertSteady(steadyMs), { withinMs: steadyMs + WITHIN_MS });
    // The failure of a follower would cause no pause, and count as a very fast failover.
    if ((await cluster.leader()) !== leader) throw new Error(`${cluster.target} changed its leader without a fault`);
    const failedAt = performance.now();
    if (fault === "freeze") leader.pause();
    else await leader.end("SIGKILL");
    await eventually("puts are acknowledged again", () => writer.assertSteady(RECOVERED_MS, failedAt), {
      withinMs: WITHIN_MS,
    });
    const gapMs = writer.longestGap(failedAt);
    if (fault === "freeze") await delay(FROZEN_MS);
    return gapMs;
  } finally {
    await writer.stop();
    if (leader.isRunning) leader.resume();
    else leader.start();
  }
}

function failover(fault: Fault, start = startQuorateOrEtcd) {
  const open: Workload["open"] = async (setup) => {
    const cluster = await start(setup);
    return async (seconds) => {
      const value = await pauseInWrites(cluster, fault, 1_000 * seconds);
      // Waits here, so that the member's recovery does not disturb the other system's run.
      await cluster.ready();
      return { value };
    };
  };
  return { peer: "etcd", unit: "ms", repeat: "cold", open } as const;
}

export const failoverWorkloads: readonly Workload[] = [
  { id: "freeze", name: "Pause in writes when the leader freezes", target: 0.5, ...failover("freeze") },
  { id: "kill", name: "Pause in writes when the leader is killed", target: 0.3, ...failover("kill") },
  ...["paxos", "zab"].map(
    (engine): Workload => ({
      ...failover("kill", startEngineOrRaft(engine)),
      id: `kill-${engine}`,
      name: `Pause in writes when the leader is killed, engine ${engine}`,
      peer: "Raft",
      target: 2,
      optional: true,
    }),
  ),
];
