/** What a seed draws: activities of a few clients, which use one or two features of coordination, and faults. */
import { type Seeded, seeded } from "../../../support/seeded.ts";

/** The shrinker removes any field but `kind`, `label`, `name` and `count`, so each of the others has a default. */
export interface Scenario {
  readonly script: readonly Activity[];
  /** By client: the one-way latency. */
  readonly latenciesMs?: Readonly<Record<number, number>>;
  /** The clients that have only the documented prefixes of their own activities. */
  readonly limited?: readonly number[];
}

export type Feature = "lock" | "election" | "partitions" | "limiter" | "service";
export type Fault = "crash" | "stall" | "outage" | "close";
export type Kind =
  Fault | "lock" | "lead" | "observe" | "own" | "locate" | "admit" | "hammer" | "exhaust" | "register" | "watch";
/** What happens to a guarded write: its caller gives up, its response or request is lost, or it arrives late. */
export type WriteFault = "aborted" | "timed out" | "applied" | "lost" | "late";

export interface Activity {
  readonly kind: Kind;
  readonly label: number;
  /** Of a lock, election, set of partitions, limiter or instance. */
  readonly name?: string;
  readonly client?: number;
  readonly atMs?: number;
  /** How long it holds what it has acquired, or how long a fault lasts. */
  readonly forMs?: number;
  /** Of guarded writes, or of a limiter's calls. */
  readonly count?: number;
  /** Whether it uses `tryAcquire()`. */
  readonly tries?: boolean;
  /** When the caller gives up, by its timeout or else by its signal. */
  readonly waitMs?: number;
  /** The same in one-way latencies, so that a request is in flight. */
  readonly waitHops?: number;
  readonly aborts?: boolean;
  /** Whether its process stalls from just before it gives up until well after. */
  readonly stalls?: boolean;
  /** Whether a limited client lacks the permission. */
  readonly isForbidden?: boolean;
  /** Of its first guarded write, or of a limiter's first write. */
  readonly fault?: WriteFault;
  /** Whether it spreads its writes over the time for which it holds. */
  readonly isSteady?: boolean;
  /** Whether the leader calls `proclaim()` without a break while it writes. */
  readonly isBusy?: boolean;
  readonly limit?: number;
  readonly windowMs?: number;
  /** How many limiters of other names it calls at the same time. */
  readonly others?: number;
  readonly port?: number;
  readonly drains?: boolean;
  readonly instanceId?: string;
}

const CLIENTS = 3;
export const FEATURE_OF: Readonly<Partial<Record<Kind, Feature>>> = {
  lock: "lock",
  lead: "election",
  observe: "election",
  own: "partitions",
  locate: "partitions",
  admit: "limiter",
  hammer: "limiter",
  exhaust: "limiter",
  register: "service",
  watch: "service",
};

/** Activities begin at multiples of this, and no drawn duration is one, so that few events tie. */
const SLOT_MS = 700;
/** Each timing delays each activity by up to this, so that it decides ties differently. */
export const JITTER_MS = 60;
const HOLDS_MS = [200, 1_100, 2_500, 6_000];
const WRITE_FAULTS = ["aborted", "timed out", "applied", "lost", "late"] as const;

type Draft = Omit<Activity, "label">;
/** Returns the activities of one slot. Their `atMs` counts from its start. */
type Draw = (random: Seeded) => Draft[];

function sometimes<T extends object>(random: Seeded, oneIn: number, fields: T): Partial<T> {
  return random.below(oneIn) === 0 ? fields : {};
}

function patience(random: Seeded, hops = 6): Partial<Activity> {
  const inFlight = { waitHops: random.below(hops) + 0.5 };
  const wait = random.pick([null, null, { waitMs: 450 }, { waitMs: 1_650 }, inFlight]);
  return wait === null ? {} : { ...wait, ...sometimes(random, 2, { aborts: true }) };
}

function holder(random: Seeded): Partial<Activity> {
  return {
    name: random.pick(["a", "a", "a", "b"]),
    forMs: random.pick(HOLDS_MS),
    count: 1 + random.below(4),
    ...patience(random),
    ...sometimes(random, 3, { isSteady: true }),
    ...sometimes(random, 2, { fault: random.pick(WRITE_FAULTS) }),
  };
}

