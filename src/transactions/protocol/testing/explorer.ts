/**
 * Explores every state that is reachable within a plan's bounds. The search is breadth-first, so a violation is
 * reported with a shortest trace.
 */
import type { Observed } from "./model.ts";
import type { Plan } from "./plan.ts";
import { check, type Fault } from "./properties.ts";
import { Int32List } from "./tables.ts";
import { World } from "./world.ts";

export interface Violation {
  readonly property: string;
  readonly description: string;
  /** The trace that leads to the violation, one line per step. */
  readonly steps: readonly string[];
}

export interface Exploration {
  readonly plan: Plan;
  readonly states: number;
  readonly transitions: number;
  /** The first violation, at which the search stopped, or null if there is none. */
  readonly violation: Violation | null;
  /** The observed transitions on timeouts and crashes. */
  readonly observed: readonly Observed[];
}

export class Explorer {
  readonly world: World;
  /**
   * The state graph, recorded only if `plan.graph` is set. Each edge is three numbers: source, target and `StepKind`.
   */
  readonly edges: Int32List = new Int32List();
  readonly #states: string[] = [];
  readonly #index = new Map<string, number>();
  /** For each state, the state from which it was first reached. */
  readonly #parents = new Int32List();

  constructor(plan: Plan) {
    this.world = new World(plan);
  }

  get size(): number {
    return this.#states.length;
  }

  wordsOf(state: number): number[] {
    const text = this.#states[state] ?? "";
    const words: number[] = [];
    for (let at = 0; at < text.length; at++) words.push(text.charCodeAt(at));
    return words;
  }

  /** @throws Error if there are more than `maxStates` states; narrow the plan's bounds */
  run(maxStates = 8_000_000): Exploration {
    const { world } = this;
    const { plan, moves } = world;
    let transitions = 0;
    let violation: Violation | null = null;
    this.#add(world.initial(), -1);
    for (let state = 0; state < this.#states.length && violation === null; state++) {
      if (this.#states.length > maxStates) throw new Error(`${plan.name} has more than ${maxStates} states`);
      const from = this.wordsOf(state);
      if (world.isFinal(from)) continue;
      world.forEach(from, ({ words, kind, describeStep, fault: stepFault }) => {
        transitions++;
        if (violation !== null) return;
        const known = this.#index.get(keyOf(words));
        const next = known ?? this.#add(words, state);
        const fault = stepFault ?? (known === undefined ? this.#check(words) : null);
        if (fault !== null) violation = describe(fault, [...this.traceTo(state), describeStep()]);
        if (!plan.graph || next === state) return;
        this.edges.push(state);
        this.edges.push(next);
        this.edges.push(kind);
      });
    }
    return { plan, states: this.size, transitions, violation, observed: [...moves.observed.values()] };
  }

  /** Returns the trace that leads to a state, one line per step. */
  traceTo(state: number): string[] {
    const lines: string[] = [];
    for (let at = state; this.#parents.at(at) >= 0; at = this.#parents.at(at)) {
      const key = this.#states[at];
      let line = "";
      this.world.forEach(this.wordsOf(this.#parents.at(at)), ({ words, describeStep }) => {
        if (line === "" && keyOf(words) === key) line = describeStep();
      });
      lines.push(line);
    }
    return lines.reverse();
  }

  #add(words: readonly number[], parent: number): number {
    const key = keyOf(words);
    const state = this.#states.push(key) - 1;
    this.#index.set(key, state);
    this.#parents.push(parent);
    return state;
  }

  #check(words: readonly number[]): Fault | null {
    const { moves } = this.world;
    const all = moves.ids.map((id, at) => {
      const process = words[at] as number;
      return { id, history: moves.processes.at(process).history, isIdle: moves.facts(at, process).isIdle };
    });
    return check(all, this.world.isFaultFree(words));
  }
}

function keyOf(words: readonly number[]): string {
  return String.fromCharCode(...words);
}

function describe([property, description]: Fault, steps: readonly string[]): Violation {
  return { property, description, steps };
}
