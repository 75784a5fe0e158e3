/** Generates the random faults of a run: which kinds occur, how often, when, on which member and for how long. */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import type { Fault, FaultKind, Target } from "./fault.ts";

/**
 * The parameters for generating one kind of fault. Times assume an election timeout of 1 s, and are scaled for other
 * timeouts.
 */
interface Profile {
  /** The probability that a run includes this kind. */
  readonly probability: number;
  /** The relative frequency among the kinds that the run includes. */
  readonly weight: number;
  readonly forMs: readonly [number, number];
  /** Set if `amount` is a duration, and is therefore scaled too. */
  readonly timed?: true;
  readonly amount?: (random: SeededRandom, members: number) => number;
  readonly target?: (random: SeededRandom, members: number) => Target;
  /** The smallest cluster in which this fault is meaningful and tolerable. */
  readonly members: number;
}

const between =
  (low: number, high: number) =>
  (random: SeededRandom): number =>
    random.between(low, high);

/** Targets the current leader 45% of the time, because faults on the leader have the most impact. */
const mostlyLeader = (random: SeededRandom, members: number): Target =>
  random.bernoulli(0.45) ? "leader" : random.bernoulli(0.2) ? "follower" : random.below(members);

/** Returns a random bitmask that splits the members into two non-empty sides. */
const randomSides = (random: SeededRandom, members: number): number => 1 + random.below(2 ** members - 2);

const profiles: { readonly [kind in FaultKind]: Profile } = {
  partition: { probability: 0.4, weight: 2, forMs: [200, 5_000], amount: randomSides, members: 2 },
  oneWayPartition: { probability: 0.2, weight: 1, forMs: [200, 5_000], amount: randomSides, members: 2 },
  isolate: { probability: 0.4, weight: 3, forMs: [200, 4_000], target: mostlyLeader, members: 2 },
  cutLink: { probability: 0.3, weight: 2, forMs: [200, 5_000], target: mostlyLeader, members: 2 },
  flapping: { probability: 0.15, weight: 1, forMs: [1_000, 5_000], timed: true, amount: between(20, 600), members: 2 },
  slowLink: { probability: 0.3, weight: 2, forMs: [500, 6_000], timed: true, amount: between(10, 1_500), members: 2 },
  cloggedLink: { probability: 0.15, weight: 1, forMs: [500, 6_000], amount: between(0.1, 20), members: 2 },
  resetLinks: { probability: 0.3, weight: 2, forMs: [0, 0], target: mostlyLeader, members: 2 },
  forgottenLinks: { probability: 0.2, weight: 1, forMs: [1, 500], target: mostlyLeader, members: 2 },
  mangle: { probability: 0.35, weight: 3, forMs: [1_000, 8_000], amount: between(0.01, 0.3), members: 2 },
  clientCut: { probability: 0.2, weight: 1, forMs: [200, 4_000], target: mostlyLeader, members: 1 },
  kill: { probability: 0.5, weight: 3, forMs: [10, 3_000], target: mostlyLeader, members: 1 },
  crash: { probability: 0.6, weight: 4, forMs: [10, 3_000], target: mostlyLeader, members: 1 },
  crashAll: { probability: 0.35, weight: 2, forMs: [10, 1_500], members: 1 },
  crashLoop: { probability: 0.15, weight: 1, forMs: [500, 3_000], members: 1 },
  stop: { probability: 0.2, weight: 1, forMs: [10, 2_000], target: mostlyLeader, members: 1 },
  pause: { probability: 0.4, weight: 3, forMs: [50, 4_000], target: mostlyLeader, members: 1 },
  migrate: {
    probability: 0.2,
    weight: 1,
    forMs: [50, 4_000],
    timed: true,
    amount: between(10, 1_500),
    target: mostlyLeader,
    members: 2,
  },
  slowDisk: {
    probability: 0.3,
    weight: 2,
    forMs: [500, 5_000],
    timed: true,
    amount: between(5, 400),
    target: mostlyLeader,
    members: 1,
  },
  hangingDisk: { probability: 0.2, weight: 1, forMs: [500, 6_000], target: mostlyLeader, members: 1 },
  fullDisk: {
    probability: 0.15,
    weight: 1,
    forMs: [500, 5_000],
    amount: between(0, 4_000),
    target: mostlyLeader,
    members: 1,
  },
  failingSync: { probability: 0.15, weight: 1, forMs: [0, 0], target: mostlyLeader, members: 2 },
  bitRot: { probability: 0.15, weight: 1, forMs: [50, 2_000], amount: between(1, 40), members: 3 },
  misdirectedWrite: { probability: 0.08, weight: 1, forMs: [0, 0], amount: between(512, 8_192), members: 3 },
  lostFile: { probability: 0.08, weight: 1, forMs: [50, 2_000], amount: between(0, 1_000), members: 3 },
  clockRate: { probability: 0.3, weight: 2, forMs: [1_000, 10_000], amount: between(0.96, 1.04), members: 1 },
  wallClock: { probability: 0.2, weight: 1, forMs: [0, 0], amount: between(-1e9, 1e9), members: 1 },
  transfer: { probability: 0.35, weight: 3, forMs: [0, 0], members: 2 },
  addLearner: { probability: 0.25, weight: 2, forMs: [0, 0], members: 1 },
  addVoter: { probability: 0.15, weight: 1, forMs: [0, 0], members: 1 },
  remove: { probability: 0.2, weight: 1, forMs: [0, 0], target: mostlyLeader, members: 2 },
  replace: { probability: 0.15, weight: 1, forMs: [50, 1_000], members: 3 },
};

