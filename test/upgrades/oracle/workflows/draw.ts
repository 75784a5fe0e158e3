/** Draws a workflow, its operator, and the settings that every scenario has. `features.ts` adds the rest. */
import type { SeededRandom } from "../../../../src/server/consensus/random.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import { type Instruction, instructionsIn, type Script } from "../../../../src/simulator/cluster/steps/script.ts";
import {
  type Nesting,
  type Production,
  ScriptGenerator,
  TOP,
} from "../../../../src/simulator/cluster/steps/script-generator.ts";
import { type Action, COMMON_ACTIONS, ROUTINES } from "./actions.ts";
import { type Call, handlerSource, mapInstructions, type Scenario } from "./scenario.ts";

const DELAYS_MS = [0, 0, 100, 100, 100, 1_000, 1_000, 60_000];
/** On both sides of a short wait, and beyond the end of the scenario. */
const WAITS_MS = [40, 150, 700, 700, 2_500, 2_500, 86_400_000];
const MAX_INSTRUCTIONS = 16;
const WAITS = ["sleep", "receive", "call"];
const LIMITED: Partial<Record<Action, Action>> = { "order.cancel({ keepSteps })": "order.cancel()" };

type Weights = { readonly [production in Production]?: number };

const LEAVES: Weights = { step: 8, sleep: 4, effect: 1 };
const ROOT_LEAVES: Weights = { receive: 4, call: 8, onCancel: 3, publish: 1 };
const STRUCTURES: Weights = { loop: 3, map: 1, all: 2, allSettled: 1, try: 2, finally: 1, recovered: 2, race: 2 };
const ROOT_STRUCTURES: Weights = { later: 1, spawn: 2, fanOut: 1, timeLimit: 1, ifResult: 1, retryLoop: 1, throw: 1 };

/** @param isLimited whether it must run on release 0.11, which lacks groups, and `keepSteps` in `cancel()` */
export function drawScenario(random: SeededRandom, isLimited: boolean): Scenario {
  if (random.bernoulli(0.02)) return drawCrowd(random);
  const fails = random.bernoulli(0.25);
  const drawn = drawScript(random, !isLimited);
  const script = fails ? withFailure(random, drawn) : drawn;
  const calls = Array.from({ length: 1 + random.below(3) }, (_, index) => {
    const call = drawCall(random, script, index + 1, fails && index === 0);
    return { ...call, actions: call.actions.map((name) => (isLimited && LIMITED[name]) || name) };
  });
  return {
    script,
    calls,
    ...(random.bernoulli(0.1) && { continues: true }),
    ...(random.bernoulli(0.25) && { copies: 2 + random.below(2) }),
    ...(random.bernoulli(0.2) && { attempts: 1 }),
    ...(random.bernoulli(0.6) && { unique: pick(random, ["finished", "finished", "finished", "started"] as const) }),
    ...(random.bernoulli(0.35) && { shipments: pick(random, ["remote", "nowhere"] as const) }),
  };
}

