/** Draws scripts from the grammar of `script.ts`. A `Mix` says which productions a workload uses, and how often. */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "../plan/pick.ts";
import {
  type Awaitable,
  type CallInstruction,
  type ErrorKind,
  type Instruction,
  type ReceiveInstruction,
  type Script,
  type StepInstruction,
  TASK_TYPES,
} from "./script.ts";

/** A kind of instruction, or a common combination that independent draws would rarely give. */
export type Production =
  Instruction["kind"] | "allSettled" | "recovered" | "timeLimit" | "fanOut" | "finally" | "branchRace";

/** Where in a script an instruction is. */
export interface Nesting {
  /** The number of ancestors of its task. */
  readonly calls: number;
  /** The productions around it, outermost first, including those of the ancestors. */
  readonly within: readonly Production[];
  /** Whether it can run while an error is on its way out: in `finally`, or in a `catch` that rethrows. */
  readonly isUnwinding?: boolean;
}

export const TOP: Nesting = { calls: 0, within: [] };

export interface Mix {
  /** Returns the productions to choose from. A repeated one is more likely. */
  productions(nesting: Nesting): readonly Production[];
  name(label: number, nesting: Nesting): string;
  /** The longest sleep or timeout. */
  readonly waitMs: number;
  /** The fraction of children that have the limit key. */
  readonly keyed: number;
  /** The fraction of calls that use a form for which the library must guess, such as `Promise.race`. */
  readonly implicit: number;
  /** The fraction of steps that fail, and their errors. Null if the workload decides at run time what a step does. */
  readonly work: { readonly failing: number; readonly errors: readonly ErrorKind[] } | null;
}

const STEP_MS = [5, 30, 80, 200, 450];
/** The longer backoff suspends the task. */
const BACKOFF_MS = [60, 1_100];

export class ScriptGenerator {
  readonly #random: SeededRandom;
  readonly #mix: Mix;
  #labels = 0;

  constructor(random: SeededRandom, mix: Mix) {
    this.#random = random;
    this.#mix = mix;
  }

