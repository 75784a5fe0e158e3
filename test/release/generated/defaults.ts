/** Gives the program of a seed the option `defaults`, and rewrites some in the forms that its refusals recommend. */
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { pick } from "../../../src/simulator/cluster/plan/pick.ts";
import { type ErrorKind, instructionsIn, type Script } from "../../../src/simulator/cluster/steps/script.ts";
import { type Fault, ownName, type Program, programOf } from "./program.ts";

type Version = NonNullable<Program["defaults"]>;

const KEPT_ERRORS: Partial<Record<ErrorKind, ErrorKind>> = { unlisted: "listed", headers: "response", private: "code" };
const CONCURRENT: readonly string[] = ["all", "race", "map", "later"];
const AS_STEP: Record<string, object> = { effect: { hasEffect: true }, append: { appends: true }, publish: {} };

/** Every fourth seed is explicit. The others keep their shared names and their plain retries. */
export function programsWith(defaults: Version, draw: (seed: number) => Program = programOf): typeof draw {
  return (seed) => {
    const { waitsOnChangedPath: _, ...program } = draw(seed);
    // `task.effect` in a step is refused at once, which would leave `Promise.race` almost untested.
    for (const each of seed % 8 === 1 ? [] : instructionsIn(program.script)) {
      if (each.kind === "step") Reflect.deleteProperty(each, "isImplicit");
    }
    return { ...(seed % 4 === 0 ? explicit(program) : program), defaults };
  };
}

/** Each new worker turns the option on or off. All programs are explicit, and so correct with both settings. */
export function deploysOf(defaults: Version, draw: (seed: number) => Program = programOf): typeof draw {
  return (seed) => {
    const program = explicit(draw(2 * seed));
    const random = new SeededRandom(seed + 2 ** 29);
    const deploy = (): Fault => ({
      kind: pick(random, ["drain", "drain", "kill"]),
      atCall: 1 + random.below(Math.ceil(instructionsIn(program.script).length * 0.7)),
      delayMs: random.below(pick(random, [4, 40])),
    });
    const faults = [...(program.faults ?? []), deploy(), deploy()];
    return { ...program, defaults, faults, firstDeploy: seed % 2 === 0 ? "on" : "off" };
  };
}

/** Names the version that the programs are compared or deployed with. Every third seed has a rate. */
export function against(otherDefaults: Version, draw: (seed: number) => Program): typeof draw {
  return (seed) => ({ ...draw(seed), otherDefaults, ...(seed % 3 === 0 && { hasRate: true }) });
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