export function drawCall(random: SeededRandom, script: Script, label: number, isRepair: boolean): Call {
  const all = instructionsIn(script);
  const source = handlerSource({ script });
  const isPossible = (name: Action): boolean =>
    (!name.startsWith("shipments") || all.some((each) => "script" in each && each.type === "child")) &&
    (!name.startsWith("group") || /t\.(group|add)\(/.test(source)) &&
    (!name.includes("send") || source.includes("task.receive("));
  const singles = COMMON_ACTIONS.filter((name) => !/sleep|resume/.test(name));
  const repairs = singles.filter((name) => /retry|failed|keepSteps/i.test(name));
  const others = singles.filter((name) => !repairs.includes(name) || random.bernoulli(0.3));
  const choices = !isRepair && random.bernoulli(0.45) ? ROUTINES : (isRepair ? repairs : others).map((name) => [name]);
  const actions = pick(
    random,
    choices.filter((names) => names.every(isPossible)),
  );
  // Most calls come early in a wait, where the task's state changes.
  const points = all.flatMap((each) => Array(WAITS.includes(each.kind) ? 3 : +(each.kind === "step")).fill(each));
  const needsEnd = isRepair || /retry|remove|failed|done/i.test(actions[0]);
  const point = random.bernoulli(needsEnd ? 0.75 : 0.07) ? undefined : pick(random, points);
  const isInLoop = all.some((each) => "count" in each && instructionsIn(each.body).includes(point));
  // Two calls without a delay could race with each other.
  const delays = DELAYS_MS.filter((ms) => ms > 0 || label === 1);
  return {
    label,
    ...(point && { after: point.label }),
    ...(isInLoop && random.bernoulli(0.6) && { isRepeated: true }),
    delayMs: pick(random, delays),
    actions,
  };
}

/** Adds a step that fails until the operator retries, at the end of the workflow or of one child. */
function withFailure(random: SeededRandom, script: Script): Script {
  const step: Instruction = { kind: "step", label: 99, name: "n99", fails: "until retry", error: "nonRetryable" };
  const children = instructionsIn(script).filter((each) => "script" in each);
  if (children.length === 0 || random.bernoulli(0.3)) return [...script, step];
  const { label } = pick(random, children);
  return mapInstructions(script, (each) =>
    "script" in each && each.label === label ? { ...each, script: [...each.script, step] } : each,
  );
}

/** Many long workflows on a small worker, for their costs. No operator takes part, because their order is open. */
function drawCrowd(random: SeededRandom): Scenario {
  const generator = generatorOf(random, () => ["step"], 0);
  const step = (): Instruction => generator.instruction("step", TOP);
  const [label, name, ms] = [100, "wait", pick(random, [40, 700, 700])];
  const wait = pick<Instruction>(random, [
    { kind: "receive", label, name, sentAfterMs: ms },
    { kind: "receive", label, name, sentAfterMs: ms },
    { kind: "sleep", label, name, ms },
    { kind: "call", label, name, type: "child", script: [step()] },
  ]);
  const script: Script = [
    { kind: "map", label: 101, count: pick(random, [2, 32, 32]), body: [step()] },
    { kind: "loop", label: 102, count: pick(random, [4, 8]), body: [wait, step()] },
  ];
  return { script, copies: pick(random, [6, 20, 24]), concurrency: pick(random, [1, 4, 4, 16]) };
}

function drawScript(random: SeededRandom, hasGroups: boolean): Script {
  const productions = ({ calls, within }: Nesting): Production[] =>
    Object.entries({
      ...LEAVES,
      ...(calls === 0 ? ROOT_LEAVES : { onCancel: 1, call: +(calls === 1) }),
      ...(within.length < 2 && STRUCTURES),
      ...(within.length === 0 && ROOT_STRUCTURES),
    }).flatMap(([kind, weight]) => Array<Production>(weight).fill(kind as Production));
  for (;;) {
    const generator = generatorOf(random, productions, pick(random, [0.05, 0.15, 0.3]));
    const one = (kind: Production, name?: string): Instruction => generator.instruction(kind, TOP, name);
    const drawn = generator.sequence(1 + random.below(3), TOP);
    const script = random.bernoulli(0.4) ? withCleanup(random, one, drawn) : drawn;
    const all = instructionsIn(script);
    if (all.length > MAX_INSTRUCTIONS || !all.some(({ kind }) => WAITS.includes(kind))) continue;
    // A member of a race must be one promise of the task.
    const raced = all.flatMap((each) => (each.kind === "race" ? each.branches.flat() : []));
    return mapInstructions(script, (each) => {
      const isGroup = each.kind === "call" && random.bernoulli(0.3) && !raced.some(({ label }) => label === each.label);
      const type = "script" in each && { type: pick(random, ["flow", "child", "child", "child"] as const) };
      return { ...withWaits(random, each), ...type, ...(isGroup && hasGroups && { name: `group${each.label}` }) };
    });
  }
}

/** Puts a script between a step and the step that undoes it, which is also a cleanup. */
function withCleanup(
  random: SeededRandom,
  one: (kind: Production, name?: string) => Instruction,
  body: Script,
): Script {
  const plain = (name: string): Instruction => ({ kind: "step", label: one("effect").label, name });
  const [cleanup, work, undo] = [one("onCancel", "undo"), plain("do"), plain("undo")];
  const loop = (...inner: Script): Instruction => ({ kind: "loop", label: one("effect").label, count: 2, body: inner });
  const optional = random.bernoulli(0.5) ? [one("recovered")] : [];
  // A handler that catches an error from outside its steps must get it in every replay.
  const tried = body.map((each): Instruction => (each.kind === "throw" ? { ...each, fails: "always" } : each));
  const caught: Instruction = { kind: "try", label: one("effect").label, body: tried, recovery: [undo] };
  return pick(random, [
    [cleanup, work, ...body],
    [cleanup, work, caught, one("sleep")],
    [cleanup, loop(work, ...optional, ...body, undo)],
    [loop(cleanup, work, ...optional, ...body, undo)],
  ]);
}

function generatorOf(random: SeededRandom, productions: (nesting: Nesting) => Production[], failing: number) {
  const work = { failing, errors: ["code", "nonRetryable", "listed"] } as const;
  return new ScriptGenerator(random, { productions, name: (n) => `n${n}`, waitMs: 1, keyed: 0, implicit: 0.3, work });
}

function withWaits(random: SeededRandom, instruction: Instruction): Instruction {
  if (instruction.kind === "step") {
    const { lateMs: _late, limiter: _limiter, appends: _appends, isImplicit: _implicit, ...step } = instruction;
    return step;
  }
  // A cancellation right after the spawn would race with the child's start.
  if (instruction.kind === "spawn" && !["step", "sleep", "receive"].includes(instruction.body[0].kind))
    return { ...instruction, ending: "result" };
  const fields = ["ms", "timeoutMs", "sentAfterMs"].filter((field) => field in instruction);
  return { ...instruction, ...Object.fromEntries(fields.map((field) => [field, pick(random, WAITS_MS)])) };
}
