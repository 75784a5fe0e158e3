/** A generated program: a script, the options of its task type, and what happens to its task and its workers. */
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { pick } from "../../../src/simulator/cluster/plan/pick.ts";
import { ERROR_KINDS, instructionsIn, partsOf, type Script } from "../../../src/simulator/cluster/steps/script.ts";
import {
  type Nesting,
  type Production,
  ScriptGenerator,
  TOP,
} from "../../../src/simulator/cluster/steps/script-generator.ts";
import type { Order } from "./refunds.ts";

/** What a schema gives for the field `fee` before the handler's first run, and after it. */
export const SCHEMAS = {
  constant: [5, 5],
  changes: [0, 5],
  appears: [undefined, 5],
  disappears: [5, undefined],
  nullable: [null, 5],
} as const;

export interface Fault {
  readonly kind: "kill" | "drain" | "cancel" | "rewind" | "wake";
  /** It is triggered when the handlers have reached this many different calls. */
  readonly atCall: number;
  readonly delayMs?: number;
  /** For a rewind: the index among the stored steps, modulo their number, and whether it discards the messages. */
  readonly from?: number;
  readonly discards?: boolean;
}

export interface Program {
  readonly script: Script;
  /** Whether the script runs a second time, after `continueWith`. */
  readonly continues?: boolean;
  /** Default: 1. */
  readonly attempts?: number;
  readonly schema?: keyof typeof SCHEMAS;
  /** Gives the type a rate that it never reaches. Every backoff then suspends its task. */
  readonly hasRate?: boolean;
  /** Makes the workers of the working tree cache every run that they can, for this long after its replay. */
  readonly cacheMs?: number;
  /**
   * Every other worker is of the latest release. With `"upgrade"`, the first is of 0.10 instead, which stores an unmarked
   * task, and is also replaced before a retry.
   */
  readonly deploys?: "release first" | "tree first" | "upgrade";
  /** The labels of the top-level instructions that each run under a lock. */
  readonly locked?: readonly number[];
  /** A top-level step that the second worker adds or removes without a guard. Later workers have the advised guard. */
  readonly change?: { readonly kind: "added" | "removed"; readonly label: number };
  /** Whether each call has its own name, and each retry has `from` or `keepSteps`. It must get no refusal. */
  readonly isExplicit?: boolean;
  /** The names of the messages that are sent right after the submission. */
  readonly earlyMessages?: readonly string[];
  readonly faults?: readonly Fault[];
  /** Whether the operator cancels the task at its first failure, and then retries it all the same. */
  readonly cancelsFailed?: boolean;
  /** Whether the operator repeats a refused cancellation with `keepSteps`. */
  readonly cancelKeepsSteps?: boolean;
  readonly order?: Order;
  /** One for each time that the task fails. `from` is a label, and is ignored if that step has not finished. */
  readonly retries?: readonly { readonly from?: number }[];
}

/** Returns the name of a call in an explicit program, for a label with its iterations. */
export function ownName(local: string, name: string): string {
  return `${local}-${name}`;
}

/** Keeps a program cheap, and below the limit of 48 effects. */
const MAX_CALLS = 20;

type Weights = { readonly [production in Production]?: number };

const LEAVES: Weights = { step: 12, effect: 3, append: 1, publish: 1, sleep: 2, receive: 2 };
/** By depth. Uniform draws would rarely nest a map, a `finally` and a failing step. */
const STRUCTURES: readonly Weights[] = [
  { map: 9, all: 4, allSettled: 2, loop: 4, try: 8, finally: 2, retryLoop: 3, race: 4, later: 4, spawn: 1, fanOut: 1 },
  { map: 1, all: 1, try: 4, finally: 4, retryLoop: 1, race: 1, later: 1 },
];
const SMALL_STRUCTURES: Weights = { recovered: 1, timeLimit: 1, ifResult: 2, request: 1, call: 1 };
/** By depth. Half of the programs concentrate on one kind of interaction. */
const THEMES: readonly (readonly Weights[])[] = [
  [],
  [],
  [],
  [],
  [
    { map: 50, all: 25 },
    { finally: 20, try: 15 },
  ],
  [
    { finally: 30, try: 30 },
    { map: 12, all: 12, later: 5 },
  ],
  [
    { loop: 40, timeLimit: 10, ifResult: 10 },
    { ifResult: 15, timeLimit: 10, request: 6 },
  ],
  [
    { later: 25, all: 20, race: 15 },
    { effect: 12, append: 4, publish: 4 },
  ],
];
const NOT_IN_CHILDREN = new Set(["receive", "timeLimit", "ifResult", "request", "spawn", "fanOut"]);

