/** Draws orders whose refund is both a cleanup and a step in `catch`, with crashes, cancellations and retries around them. */
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { pick } from "../../../src/simulator/cluster/plan/pick.ts";
import { type Instruction, instructionsIn, type StepWork } from "../../../src/simulator/cluster/steps/script.ts";
import { type Fault, type Program, programOf } from "./program.ts";

/** The labels of an order's calls. `refund` is that of its cleanup. */
export interface Order {
  readonly refund: number;
  readonly charge: number;
  readonly step: number;
  /** Whether the step has only the cleanup's name, as a partial refund would. */
  readonly isPartial?: boolean;
}

export function withRefunds(seed: number, draw: (seed: number) => Program = programOf): Program {
  const [random, program] = [new SeededRandom(seed + 2 ** 27), draw(seed)];
  let label = Math.max(...instructionsIn(program.script).map((each) => each.label));
  const step = (name: string, work: StepWork & { attempts?: number; backoffMs?: number } = {}): Instruction => ({
    kind: "step",
    label: ++label,
    name,
    ms: pick(random, [0, 20, 100]),
    ...work,
  });
  const sometimes = (each: Instruction): Instruction[] => (random.bernoulli(0.5) ? [each] : []);
  const failing = (): StepWork =>
    pick(random, [{}, {}, { fails: 1 }, { fails: 2 }, { fails: "until retry" }, { snoozes: 1 }]);
  const cleanup: Instruction = { kind: "onCancel", label: ++label, name: "refund", ...failing() };
  const charge = step("charge");
  const repeats = pick(random, [undefined, undefined, "loop", "map"] as const);
  const ship = step("ship", {
    fails: pick(random, ["always", "always", "until retry"]),
    error: "nonRetryable",
    ...(repeats && random.bernoulli(0.5) && { onlyIn: random.below(2) }),
  });
  const before = sometimes(step("notify"));
  const refund = step("refund", { ...failing(), attempts: 3, backoffMs: 150, heedsSignal: random.bernoulli(0.5) });
  const recovery = [...before, refund, ...sometimes(step("apologize", { fails: 1, attempts: 2, backoffMs: 200 }))];
  // A name that recurs after the refund must not renew the cleanup.
  const hasStatus = seed % 3 === 0;
  if (hasStatus) recovery.splice(before.length + 1, 0, step("status"));
  const body: Instruction[] = [
    cleanup,
    ...(hasStatus ? [step("status")] : []),
    charge,
    { kind: "try", label: ++label, body: [ship], recovery, rethrows: random.bernoulli(0.5) },
  ];
  const first: Instruction[] = repeats ? [{ kind: repeats, label: ++label, count: 2, body }] : body;
  const fault = (kind: Fault["kind"], firstCall: number): Fault => ({
    kind,
    atCall: firstCall + random.below(repeats ? 9 : 4),
    delayMs: random.below(pick(random, [40, 300, 600])),
  });
  const stops = Array.from({ length: random.below(3) }, () => fault(pick(random, ["kill", "drain"]), 3));
  const order = { refund: cleanup.label, charge: charge.label, step: refund.label };
  return {
    ...program,
    script: [...first, { kind: "sleep", label: ++label, name: "delivery", ms: 500 }, ...program.script],
    order: { ...order, ...(random.bernoulli(0.15) && { isPartial: true }) },
    faults: [...stops, ...(random.bernoulli(0.8) ? [fault("cancel", 4)] : [])],
    retries: [random.bernoulli(0.7) ? { from: pick(random, [charge, charge, ship]).label } : {}, {}],
    ...(random.bernoulli(0.25) && { cancelsFailed: true }),
    ...(random.bernoulli(0.8) && { cancelKeepsSteps: true }),
  };
}

/** Returns the position, or the local part of one, with another label in the same iterations. */
export function withLabel(at: string, label: number): string {
  return at.replace(/\d+(?=[\d.]*$)/, `${label}`);
}

/** Returns the position of the cleanup that has the name of the step at `at`, or else `at`. */
export function cleanupAt(order: Order | undefined, at: string): string {
  return order !== undefined && withLabel(at, order.step) === at ? withLabel(at, order.refund) : at;
}

/** Like `cleanupAt`, if the two also share their function. */
export function pairedAt(order: Order | undefined, at: string): string {
  return order?.isPartial ? at : cleanupAt(order, at);
}