  sequence(length: number, nesting: Nesting): Script {
    return Array.from({ length }, () => this.instruction(pick(this.#random, this.#mix.productions(nesting)), nesting));
  }

  /** @param givenName the name of the instruction, or of the step or call that a `recovered` one tries */
  instruction(kind: Production, nesting: Nesting, givenName?: string): Instruction {
    const random = this.#random;
    const label = this.#labels++;
    const name = givenName ?? this.#mix.name(label, nesting);
    const inner = { ...nesting, within: [...nesting.within, kind] };
    const unwinding = { ...inner, isUnwinding: true };
    const block = (): Script => this.sequence(1 + random.below(2), inner);
    const one = (production: Production, named?: string): Script => [this.instruction(production, inner, named)];
    const several = (branch: () => Script): Script[] => Array.from({ length: 2 + random.below(2) }, branch);
    switch (kind) {
      case "step":
        return { kind, label, name, ...this.#work(nesting) };
      case "sleep":
        return { kind, label, name, ms: this.#waitMs() };
      case "receive":
        return { kind, label, name, ...this.#arrival(0.5) };
      case "request": {
        const refuses = this.#maybe(0.3, { refuses: true });
        return { kind, label, name: `${name}?`, ...this.#arrival(0.5), body: block(), ...refuses };
      }
      case "call":
        return { kind, label, name, ...this.#child(inner) };
      case "spawn": {
        const ending = this.#maybe(0.8, { ending: pick(random, ["result", "result", "cancel"] as const) });
        return { kind, label, name, ...this.#child(inner), body: block(), ...ending };
      }
      case "append":
      case "publish":
      case "onCancel":
        return { kind, label, name };
      case "effect":
        return { kind, label, ...this.#maybe(0.5, { isPerAttempt: true }) };
      case "throw":
        return { kind, label, fails: pick(random, [1, "until retry", "until retry"] as const) };
      case "all":
        return { kind, label, branches: several(block) };
      case "allSettled":
        return { kind: "all", label, branches: several(block), settles: true };
      case "fanOut":
        return { kind: "all", label, branches: several(() => one("call", name)) };
      case "map": {
        const options = {
          ...this.#maybe(0.25, { settles: true }),
          ...this.#maybe(0.25, { limit: 1 + random.below(2) }),
        };
        return { kind, label, count: pick(random, [2, 2, 3]), body: block(), ...options };
      }
      case "loop":
        return { kind, label, count: 2, body: block() };
      case "retryLoop":
        return { kind, label, count: 2 + random.below(2), body: block(), ...this.#test() };
      case "race":
        return { kind, label, branches: several(() => [this.#awaitable(inner)]), ...this.#implicit() };
      case "branchRace":
        return { kind: "race", label, branches: [block(), block()], isImplicit: true };
      case "timeLimit": {
        const receive = { kind: "receive", label: this.#labels++, name, ...this.#arrival(0) } as const;
        return { kind: "race", label, branches: [[receive], one("sleep", name)], ...this.#implicit() };
      }
      case "later":
        return { kind, label, first: this.#awaitable(inner), body: block() };
      case "ifResult": {
        const first = { kind: "receive", label: this.#labels++, name, ...this.#arrival(1) } as const;
        return { kind, label, first, body: block() };
      }
      case "ifInput":
        return { kind, label, body: block(), otherwise: block() };
      case "recovered": {
        const isCall = this.#mix.productions(nesting).includes("call") && random.bernoulli(0.3);
        return { kind: "try", label, body: one(isCall ? "call" : "step", name), recovery: one("step") };
      }
      case "finally":
        return { kind: "try", label, body: block(), finalizer: [this.instruction("step", unwinding)] };
      case "try": {
        const rethrows = random.bernoulli(0.25);
        return {
          kind,
          label,
          body: block(),
          recovery: this.sequence(random.below(3), rethrows ? unwinding : inner),
          ...this.#test(),
          ...(rethrows && { rethrows }),
          ...(random.bernoulli(0.5) && { otherwise: one("step") }),
          ...(random.bernoulli(0.25) && { finalizer: this.sequence(1 + random.below(2), unwinding) }),
        };
      }
    }
  }

  #awaitable(nesting: Nesting): Awaitable {
    const kinds = this.#mix.productions(nesting).filter((kind) => ["step", "sleep", "receive", "call"].includes(kind));
    return this.instruction(pick(this.#random, kinds), nesting) as Awaitable;
  }

  #work({ within }: Nesting): Omit<StepInstruction, "kind" | "label" | "name"> {
    const [random, { work }] = [this.#random, this.#mix];
    if (work === null) return {};
    const isGuarded = within.some((kind) => ["try", "finally", "recovered", "retryLoop", "race"].includes(kind));
    return {
      ...this.#maybe(0.7, { ms: pick(random, STEP_MS) }),
      ...this.#maybe(work.failing * (isGuarded ? 2 : 1), {
        fails: pick(random, [1, 1, 2, "until retry", "until retry", "always"] as const),
        error: pick(random, work.errors),
        ...this.#maybe(within.includes("map") || within.includes("loop") ? 0.6 : 0, { onlyIn: random.below(2) }),
        ...this.#maybe(0.3, { lateMs: pick(random, STEP_MS) }),
      }),
      ...this.#maybe(0.35, {
        attempts: 1 + random.below(3),
        ...this.#maybe(0.4, { backoffMs: pick(random, BACKOFF_MS) }),
      }),
      ...this.#maybe(0.5, { hasEffect: true }),
      ...this.#maybe(0.1, { appends: true }),
      ...this.#maybe(0.3, { heedsSignal: true }),
      ...this.#maybe(0.15, { limiter: pick(random, ["queue", "pool"] as const) }),
      ...this.#implicit(),
    };
  }

  #child({ calls, within }: Nesting): Omit<CallInstruction, "kind" | "label" | "name"> {
    return {
      type: pick(this.#random, TASK_TYPES),
      ...this.#maybe(this.#mix.keyed, { isKeyed: true }),
      script: this.sequence(this.#random.below(3), { calls: calls + 1, within }),
    };
  }

  #arrival(timed: number): Pick<ReceiveInstruction, "timeoutMs" | "sentAfterMs"> {
    return {
      ...this.#maybe(timed, { timeoutMs: this.#waitMs() }),
      ...this.#maybe(0.7, { sentAfterMs: this.#waitMs() }),
    };
  }

  #test(): { readonly test?: ErrorKind } {
    return this.#maybe(0.75, { test: pick(this.#random, this.#mix.work?.errors ?? ["code"]) });
  }

  #implicit(): { readonly isImplicit?: boolean } {
    return this.#maybe(this.#mix.implicit, { isImplicit: true });
  }

  #waitMs(): number {
    return this.#random.below(this.#mix.waitMs);
  }

  #maybe<Fields extends object>(probability: number, fields: Fields): Partial<Fields> {
    return this.#random.bernoulli(probability) ? fields : {};
  }
}
