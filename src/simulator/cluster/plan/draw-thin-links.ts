/** The scenario with slow name lookups, and links on which one value takes several election timeouts (../thin-links.ts). */
import { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "./pick.ts";
import type { Plan } from "./plan.ts";

const PROBABILITY = 0.03;
const ELECTION_MS = 1_000;
const HEARTBEAT_MS = 100;

export function drawsThinLinks(seed: number): boolean {
  return new SeededRandom(seed ^ 0x7468696e).bernoulli(PROBABILITY);
}

export function withThinLinks(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x62616e64);
  const bytesPerMs = pick(random, [25, 50, 100]);
  const values = Array.from({ length: 1 + random.below(3) }, () => ({
    bytes: Math.round(bytesPerMs * ELECTION_MS * random.between(1.2, 6)),
    fault: pick(random, [null, null, "pause", "kill", "resetLinks"] as const),
    faultAt: random.between(0.1, 2),
  }));
  const bufferBytes = bytesPerMs * pick(random, [200, 500]);
  return {
    ...plan,
    durationMs: 2_000,
    faults: [],
    thinLinks: { bytesPerMs, bufferBytes, lookupMs: pick(random, [0, 300, 1_200, 5_000]), values },
    cluster: {
      ...plan.cluster,
      members: pick(random, [3, 3, 5]),
      phase2Quorum: null,
      electionMs: ELECTION_MS,
      heartbeatMs: HEARTBEAT_MS,
      priorities: false,
      chunking: false,
      quotaBytes: 64 << 20,
      historyBudgetBytes: 0,
      snapshotCount: Math.max(plan.cluster.snapshotCount, 30),
      directIo: null,
      tuning: { tickMs: HEARTBEAT_MS / 2, segmentBytes: 256 << 10 },
    },
    workload: {
      ...plan.workload,
      clients: 1,
      thinkMs: 400,
      valueBytes: 8,
      patienceMs: 3_000,
      readers: 0,
      leaseholders: 0,
      lockers: 0,
    },
  };
}