const lock: Draw = (random) => [{ kind: "lock", ...holder(random), ...sometimes(random, 5, { tries: true }) }];
const lead: Draw = (random) => [
  { kind: "lead", ...holder(random), ...sometimes(random, 2, { isBusy: true, isSteady: false }) },
];
const observe: Draw = () => [{ kind: "observe", name: "a" }];
const locate: Draw = () => [{ kind: "locate", name: "a" }];
const watch: Draw = () => [{ kind: "watch" }];

const own: Draw = (random) => [
  {
    kind: "own",
    name: "a",
    forMs: random.pick(HOLDS_MS),
    ...sometimes(random, 3, { instanceId: random.pick(["x", "y"]) }),
  },
];

const admit: Draw = (random) => [
  {
    kind: "admit",
    name: random.pick(["a", "a", "a", "b"]),
    count: random.pick([1, 2, 4, 7]),
    limit: random.pick([5, 5, 8]),
    windowMs: random.pick([2_000, 2_000, 2_000, 60_000]),
    ...random.pick([
      { tries: true },
      { tries: true },
      { waitMs: 450 },
      { waitMs: 4_850 },
      { waitMs: 450, aborts: true },
    ]),
    ...sometimes(random, 3, { others: random.pick([3, 12]) }),
  },
];

const hammer: Draw = (random) =>
  Array.from({ length: 2 + random.below(3) }, (_, index) => ({
    kind: "hammer",
    name: "busy",
    // The first one opens the window in every timing.
    atMs: index === 0 ? 0 : 100,
    forMs: index === 0 ? 500 : 400,
    limit: index < 2 ? 10_000 : random.pick([10_000, 20_000]),
  }));

const exhaust: Draw = (random) => [
  {
    kind: "exhaust",
    count: random.pick([1, 1, 3]),
    ...random.pick([
      {},
      { aborts: true },
      { stalls: true },
      { stalls: true },
      { fault: random.pick(["applied", "lost", "late"]) },
    ]),
  },
];

const register: Draw = (random) => [
  {
    kind: "register",
    name: random.pick(["a", "a", "b"]),
    port: random.pick([1, 1, 2]),
    forMs: random.pick(HOLDS_MS),
    // Within the first round trip, because a refusal may take one more or less.
    ...patience(random, 2),
    ...sometimes(random, 3, { drains: true }),
  },
];

const fault: Draw = (random) => [
  { kind: random.pick(["crash", "crash", "stall", "outage", "close"]), forMs: random.pick([900, 4_400]) },
];

/** The first of each comes first in a scenario. */
const THEMES: readonly (readonly Draw[])[] = [
  [lock],
  [observe, lead, lead, lead, lead],
  [own, own, own, locate],
  [admit],
  [admit, admit, hammer, exhaust, exhaust],
  [watch, register, register, register, register],
];

export function scenarioOf(seed: number): Scenario {
  const random = seeded(seed);
  const theme = random.pick(THEMES);
  const draws = [...theme, ...(random.below(4) === 0 ? random.pick(THEMES) : [])];
  const script: Activity[] = [];
  for (let slot = 0, slots = 4 + random.below(5); slot < slots; slot++) {
    const draw = slot === 0 ? theme[0] : random.below(5) === 0 ? fault : random.pick(draws);
    for (const draft of draw(random)) {
      // A fault hits a client that has just been active.
      const client = draw === fault ? random.pick(script.slice(-2)).client : random.below(CLIENTS);
      const place = { label: script.length + 1, atMs: slot * SLOT_MS + (draft.atMs ?? 0), client };
      script.push({ ...draft, ...place, ...sometimes(random, 25, { isForbidden: true }) });
    }
  }
  const clients = Array.from({ length: CLIENTS }, (_, client) => client);
  return {
    script,
    latenciesMs: Object.fromEntries(clients.map((client) => [client, random.pick([1, 1, 3, 12])])),
    limited: clients.filter(() => random.below(2) === 0),
  };
}
