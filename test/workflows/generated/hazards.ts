/** Adds to a program an unlisted class, a lock around steps, or a deploy without a guard. */
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { pick } from "../../../src/simulator/cluster/plan/pick.ts";
import { type Instruction, instructionsIn, partsOf } from "../../../src/simulator/cluster/steps/script.ts";
import { type Fault, type Program, programOf } from "./program.ts";
import { variantOf } from "./variants.ts";

/** Above every drawn label. */
const LABEL = 900;

export function hazardousVariantOf(seed: number, draw: (seed: number) => Program = programOf): Program {
  const add = [withUnlistedClass, withLock, withChange][seed % 3] as typeof withLock;
  return add(variantOf(seed, draw), new SeededRandom(seed + 2 ** 28));
}

/** Whether an instruction begins a wait in its own task. */
export function waits(instruction: Instruction): boolean {
  if (["sleep", "receive", "request", "call"].includes(instruction.kind)) return true;
  return (instruction.kind === "spawn" ? instruction.body : partsOf(instruction).flat()).some(waits);
}

/** Returns the program with one more instruction at the top level, and a last sleep, which causes a replay. */
function inserted(program: Program, random: SeededRandom, instruction: Instruction): Program {
  const script = program.script.toSpliced(random.below(Math.min(2, program.script.length) + 1), 0, instruction);
  return { ...program, script: [...script, { kind: "sleep", label: LABEL + 9, name: "last", ms: 500 }] };
}

function step(offset: number, work: object = {}): Instruction {
  return { kind: "step", label: LABEL + offset, name: `n${LABEL + offset}`, ...work };
}

function withUnlistedClass(program: Program, random: SeededRandom): Program {
  const body = [step(1, { fails: "always", error: "unlisted" })];
  const branches = pick(random, [
    { recovery: [step(2)], otherwise: [step(3)] },
    { recovery: [step(2)] },
    { recovery: [], otherwise: [step(3)] },
    { recovery: [], otherwise: [] },
  ]);
  return inserted(program, random, { kind: "try", label: LABEL, body, test: "unlisted", ...branches });
}

/** A spawned child has begun before its result is awaited, so that wait is not refused. An explicit program locks single steps. */
function withLock(program: Program, random: SeededRandom): Program {
  const lockable = program.script.filter(
    (each) =>
      !instructionsIn([each]).some(({ kind }) => kind === "spawn") && (!program.isExplicit || each.kind === "step"),
  );
  const locked = lockable.filter(() => random.bernoulli(0.7)).map(({ label }) => label);
  return { ...program, locked, hasRate: random.bernoulli(0.6) };
}

function withChange(program: Program, random: SeededRandom): Program {
  const deploy: Fault = {
    kind: pick(random, ["drain", "drain", "kill"]),
    atCall: 1 + random.below(5),
    delayMs: random.below(pick(random, [4, 40])),
  };
  const change = { kind: pick(random, ["added", "removed"] as const), label: LABEL };
  return { ...inserted(program, random, step(0)), change, faults: [...(program.faults ?? []), deploy] };
}
