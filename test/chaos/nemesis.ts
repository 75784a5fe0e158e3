/** What goes wrong: each fault strikes and is undone before it returns; the cluster may still be recovering then. */
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterUnderTest } from "../support/cluster.ts";
import type { MemberProcess } from "../support/member-process.ts";
import type { Seeded } from "../support/seeded.ts";

/** Long enough for a new election with default timeouts, so that the paused member comes back to a changed world. */
const PAUSE_MS = 5_000;
/** A killed member is away for up to this long. */
const MAX_DOWNTIME_MS = 1_500;

export interface Fault {
  readonly name: string;
  /** Returns what it did, in words. */
  inject(cluster: ClusterUnderTest, random: Seeded): Promise<string>;
}

async function killFor(members: readonly MemberProcess[], downtimeMs: number): Promise<void> {
  await Promise.all(members.map((member) => member.end("SIGKILL")));
  await delay(downtimeMs);
  for (const member of members) member.start();
}

async function pauseFor(member: MemberProcess, pausedMs: number): Promise<void> {
  member.pause();
  try {
    await delay(pausedMs);
  } finally {
    member.resume();
  }
}

/** In the order in which they take turns. */
export const FAULTS: readonly Fault[] = [
  {
    name: "kill -9 of the leader",
    async inject(cluster, random) {
      const leader = await cluster.leader();
      const downtimeMs = random.below(MAX_DOWNTIME_MS);
      await killFor([leader], downtimeMs);
      return `${leader.name}, down for ${downtimeMs} ms`;
    },
  },
  {
    name: "SIGSTOP of the leader",
    async inject(cluster) {
      const leader = await cluster.leader();
      await pauseFor(leader, PAUSE_MS);
      return `${leader.name}, ${PAUSE_MS} ms`;
    },
  },
  {
    name: "kill -9 of a follower",
    async inject(cluster, random) {
      const follower = random.pick(cluster.others(await cluster.leader()));
      const downtimeMs = random.below(MAX_DOWNTIME_MS);
      await killFor([follower], downtimeMs);
      return `${follower.name}, down for ${downtimeMs} ms`;
    },
  },
  {
    name: "kill -9 of all members at once",
    async inject(cluster, random) {
      const downtimeMs = random.below(MAX_DOWNTIME_MS / 3);
      await killFor(cluster.members, downtimeMs);
      return `down for ${downtimeMs} ms`;
    },
  },
  {
    name: "SIGSTOP of a follower",
    async inject(cluster, random) {
      const follower = random.pick(cluster.others(await cluster.leader()));
      await pauseFor(follower, PAUSE_MS);
      return `${follower.name}, ${PAUSE_MS} ms`;
    },
  },
];
