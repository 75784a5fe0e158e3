/** Generates the plan of the distributed transactions workload, from its own PRNG stream. */

import { SeededRandom } from "../../../server/consensus/random.ts";
import { drawClientProcesses, withClientProcesses } from "./draw-recipes.ts";
import { pick } from "./pick.ts";
import type { Plan } from "./plan.ts";
import {
  ALL_MEMBERS_MASK,
  type ClientFault,
  type DatabaseFaultKind,
  FIRST_DATABASE_BIT,
  type RecipePlan,
} from "./recipe-plan.ts";
import { type TransactionPlan, transactionNames } from "./transaction-plan.ts";

const DATABASE_FAULTS: readonly DatabaseFaultKind[] = ["crashVault", "killVault", "pauseVault"];
const MAX_OUTAGE_MS = 3_000;

/** Adds client processes that run distributed transactions to a plan. */
export function withTransactions(plan: Plan): Plan {
  const random = new SeededRandom(plan.seed ^ 0x7478_6e73);
  const programs = drawClientProcesses(random, plan.cluster, plan.durationMs, {
    names: transactionNames,
    maxClients: 3,
  });
  const transactions = drawTransactions(random);
  const faults = [
    ...programs.faults.map((fault) => ({ ...fault, members: drawAffectedHosts(random, fault, transactions) })),
    ...drawDatabaseFaults(random, transactions, plan.durationMs),
    ...(random.bernoulli(0.5) ? [drawCutAtDecision(random, programs, plan.durationMs)] : []),
  ];
  faults.sort((a, b) => a.at - b.at);
  return withClientProcesses(plan, { ...programs, transactions, faults });
}

export function drawTransactions(random: SeededRandom): TransactionPlan {
  return {
    vaults: 1 + random.below(2),
    annexMs: pick(random, [2, 10, 50]),
    accounts: pick(random, [2, 5, 15]),
    atOnce: pick(random, [1, 2, 4]),
    mostPlaces: pick(random, [2, 3, 4]),
    attempts: pick(random, [1, 3, 10]),
    timeoutMs: pick(random, [500, 2_000, 10_000]),
    pessimistic: pick(random, [0, 0, 0.3, 1]),
    crossing: pick(random, [0, 0.2, 0.5]),
    failing: pick(random, [0, 0.1]),
    lost: pick(random, [0, 0.05, 0.2]),
    repeated: pick(random, [0, 0.1, 0.3]),
    sweepMs: pick(random, [300, 1_000, 3_000]),
    auditMs: pick(random, [0, 3_600_000]),
  };
}

/** Returns the bitmask of hosts that a network fault affects: members, simulated databases, or both. */
function drawAffectedHosts(random: SeededRandom, { members }: ClientFault, { vaults }: TransactionPlan): number {
  const databaseBits = (1 + random.below(2 ** vaults - 1)) << FIRST_DATABASE_BIT;
  const memberBits = members & ALL_MEMBERS_MASK;
  return pick(random, [memberBits, databaseBits, memberBits | databaseBits]);
}

/**
 * Draws a fault that disconnects a client at its commit decision, usually for longer than the session TTL. Random
 * timing would rarely hit the one round trip in which a decision is in doubt.
 */
export function drawCutAtDecision(
  random: SeededRandom,
  { programs, ttlMs }: RecipePlan,
  durationMs: number,
): ClientFault {
  const at = random.between(0, durationMs / 2);
  const forMs = random.between(0.8, 2) * ttlMs;
  return {
    kind: "cutAtDecision",
    at,
    forMs,
    target: random.below(programs),
    members: ALL_MEMBERS_MASK,
    amount: random.below(2),
  };
}

export function drawDatabaseFaults(
  random: SeededRandom,
  { vaults }: TransactionPlan,
  durationMs: number,
): ClientFault[] {
  const pauseMs = pick(random, [500, 2_000, 100_000]);
  const faults: ClientFault[] = [];
  for (let at = random.between(0, 2 * pauseMs); at < durationMs; at += random.between(0, 2 * pauseMs)) {
    const forMs = random.between(10, MAX_OUTAGE_MS);
    faults.push({
      kind: pick(random, DATABASE_FAULTS),
      at,
      forMs,
      target: random.below(vaults),
      members: 0,
      amount: 0,
    });
  }
  return faults;
}
