/**
 * Generates the programs that workflows run. A script is a task's input. Its instructions reuse a few names, as loops and
 * concurrent branches do, but each has a unique label, by which the checkers recognize it in every run of the handler.
 */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "../plan/pick.ts";
import type { StepsPlan } from "../plan/steps-plan.ts";

export const TASK_TYPES = ["flow", "child"] as const;
export type TypeName = (typeof TASK_TYPES)[number];
/** The name of the one instruction that `retry({ from })` selects. */
export const FROM = "from";

interface Named {
  /** Increases in program order. */
  readonly label: number;
  readonly name: string;
}

export interface StepInstruction extends Named {
  readonly kind: "step";
  /** If set, the handler catches the error and runs this step. */
  readonly recovery: StepInstruction | null;
}

export interface CallInstruction extends Named {
  readonly kind: "call";
  readonly type: TypeName;
  readonly isKeyed: boolean;
  readonly script: Script;
  readonly recovery: StepInstruction | null;
}

export interface ReceiveInstruction extends Named {
  /** A `race` is a receive without a timeout, in a `Promise.race` with a sleep. */
  readonly kind: "receive" | "race";
  readonly ms: number | null;
}

export type Instruction =
  | StepInstruction
  | CallInstruction
  | ReceiveInstruction
  | (Named & { readonly kind: "sleep"; readonly ms: number })
  | { readonly kind: "all"; readonly branches: readonly Script[] };

export type Script = readonly Instruction[];

const NAMES = ["a", "a", "b"];
const MAX_CALL_DEPTH = 2;

export class ScriptGenerator {
  /** The name of each receive in the top-level task. It finishes if it is sent as many messages. */
  readonly messageNames: string[] = [];
  /** The label of the instruction named `FROM`. */
  readonly fromLabel: number;
  readonly script: Script;
  readonly #random: SeededRandom;
  readonly #plan: StepsPlan;
  #labels = 0;

  constructor(random: SeededRandom, plan: StepsPlan) {
    this.#random = random;
    this.#plan = plan;
    const before = this.#sequence(random.below(3), 0, true);
    this.fromLabel = this.#labels;
    const from = random.bernoulli(0.7) ? this.#step(FROM) : this.#call(FROM, 0);
    this.script = [...before, from, ...this.#sequence(1 + random.below(3), 0, true)];
  }

  /** Returns a script that needs no messages. */
  unattended(): Script {
    return this.#sequence(1 + this.#random.below(2), 1, true);
  }

  #sequence(length: number, depth: number, mayBranch: boolean): Script {
    return Array.from({ length }, () => this.#instruction(depth, mayBranch));
  }

  #instruction(depth: number, mayBranch: boolean): Instruction {
    const random = this.#random;
    const name = pick(random, NAMES);
    const kind = pick(random, [
      ...(["step", "step", "step", "sleep"] as const),
      ...(depth === 0 ? (["receive", "receive", "receive", "race"] as const) : []),
      ...(depth < MAX_CALL_DEPTH ? (["call"] as const) : []),
      ...(mayBranch ? (["all", "all"] as const) : []),
    ]);
    const ms = random.below(this.#plan.waitMs);
    switch (kind) {
      case "step":
        return this.#step(name);
      case "sleep":
        return { kind, label: this.#labels++, name, ms };
      case "call":
        return this.#call(name, depth);
      case "all": {
        const isFanOut = depth === 0 && random.bernoulli(0.3);
        const branch = (): Script =>
          isFanOut ? [this.#call(name, depth)] : this.#sequence(1 + random.below(2), depth, false);
        return { kind, branches: Array.from({ length: 2 + random.below(2) }, branch) };
      }
      default:
        this.messageNames.push(name);
        return { kind, label: this.#labels++, name, ms: kind === "race" || random.bernoulli(0.5) ? ms : null };
    }
  }

  #step(name: string): StepInstruction {
    return { kind: "step", label: this.#labels++, name, recovery: this.#recovery() };
  }

  #call(name: string, depth: number): CallInstruction {
    const random = this.#random;
    return {
      kind: "call",
      label: this.#labels++,
      name,
      type: pick(random, TASK_TYPES),
      isKeyed: random.bernoulli(this.#plan.keyed),
      script: this.#sequence(random.below(3), depth + 1, depth === 0),
      recovery: this.#recovery(),
    };
  }

  #recovery(): StepInstruction | null {
    if (!this.#random.bernoulli(0.3)) return null;
    return { kind: "step", label: this.#labels++, name: pick(this.#random, NAMES), recovery: null };
  }
}
