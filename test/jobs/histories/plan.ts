/** Draws what an application does to a few keys. `application.ts` runs a plan, and `model.ts` checks its history. */
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { pick } from "../../../src/simulator/cluster/plan/pick.ts";

export type Mode = "replace" | "finished" | "started" | "debounce" | "collect";

export interface Key {
  readonly name: string;
  readonly mode: Mode;
  readonly customer: string;
}

/** How a task comes to have a descendant with a cleanup. */
const DESCENDANTS = ["none", "none", "child", "grandchild", "child of an earlier run", "member"] as const;

export interface Submission {
  /** Differs for each submission of a plan. */
  readonly n: number;
  readonly key: Key;
  /** Whether it has `onConflict: "replace"`. */
  readonly replaces: boolean;
  /** Whether it is due only once the plan has ended, so that the model knows that its task still waits. */
  readonly isParked: boolean;
  readonly descendant: (typeof DESCENDANTS)[number];
  readonly hasCleanup: boolean;
  /** Whether its last step fails once, which fails the task. */
  readonly fails: boolean;
}

export interface Transaction {
  readonly submissions: readonly Submission[];
  /** Whether it uses `tx.submitAll`. */
  readonly isBulk: boolean;
  readonly rollsBack: boolean;
}

export type Action =
  | { readonly type: "submit"; readonly submission: Submission }
  /** All are open at once. They submit in this order, and end in that of `endings`, which has their indexes. */
  | { readonly type: "transact"; readonly transactions: readonly Transaction[]; readonly endings: readonly number[] }
  /** Cancels the task of the key's last submission. */
  | { readonly type: "cancel"; readonly key: Key }
  /** Retries each failed task of the key. */
  | { readonly type: "retry"; readonly key: Key; readonly by: "retry" | "retryFailed" | "rewind" }
  | { readonly type: "erase"; readonly customer: string }
  | { readonly type: "stop workers"; readonly crashes: boolean }
  | { readonly type: "start workers" }
  | { readonly type: "pause"; readonly ms: number };

export interface Plan {
  readonly keys: readonly Key[];
  readonly concurrency: number;
  /** Whether the tasks of a key also share one slot of `perKey.concurrency`. */
  readonly hasKeyLimit: boolean;
  readonly actions: readonly Action[];
}

const MODES = ["replace", "finished", "finished", "started", "debounce", "collect"] as const;
const PAUSES_MS = [0, 0, 10, 100, 300, 1_200];
const ROUTINES = 14;

export function drawPlan(seed: number): Plan {
  const random = new SeededRandom(seed);
  const modes: Mode[] = ["replace", pick(random, MODES), pick(random, ["debounce", "collect"] as const)];
  const keys = modes.map((mode, at) => ({ name: `${mode}/${at}`, mode, customer: pick(random, ["ada", "bob"]) }));
  let n = 0;
  const drawSubmission = (key: Key, given: Partial<Submission> = {}): Submission => ({
    n: ++n,
    key,
    replaces: key.mode === "replace" && random.bernoulli(0.9),
    isParked: random.bernoulli(0.25),
    descendant: pick(random, DESCENDANTS),
    hasCleanup: random.bernoulli(0.5),
    fails: random.bernoulli(0.15),
    ...given,
  });
  const drawOverlap = (key: Key, given?: Partial<Submission>): Action => {
    const transactions = Array.from({ length: 1 + random.below(3) }, () => ({
      submissions: Array.from({ length: pick(random, [1, 1, 2, 4]) }, () =>
        drawSubmission(random.bernoulli(0.85) ? key : pick(random, keys), given),
      ),
      isBulk: random.bernoulli(0.4),
      rollsBack: random.bernoulli(0.15),
    }));
    const ranks = transactions.map(() => random.fraction());
    return { type: "transact", transactions, endings: [...ranks.keys()].sort((a, b) => ranks[a] - ranks[b]) };
  };
  const submit = (key: Key, given?: Partial<Submission>): Action =>
    random.bernoulli(0.4) ? drawOverlap(key, given) : { type: "submit", submission: drawSubmission(key, given) };
  const retry = (key: Key): Action => ({ type: "retry", key, by: pick(random, ["retry", "retryFailed", "rewind"]) });
  const pause = (ms: number): Action => ({ type: "pause", ms });
  const sometimes = (action: () => Action): Action[] => (random.bernoulli(0.5) ? [action()] : []);
  const now = { isParked: false };
  // Independent draws would seldom give the longer sequences.
  const routines: ((key: Key) => Action[])[] = [
    (key) => [submit(key)],
    (key) => [submit(key), submit(key)],
    (key) => [submit(key, now), pause(300), submit(key, now)],
    (key) => [submit(key, now), pause(300), ...sometimes(() => submit(key)), { type: "cancel", key }, submit(key, now)],
    (key) => [
      submit(key, { ...now, fails: true }),
      pause(2_500),
      ...sometimes(() => submit(key)),
      retry(key),
      ...sometimes(() => submit(key)),
    ],
    (key) => [
      { type: "stop workers", crashes: random.bernoulli(0.5) },
      drawOverlap(key),
      ...sometimes(() => ({ type: "submit", submission: drawSubmission(key) })),
      ...sometimes(() => retry(key)),
      ...sometimes(() => ({ type: "start workers" })),
    ],
    (key) => [...sometimes(() => submit(key, now)), pause(300), { type: "erase", customer: key.customer }],
  ];
  const actions = Array.from({ length: ROUTINES }).flatMap(() => {
    const routine = random.bernoulli(0.05) ? routines.at(-1) : pick(random, routines.slice(0, -1));
    const drawn = routine(random.bernoulli(0.3) ? keys[0] : pick(random, keys));
    const startsWorkers = drawn[0].type !== "stop workers";
    return [...(startsWorkers ? [{ type: "start workers" } as const] : []), ...drawn, pause(pick(random, PAUSES_MS))];
  });
  return { keys, concurrency: pick(random, [1, 4]), hasKeyLimit: random.bernoulli(0.3), actions };
}

/** The first `count` seeds, or those of `QUORATE_SEEDS=start:count`. */
export function seeds(count: number): number[] {
  const [start, length] = process.env["QUORATE_SEEDS"]?.split(":").map(Number) ?? [1, count];
  return Array.from({ length }, (_, index) => start + index);
}
