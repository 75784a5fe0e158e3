/**
 * Adds features to a drawn scenario. Each has its own stream of random numbers, so a new one changes only the seeds that
 * draw it. Add one for each new option, and for each new rule whose trigger independent draws would rarely give.
 */
import { crc32 } from "node:zlib";
import { SeededRandom } from "../../../../src/server/consensus/random.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import { type Instruction, instructionsIn, type Script } from "../../../../src/simulator/cluster/steps/script.ts";
import type { Action } from "./actions.ts";
import { drawCall, drawScenario } from "./draw.ts";
import { type Call, KEY_LIMITS, mapInstructions, type Scenario } from "./scenario.ts";
import { drawBacklog, drawErasedRefund, drawRacedGroup, drawRefund, drawSuccessor } from "./themes.ts";
import type { Version } from "./version.ts";

interface Draw {
  readonly random: SeededRandom;
  /** Whether all compared versions are this release or a later one. */
  readonly has: (release: string) => boolean;
}

interface Feature {
  /** The first release that has it. */
  readonly since: string;
  readonly share: number;
  /** Whether it also applies to a scenario with many workflows. */
  readonly inCrowds?: boolean;
  readonly add: (scenario: Scenario, draw: Draw) => Scenario;
}

/** In the order in which they are added. The first ones replace the script. */
const FEATURES: Record<string, Feature> = {
  "shared refunds": { since: "0.12", share: 0.06, add: (base, { random }) => ({ ...base, ...drawRefund(random) }) },
  "groups in races": {
    since: "0.12",
    share: 0.08,
    add: ({ unique, copies }, { random, has }) => ({ unique, copies, ...drawRacedGroup(random, has("0.13")) }),
  },
  successors: { since: "0.12", share: 0.05, add: (_, { random, has }) => drawSuccessor(random, has("0.13")) },
  backlogs: { since: "0.11", share: 0.01, add: (_, { random }) => drawBacklog(random) },
  "erased refunds": { since: "0.14", share: 0.03, add: (_, { random }) => drawErasedRefund(random) },
  "repeated names": { since: "0.11", share: 0.15, add: withRepeatedNames },
  checkpoints: { since: "0.11", share: 0.08, add: withCheckpoints },
  "keys with limits": { since: "0.11", share: 0.12, add: withKeys },
  dependencies: {
    since: "0.11",
    share: 0.08,
    add: (base, { random }) => ({ copies: 2, ...base, join: pick(random, ["done", "settled"] as const) }),
  },
  "two workers": { since: "0.11", share: 0.15, inCrowds: true, add: (base) => ({ ...base, workers: 2 }) },
  restarts: { since: "0.11", share: 0.04, add: (base, { random }) => withCall(base, random, ["worker.restart(3 s)"]) },
  followers: { since: "0.13", share: 0.15, add: (base) => ({ ...base, follows: true }) },
  collecting: { since: "0.13", share: 0.05, add: withDigests },
  replacing: {
    since: "0.13",
    share: 0.08,
    add: (base, { random }) =>
      withCall({ ...base, unique: "replace" }, random, [
        pick(random, ["orders.submit()", "orders.submitAll()"] as const),
      ]),
  },
  "replacing in batches": { since: "0.13", share: 0.05, add: withBatches },
  erasing: {
    since: "0.13",
    share: 0.06,
    add: (base, { random }) => withCall(base, random, ["tasks.erase({ labels })"]),
  },
};

/** @param versions those that must run it; default: the working tree */
export function scenarioOf(seed: number, versions: readonly Pick<Version, "number">[] = []): Scenario {
  const has = (release: string): boolean =>
    versions.every(({ number }) => number.localeCompare(release, "en", { numeric: true }) >= 0);
  let scenario = drawScenario(new SeededRandom(seed), !has("0.12"));
  for (const [name, { since, share, inCrowds, add }] of Object.entries(FEATURES)) {
    const random = new SeededRandom(crc32(`${name} ${seed}`));
    if (random.bernoulli(share) && has(since) && (inCrowds || scenario.concurrency === undefined))
      scenario = add(scenario, { random, has });
  }
  return scenario;
}

