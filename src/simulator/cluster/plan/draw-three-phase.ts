/** Generates the plan of `quorate simulate --three-phase`: short runs whose faults target the commit protocol. */
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { Fault } from "../faults/fault.ts";
import { drawClientProcesses, withClientProcesses } from "./draw-recipes.ts";
import { drawDatabaseFaults, drawTransactions } from "./draw-transactions.ts";
import { pick } from "./pick.ts";
import type { Plan } from "./plan.ts";
import { ALL_MEMBERS_MASK, type ClientFault, FIRST_DATABASE_BIT } from "./recipe-plan.ts";
import type { TransactionPlan } from "./transaction-plan.ts";

/** Three-phase commit needs neither consensus nor session expiry, so a small cluster and a short run suffice. */
export const THREE_PHASE_DEFAULTS = {
  members: 1,
  durationMs: 1_200,
  faults: ["crashAll", "pause", "clientCut"],
} as const;

export function withThreePhase(plan: Plan): Plan {
  const { durationMs, cluster } = plan;
  const random = new SeededRandom(plan.seed ^ 0x3370_6321);
  const drawn = drawClientProcesses(random, cluster, durationMs, { names: ["transfers"], maxClients: 3 });
  const vaults = pick(random, [3, 3, 4, 5]);
  const transactions: TransactionPlan = {
    ...drawTransactions(random),
    vaults,
    mostPlaces: 5,
    accounts: 40,
    atOnce: 3,
    attempts: pick(random, [1, 2]),
    timeoutMs: pick(random, [300, 1_000]),
    crossing: pick(random, [0, 0.1]),
    lost: pick(random, [0, 0, 0.05]),
    takeoverMs: pick(random, [20, 200]),
    threePhase: {
      share: pick(random, [1, 1, 0.8]),
      withStores: pick(random, [0, 0.2, 0.6]),
      recoveryMs: pick(random, [150, 400]),
      callTimeoutMs: pick(random, [150, 400]),
    },
  };
  const faults = [
    ...drawn.faults,
    ...drawDatabaseFaults(random, transactions, durationMs),
    ...drawPartitions(random, drawn.programs, vaults, durationMs),
  ];
  // Delay the cluster's faults, because clients must reach the cluster once before their first transaction.
  const delayed = plan.faults.map((fault): Fault => ({ ...fault, at: (durationMs + fault.at) / 2 }));
  return withClientProcesses(
    { ...plan, cluster: { ...cluster, chunking: false, snapshotCount: 100_000 }, faults: delayed },
    { ...drawn, thinkMs: 100, compacts: false, transactions, faults: faults.sort((a, b) => a.at - b.at) },
  );
}

/** Draws a sequence of at least one network partition. Each divides the clients and the participants into two sides. */
function drawPartitions(random: SeededRandom, programs: number, vaults: number, durationMs: number): ClientFault[] {
  const faults: ClientFault[] = [];
  for (let at = random.between(0, durationMs / 4); at < durationMs;) {
    const forMs = random.between(100, 900);
    const members = ((1 + random.below(2 ** vaults - 2)) << FIRST_DATABASE_BIT) | pick(random, [0, ALL_MEMBERS_MASK]);
    faults.push({
      kind: "splitAtRecord",
      at,
      forMs,
      target: random.below(programs),
      members,
      amount: 1 + random.below(8),
    });
    at += random.between(0.5, 1.5) * forMs;
  }
  return faults;
}
