/** Turns the program of a seed into those that the tests run: with the forms that refusals recommend, rates and deploys. */
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { pick } from "../../../src/simulator/cluster/plan/pick.ts";
import { type ErrorKind, instructionsIn, type Script } from "../../../src/simulator/cluster/steps/script.ts";
import { type Fault, ownName, type Program, programOf } from "./program.ts";

type Draw = (seed: number) => Program;

const KEPT_ERRORS: Partial<Record<ErrorKind, ErrorKind>> = { unlisted: "listed", headers: "response", private: "code" };
const CONCURRENT: readonly string[] = ["all", "race", "map", "later"];
const AS_STEP: Record<string, object> = { effect: { hasEffect: true }, append: { appends: true }, publish: {} };

/** Every fourth seed is explicit, and every fifth has a rate. The others keep their shared names and their plain retries. */
export function variantOf(seed: number, draw: Draw = programOf): Program {
  const program = draw(seed);
  // `task.effect` in a step is refused at once, which would leave `Promise.race` almost untested.
  for (const each of seed % 8 === 1 ? [] : instructionsIn(program.script)) {
    if (each.kind === "step") Reflect.deleteProperty(each, "isImplicit");
  }
  return { ...(seed % 4 === 0 ? explicit(program) : program), ...(seed % 5 === 0 && { hasRate: true }) };
}

/** Lets the workers cache runs. In every third seed, those expire before some of their waits end. */
export function withCache(seed: number, program: Program): Program {
  return { ...program, cacheMs: seed % 3 === 0 ? 200 : 60_000 };
}

/** Adds two deploys, with workers of the latest release. In every third seed, 0.10 begins the task instead. */
export function deployedVariantOf(seed: number, draw: Draw = programOf): Program {
  const random = new SeededRandom(seed + 2 ** 29);
  const deploys = random.bernoulli(0.5) ? "release first" : "tree first";
  const program: Program =
    seed % 3 === 2 ? { ...withoutWrongGuesses(draw(seed)), deploys: "upgrade" } : { ...variantOf(seed, draw), deploys };
  const deploy = (): Fault => ({
    kind: pick(random, ["drain", "drain", "kill"]),
    atCall: 1 + random.below(Math.ceil(instructionsIn(program.script).length * 0.7)),
    delayMs: random.below(pick(random, [4, 40])),
  });
  return { ...program, faults: [...(program.faults ?? []), deploy(), deploy()] };
}

/** Release 0.10 can give an effect through a limiter to the wrong step. */
function withoutWrongGuesses(program: Program): Program {
  for (const each of instructionsIn(program.script)) {
    if (each.kind === "step" && each.isImplicit) Reflect.deleteProperty(each, "limiter");
  }
  return program;
}

/** @param program that of an even seed, whose steps already use their own methods */
function explicit(program: Program): Program {
  const script: Script = structuredClone(program.script);
  // A branch can outlive its instruction, so every later write of the handler may meet a running step.
  let isConcurrent = false;
  for (const top of script) {
    const parts = instructionsIn([top]);
    isConcurrent ||= parts.some(({ kind }) => CONCURRENT.includes(kind));
    for (const each of parts) {
      if (isConcurrent && each.kind in AS_STEP)
        Object.assign(each, AS_STEP[each.kind], { kind: "step", name: "write" });
      for (const field of ["error", "test"]) {
        const kept = KEPT_ERRORS[Reflect.get(each, field) as ErrorKind];
        if (kept) Reflect.set(each, field, kept);
      }
    }
  }
  const earlyMessages = instructionsIn(script).flatMap((each) =>
    each.kind === "receive" && program.earlyMessages?.includes(each.name) ? ownName(`${each.label}`, each.name) : [],
  );
  return { ...program, script, earlyMessages, isExplicit: true };
}
