/** A generated import: its groups, how its parent waits for them, and what happens to it meanwhile. */
import { SeededRandom } from "../../../../src/server/consensus/random.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";

export interface GroupPlan {
  readonly name: string;
  readonly pages: number;
  readonly size: number;
  /** Whether all its adds have one name. Otherwise they are numbered, like those of the other groups. */
  readonly hasOneName: boolean;
  readonly readMs: number;
  readonly memberMs: number;
  /** The page that cannot be read until the parent is retried. */
  readonly unreadable?: number;
}

export interface Incident {
  /** `swap` is a deploy that reverses the order of the groups. `retry` repairs and retries the failed members. */
  readonly kind: "kill" | "drain" | "swap" | "cancel" | "retry" | "abort";
  /** The time since the previous one. */
  readonly afterMs: number;
  /** For how long the parent then has no worker. */
  readonly downMs: number;
}

export interface GroupProgram {
  readonly groups: readonly GroupPlan[];
  readonly isParallel: boolean;
  /** The first group races a sleep of this length and a message. The parent cancels it if it loses. */
  readonly limitMs?: number;
  /** Whether every third member fails until it is retried. */
  readonly hasFailures: boolean;
  /** Whether each member spawns a delayed child. */
  readonly spawns: boolean;
  readonly cachesRuns: boolean;
  readonly incidents: readonly Incident[];
}

export function groupProgramOf(seed: number): GroupProgram {
  const random = new SeededRandom(seed);
  // A retry repeats only the error that has failed the task, so only one group has any.
  const broken = pick(random, ["users", "orders", "", "", ""]);
  const groups = ["users", "orders", "items"].slice(0, pick(random, [1, 2, 2, 3])).map((name): GroupPlan => {
    const pages = 1 + random.below(3);
    return {
      name,
      pages,
      size: 1 + random.below(3),
      hasOneName: random.bernoulli(0.15),
      readMs: pick(random, [0, 30, 200]),
      memberMs: pick(random, [0, 100, 1_500]),
      ...(name === broken && { unreadable: random.below(pages) }),
    };
  });
  const incidents = Array.from({ length: random.below(5) }, () => ({
    kind: pick(random, ["kill", "drain", "drain", "swap", "swap", "cancel", "retry", "retry", "abort"] as const),
    afterMs: random.below(pick(random, [60, 400, 2_000])),
    downMs: pick(random, [0, 0, 6_000]),
  }));
  return {
    groups,
    isParallel: random.bernoulli(0.6),
    ...(random.bernoulli(0.6) && { limitMs: pick(random, [0, 300, 1_000, 4_000]) }),
    hasFailures: random.bernoulli(0.4),
    spawns: random.bernoulli(0.3),
    cachesRuns: random.bernoulli(0.3),
    incidents,
  };
}

/** Adds deploys, in which workers of the latest release take turns with current ones. It gets time limits wrong. */
export function forRelease({ limitMs: _, ...program }: GroupProgram): GroupProgram {
  const deploys = [100, 150].map((afterMs): Incident => ({ kind: "drain", afterMs, downMs: 0 }));
  return {
    ...program,
    incidents: [...deploys, ...program.incidents],
  };
}

export function rowsOf({ name, size }: GroupPlan, page: number): string[] {
  return Array.from({ length: size }, (_, at) => `${name} ${page * size + at}`);
}
