/**
 * The scenario in which a majority of the members is repeatedly frozen or isolated, and nothing else fails. The times
 * without a quorum are then known in advance, so a checker can tell whether they counted against a lease.
 */
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { Fault } from "../faults/fault.ts";
import { pick } from "./pick.ts";
import type { Outage, Plan } from "./plan.ts";

const PROBABILITY = 0.03;
const OUTAGES = 3;
const ELECTION_MS = 400;
const HEARTBEAT_MS = 30;

export function drawsOutages(seed: number): boolean {
  return new SeededRandom(seed ^ 0x6f757461).bernoulli(PROBABILITY);
}

/** Derives this scenario's outages from its faults, so that they stay correct when shrinking removes some faults. */
export function outagesOf({ faults, cluster }: Plan): Outage[] {
  return [...new Set(faults.map(({ at }) => at))].flatMap((at) => {
    const durations = faults.filter((fault) => fault.at === at).map(({ forMs }) => forMs);
    const forMs = durations.sort((a, b) => b - a)[(cluster.members - 1) / 2];
    return forMs === undefined ? [] : [{ at, forMs }];
  });
}

export function withOutages(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x71756f72);
  const members = pick(random, [1, 3, 3, 3, 5]);
  const faults: Fault[] = [];
  let at = random.between(1_500, 2_500);
  for (let outage = 0; outage < OUTAGES; outage++) {
    const forMs = random.between(ELECTION_MS, 4_000);
    const kind = members === 1 || random.bernoulli(0.7) ? "pause" : "isolate";
    const affected = random.bernoulli(0.3) ? members : (members + 1) / 2;
    const first = random.below(members);
    // If the leader returns late, it finds a successor. Otherwise it may keep its leadership.
    const lateMs = pick(random, [0, 3 * ELECTION_MS]);
    for (let n = 0; n < affected; n++) {
      const target = (first + n) % members;
      faults.push({ kind, at, forMs: forMs + (n === 0 ? lateMs : 0), target, other: 0, amount: 0 });
    }
    at += forMs + lateMs + random.between(1_500, 2_500);
  }
  return {
    ...plan,
    durationMs: at,
    faults,
    checksOutages: true,
    cluster: {
      ...plan.cluster,
      members,
      phase2Quorum: null,
      electionMs: ELECTION_MS,
      heartbeatMs: HEARTBEAT_MS,
      maxDelayMs: Math.min(plan.cluster.maxDelayMs, 2),
      tuning: { tickMs: HEARTBEAT_MS / 2 },
    },
    workload: { ...plan.workload, clients: 1, thinkMs: 400, readers: 0, leaseholders: 5, leaseSteps: 3, lockers: 0 },
  };
}