/** Even seeds use only the explicit forms, for which the library guesses nothing. */
export function programOf(seed: number): Program {
  const random = new SeededRandom(seed);
  const schema = random.bernoulli(0.2) ? pick(random, Object.keys(SCHEMAS) as (keyof typeof SCHEMAS)[]) : undefined;
  const isCancelled = random.bernoulli(0.12);
  const script = drawScript(random, { isImplicit: seed % 2 === 1, hasSchema: schema !== undefined, isCancelled });
  const all = instructionsIn(script);
  const steps = all.filter(({ kind }) => kind === "step");
  const continues = random.bernoulli(0.12);
  const fault = (kind: Fault["kind"]): Fault => ({
    kind,
    atCall: 1 + random.below(Math.ceil(callsIn(script) * (continues ? 1.5 : 0.8)) + 1),
    delayMs: random.below(pick(random, [4, 40, 300])),
  });
  const stops = Array.from({ length: pick(random, [0, 0, 0, 1, 1, 2]) }, () =>
    fault(pick(random, ["kill", "kill", "drain"])),
  );
  const retry = (withFrom: number): { from?: number } =>
    steps.length > 0 && random.bernoulli(withFrom)
      ? { from: pick(random, steps.slice(0, pick(random, [1, 9]))).label }
      : {};
  return {
    script,
    attempts: pick(random, [1, 2, 2, 3]),
    ...(continues && { continues }),
    ...(schema && { schema }),
    earlyMessages: all.flatMap((each) => (each.kind === "receive" && random.bernoulli(0.15) ? [each.name] : [])),
    faults: [...stops, ...(isCancelled ? [fault("cancel")] : [])],
    retries: [retry(0.4), retry(0.1)],
  };
}

function drawScript(random: SeededRandom, traits: Record<"isImplicit" | "hasSchema" | "isCancelled", boolean>): Script {
  const theme = pick(random, THEMES);
  const productions = ({ calls, within }: Nesting): Production[] => {
    const weights: Weights = {
      ...LEAVES,
      ...STRUCTURES[within.length],
      ...(within.length < 2 && {
        ...SMALL_STRUCTURES,
        ifInput: traits.hasSchema ? 3 : 0,
        branchRace: +traits.isImplicit,
      }),

      ...theme[within.length],
      ...(within.length === 2 && { recovered: 1, call: 1 }),
      onCancel: traits.isCancelled ? 6 : +(within.length === 0),
      throw: within.every((kind) => kind === "later" || kind === "call") ? 2 : 0,
    };
    return Object.entries(weights)
      .filter(([kind]) => calls === 0 || !NOT_IN_CHILDREN.has(kind))
      .flatMap(([kind, weight]) => Array<Production>(weight).fill(kind as Production));
  };
  // With few kinds of errors in a program, its tests often match them.
  const usual = pick(random, ERROR_KINDS);
  const work = { failing: pick(random, [0.1, 0.2, 0.3]), errors: [usual, usual, usual, pick(random, ERROR_KINDS)] };
  const sharesNames = random.bernoulli(0.4);
  // If the path after an error and the path without it use one name, no retry can tell that from a single call in `finally`.
  const name = (label: number, { isUnwinding }: Nesting): string =>
    sharesNames && !isUnwinding ? pick(random, ["a", "a", "b"]) : `n${label}`;
  const mix = { productions, name, waitMs: 500, keyed: 0, implicit: traits.isImplicit ? 0.6 : 0, work };
  for (;;) {
    const generator = new ScriptGenerator(random, mix);
    const sometimes = (kind: Production): Script => (random.bernoulli(0.3) ? [generator.instruction(kind, TOP)] : []);
    // A first step is a target for `from`. A last sleep or error causes a replay of everything.
    const script = [
      ...sometimes("step"),
      ...generator.sequence(1 + random.below(3), TOP),
      ...sometimes("sleep"),
      ...sometimes("throw"),
    ];
    if (callsIn(script) >= 2 && callsIn(script) <= MAX_CALLS) return script;
  }
}

/** Returns the most calls that one round of a script can make, with those of its children. */
function callsIn(script: Script): number {
  let calls = 0;
  for (const each of script) {
    calls +=
      +("name" in each || each.kind === "effect") + ("count" in each ? each.count : 1) * callsIn(partsOf(each).flat());
  }
  return calls;
}
