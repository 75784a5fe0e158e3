/** The plans of the exhaustive runs, smallest first. */
import type { Plan } from "./plan.ts";
import { twoPhaseModel } from "./two-phase-model.ts";

const defaults = { transactions: 1, crashes: 0, graph: false } as const;
const twoPhase = { ...defaults, model: twoPhaseModel, votes: twoPhaseModel.votes } as const;
const lossy = { network: "lossy" } as const;
const reliable = { network: "reliable" } as const;
const slow = { disks: "slow" } as const;
const prompt = { disks: "prompt" } as const;

/** Plans for the unit tests. Most use a lossy network, because 2PC must be safe on any network. */
export const twoPhasePlans: readonly Plan[] = [
  { ...twoPhase, ...lossy, ...slow, name: "2PC, one participant, slow disks", participants: 1, crashes: null },
  {
    ...twoPhase,
    ...lossy,
    ...slow,
    name: "2PC, one participant, three transactions",
    participants: 1,
    transactions: 3,
    crashes: 2,
  },
  {
    ...twoPhase,
    ...reliable,
    ...prompt,
    name: "2PC, two participants, progress",
    participants: 2,
    crashes: 2,
    graph: true,
  },
  {
    ...twoPhase,
    ...lossy,
    ...prompt,
    name: "2PC, two participants, two transactions",
    participants: 2,
    transactions: 2,
  },
  {
    ...twoPhase,
    ...lossy,
    ...slow,
    name: "2PC, two participants, slow disks",
    participants: 2,
    crashes: 2,
    votes: ["yes", "no"],
  },
  {
    ...twoPhase,
    ...lossy,
    ...prompt,
    name: "2PC, three participants",
    participants: 3,
    crashes: 1,
    votes: ["yes", "no"],
  },
];

/**
 * Plans that need minutes and gigabytes of memory. To run them:
 *
 *     QUORATE_EXHAUSTIVE=all node --test src/transactions/protocol/exhaustive.search.test.ts
 */
export const longPlans: readonly Plan[] = [
  {
    ...twoPhase,
    ...lossy,
    ...slow,
    name: "2PC, two participants, any number of crashes, slow disks",
    participants: 2,
    crashes: null,
  },
  {
    ...twoPhase,
    ...lossy,
    ...prompt,
    name: "2PC, two participants, two transactions, a crash",
    participants: 2,
    transactions: 2,
    crashes: 1,
  },
  { ...twoPhase, ...lossy, ...prompt, name: "2PC, three participants, readers, a crash", participants: 3, crashes: 1 },
  {
    ...twoPhase,
    ...lossy,
    ...prompt,
    name: "2PC, three participants, two crashes",
    participants: 3,
    crashes: 2,
    votes: ["yes", "no"],
  },
];