/** The upper bound on an extra random delay before the first fault, which gives the cluster time to form. */
const QUIET_MS = 1_500;
/** Bounds on the mean interval between the starts of consecutive faults. */
const MIN_PAUSE_MS = 150;
const MAX_PAUSE_MS = 2_500;
/** In some runs all faults last this many times longer, to trigger connection timeouts as well as election timeouts. */
const STRETCH = 4;
const STRETCH_PROBABILITY = 0.15;

export interface FaultDrawOptions {
  readonly members: number;
  readonly durationMs: number;
  readonly electionMs: number;
  /** Enables exactly these kinds, except those that need a larger cluster. If null, the kinds are chosen at random. */
  readonly only: readonly FaultKind[] | null;
}

export function drawFaults(random: SeededRandom, { members, durationMs, electionMs, only }: FaultDrawOptions): Fault[] {
  const all = Object.keys(profiles) as FaultKind[];
  const kinds = all.filter((kind) => {
    const chosen = random.bernoulli(profiles[kind].probability);
    return (only === null ? chosen : only.includes(kind)) && members >= profiles[kind].members;
  });
  const timeScale = electionMs / 1_000;
  const stretch = timeScale * (random.bernoulli(STRETCH_PROBABILITY) ? STRETCH : 1);
  const pauseMs = timeScale * random.between(MIN_PAUSE_MS, MAX_PAUSE_MS);
  const faults: Fault[] = [];
  if (kinds.length === 0) return faults;
  const weights = kinds.map((kind) => profiles[kind].weight);
  for (let at = timeScale * QUIET_MS * random.fraction(); ;) {
    at += random.between(0, 2 * pauseMs);
    if (at >= durationMs) return faults;
    const kind = choose(random, kinds, weights);
    const { forMs, timed, amount, target } = profiles[kind];
    const slot = target === undefined ? random.below(members) : target(random, members);
    faults.push({
      kind,
      at,
      forMs: forMs[1] === 0 ? 0 : Math.min(stretch * random.between(...forMs), durationMs - at),
      target: slot,
      other: random.below(members),
      amount: (amount?.(random, members) ?? 0) * (timed === true ? timeScale : 1),
    });
  }
}

function choose<T>(random: SeededRandom, choices: readonly T[], weights: readonly number[]): T {
  let left = random.below(weights.reduce((sum, weight) => sum + weight, 0));
  for (const [at, choice] of choices.entries()) {
    left -= weights[at] ?? 0;
    if (left < 0) return choice;
  }
  return choices.at(-1) as T;
}