/** Adds a call at a drawn point. */
function withCall(base: Scenario, random: SeededRandom, actions: readonly Action[], point?: Partial<Call>): Scenario {
  const { script, calls = [] } = base;
  return { ...base, calls: [...calls, { ...drawCall(random, script, calls.length + 1, false), actions, ...point }] };
}

/** Inserts copies of an instruction into the workflow's own sequences, but not into those that run concurrently. */
function withInserted(script: Script, random: SeededRandom, create: (label: number) => Instruction): Script {
  let label = Math.max(...instructionsIn(script).map((each) => each.label));
  const insert = (sequence: Script): Script =>
    sequence.toSpliced(random.below(sequence.length + 1), 0, create(++label));
  const inner = script.map((each) => {
    if (each.kind !== "loop" && each.kind !== "try") return each;
    const part = each.kind === "try" && each.recovery !== undefined ? "recovery" : "body";
    return { ...each, [part]: insert(each[part]) };
  });
  return insert(insert(inner));
}

/** Either a helper is called in several places, or the drawn steps share two names. */
function withRepeatedNames(base: Scenario, { random }: Draw): Scenario {
  const kind = pick(random, ["step", "step", "call", "publish", "rename"] as const);
  if (kind !== "rename") {
    const child = kind === "call" && { script: [] };
    const helper = (label: number) => ({ kind, label, name: "status", ...child }) as Instruction;
    return { ...base, script: withInserted(base.script, random, helper) };
  }
  const rename = (each: Instruction): Instruction =>
    each.kind === "step" && /^n\d/.test(each.name) ? { ...each, name: pick(random, ["left", "right"]) } : each;
  return { ...base, script: mapInstructions(base.script, rename) };
}

function withCheckpoints(base: Scenario, { random, has }: Draw): Scenario {
  const fails = pick(random, [{}, { fails: 1 }, { fails: "until retry" }] as const);
  const step = (label: number): Instruction => ({ kind: "step", label, name: "checkpoint", ...fails });
  const script = withInserted(base.script, random, step);
  const retries: Action[] = ["order.retry({ keepCheckpoint })", "orders.retryFailed({ no checkpoint })"];
  const retry = pick<Action>(random, ["order.retry()", ...(has("0.13") ? retries : [])]);
  return withCall({ ...base, script }, random, [retry], AT_THE_END);
}

const AT_THE_END = { after: undefined, isRepeated: undefined };

function withKeys(base: Scenario, { random }: Draw): Scenario {
  const perKey = pick(random, Object.keys(KEY_LIMITS) as (keyof typeof KEY_LIMITS)[]);
  const action = pick<Action>(random, [
    "orders.setLimits({ paused for 3 s })",
    "orders.setLimits({ concurrency })",
    "orders.cancelAll({ key })",
    "orders.submit()",
  ]);
  // The first and the third workflow share a key.
  return withCall({ ...base, perKey, copies: 3 }, random, [action]);
}

function withDigests(base: Scenario, { random }: Draw): Scenario {
  const collect: Action = "digests.collect()";
  const others: Action[] = [collect, collect, collect, "sleep(3 s)", "tasks.cancelAll({ labels })"];
  const between = Array.from({ length: 1 + random.below(3) }, () => pick(random, others));
  return withCall(base, random, [collect, ...between, collect]);
}

/** Documents are saved every 3 s, and their batches wait for less or longer. */
function withBatches(base: Scenario, { random }: Draw): Scenario {
  const save = (): Action => (random.bernoulli(0.8) ? "index.replace(a)" : "index.replace(b)");
  const later = Array.from({ length: 2 + random.below(4) }, (): Action[] => ["sleep(3 s)", save()]);
  const batchMs = pick(random, [500, 4_400, 5_000]);
  // A later point is often not reached.
  const first = instructionsIn(base.script).find(({ kind }) => ["step", "sleep", "receive", "call"].includes(kind));
  return withCall({ ...base, batchMs }, random, [save(), ...later.flat()], { ...AT_THE_END, after: first?.label });
}
