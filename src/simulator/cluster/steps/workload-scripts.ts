/** Draws the scripts of `quorate simulate --steps`, from the productions that `script-run.ts` interprets. */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "../plan/pick.ts";
import type { StepsPlan } from "../plan/steps-plan.ts";
import { instructionsIn, type Script } from "./script.ts";
import { type Nesting, type Production, ScriptGenerator, TOP } from "./script-generator.ts";

/** The name of the one instruction that `retry({ from })` selects. */
export const FROM = "from";

const NAMES = ["a", "a", "b"];
const MAX_CALL_DEPTH = 2;

export interface AttendedScript {
  readonly script: Script;
  /** The label of the instruction named `FROM`. */
  readonly fromLabel: number;
  /** The name of each receive. The task finishes if it is sent as many messages. */
  readonly messageNames: readonly string[];
}

export function attendedScript(random: SeededRandom, plan: StepsPlan): AttendedScript {
  const generator = generatorFor(random, plan);
  const before = generator.sequence(random.below(3), TOP);
  const from = generator.instruction(pick(random, ["step", "step", "call", "recovered"] as const), TOP, FROM);
  const script = named([...before, from, ...generator.sequence(1 + random.below(3), TOP)]);
  if (plan.sharesMessageName) shareMessageName(script);
  return {
    script,
    fromLabel: instructionsIn([from]).find(({ kind }) => kind !== "try")?.label ?? from.label,
    messageNames: instructionsIn(script).flatMap((each) => (each.kind === "receive" ? [each.name] : [])),
  };
}

/** Returns a script that needs no messages. */
export function unattendedScript(random: SeededRandom, plan: StepsPlan): Script {
  return named(generatorFor(random, plan).sequence(1 + random.below(2), { ...TOP, calls: 1 }));
}

/** Shared names can be refused, and such a workflow would never finish. */
function named(script: Script): Script {
  for (const each of instructionsIn(script)) {
    if ("name" in each && each.name !== FROM) Object.assign(each, { name: `n${each.label}` });
  }
  return script;
}

/**
 * Only receives of one name can take a message twice or out of order. Those in a branch or in `Promise.race` keep their
 * own names, because a receive is refused while an earlier one of its name is waiting.
 */
function shareMessageName(script: Script): void {
  const sequential = script.flatMap((each) => (each.kind === "race" && !each.isImplicit ? each.branches.flat() : each));
  for (const each of sequential) if (each.kind === "receive") Object.assign(each, { name: "shared" });
}

function generatorFor(random: SeededRandom, { waitMs, keyed }: StepsPlan): ScriptGenerator {
  const name = (): string => pick(random, NAMES);
  return new ScriptGenerator(random, { productions, name, waitMs, keyed, implicit: 0.7, work: null });
}

function productions({ calls, within }: Nesting): Production[] {
  const mayBranch = calls < MAX_CALL_DEPTH && within.at(-1) !== "all";
  return [
    ...(["step", "step", "recovered", "sleep"] as const),
    ...(calls === 0 ? (["receive", "receive", "receive", "timeLimit"] as const) : []),
    ...(calls < MAX_CALL_DEPTH ? (["call"] as const) : []),
    ...(mayBranch ? (["all", "all"] as const) : []),
    ...(mayBranch && calls === 0 ? (["fanOut"] as const) : []),
  ];
}
