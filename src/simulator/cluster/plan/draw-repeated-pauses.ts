/**
 * The scenario in which the leader, whichever member that is, pauses again and again, and nothing else fails. Only such
 * a run has a bound on how late a lease may expire: a crash of the leader restarts its TTL.
 */
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { Fault } from "../faults/fault.ts";
import { pick } from "./pick.ts";
import type { Plan } from "./plan.ts";

const PROBABILITY = 0.03;
const DURATION_MS = 18_000;
const ELECTION_MS = 300;
const HEARTBEAT_MS = 30;
/** The time that a new leader leaves every lease. */
const GRACE_MS = 1_000;

export function drawsRepeatedPauses(seed: number): boolean {
  return new SeededRandom(seed ^ 0x72657061).bernoulli(PROBABILITY);
}

export function withRepeatedPauses(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x70617573);
  // The short pauses trigger only early failure detection, and the long ones any election timeout.
  const forMs = ELECTION_MS * (random.bernoulli(0.5) ? random.between(0.4, 0.9) : random.between(1, 3));
  const periodMs = forMs + GRACE_MS + ELECTION_MS * random.between(2, 4);
  const faults: Fault[] = [];
  for (let at = periodMs * random.between(0.5, 1); at + forMs < DURATION_MS; at += periodMs)
    faults.push({ kind: "pause", at, forMs, target: "leader", other: 0, amount: 0 });
  return {
    ...plan,
    durationMs: DURATION_MS,
    faults,
    // A pause and an election can delay both the last renewal and the revocation.
    maxLeaseDelayMs: 2 * (forMs + 2 * ELECTION_MS) + GRACE_MS,
    cluster: {
      ...plan.cluster,
      members: pick(random, [3, 3, 5]),
      phase2Quorum: null,
      // A former leader that installs a snapshot cannot tell which leases were granted again, and reports none.
      snapshotCatchupEntries: 5_000,
      electionMs: ELECTION_MS,
      heartbeatMs: HEARTBEAT_MS,
      maxDelayMs: Math.min(plan.cluster.maxDelayMs, 2),
      tuning: { tickMs: HEARTBEAT_MS / 2, minSilenceMs: 3.5 * HEARTBEAT_MS },
    },
    workload: { ...plan.workload, clients: 1, thinkMs: 400, readers: 0, leaseholders: 5, leaseSteps: 3, lockers: 0 },
  };
}
