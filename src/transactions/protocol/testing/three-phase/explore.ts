/** Checks every reachable state of three-phase commit, breadth-first so that counterexamples are short. */
import type { Fault } from "../properties.ts";
import { type Bounds, describeBounds } from "./bounds.ts";
import { checkContinuation, checkRecovery, hasDecided } from "./progress.ts";
import { type State, World } from "./world.ts";

export interface Exploration {
  readonly states: number;
  /** The outcomes that some execution reached, sorted. */
  readonly outcomes: readonly string[];
  /** The first violation, with the steps that lead to it. */
  readonly violation: { readonly property: string; readonly message: string } | null;
}

/** Explores the states within the bounds, and stops at the first violation. */
export function explore(bounds: Bounds): Exploration {
  const world = new World(bounds);
  const checker = new Checker(world, bounds);
  const initial = world.initial();
  const parents = new Map<string, string | null>([[world.keyOf(initial), null]]);
  const result = (violation: Exploration["violation"]): Exploration => ({
    states: parents.size,
    outcomes: [...checker.outcomes].sort(),
    violation,
  });
  for (let level = [initial]; level.length > 0;) {
    const nextLevel: State[] = [];
    for (const state of level) {
      const key = world.keyOf(state);
      const fault = checker.safety(state) ?? checker.progress(state);
      if (fault !== null) {
        const lines = [`${fault[1]} (${describeBounds(bounds)})`, ...stepsTo(world, parents, key).steps];
        return result({ property: fault[0], message: lines.join("\n") });
      }
      world.forEachStep(state, (next) => {
        const nextKey = world.keyOf(next);
        if (parents.has(nextKey)) return;
        parents.set(nextKey, key);
        nextLevel.push(next);
      });
    }
    level = nextLevel;
  }
  return result(null);
}

interface Trace {
  readonly state: State;
  readonly steps: readonly string[];
}

function stepsTo(world: World, parents: ReadonlyMap<string, string | null>, key: string): Trace {
  const parent = parents.get(key) ?? null;
  if (parent === null) return { state: world.initial(), steps: [] };
  const before = stepsTo(world, parents, parent);
  const traces: Trace[] = [];
  world.forEachStep(before.state, (state, describe) => {
    if (world.keyOf(state) === key) traces.push({ state, steps: [...before.steps, describe()] });
  });
  return traces[0] as Trace;
}

class Checker {
  readonly outcomes = new Set<string>();
  readonly #checked = new Set<string>();
  readonly #world: World;
  readonly #bounds: Bounds;

  constructor(world: World, bounds: Bounds) {
    this.#world = world;
    this.#bounds = bounds;
  }

  /**
   * Checks that branches, records and the outcomes that processes report all agree, and that no commit happens before
   * every participant has voted.
   */
  safety(state: State): Fault | null {
    const seen: (string | null | undefined)[] = [];
    for (const number of state.sites) {
      const { branch, record } = this.#world.sites.at(number);
      seen.push(branch, record?.state);
    }
    for (const number of state.runs) {
      const run = this.#world.runs.at(number);
      seen.push(this.#bounds.to === "decision" && hasDecided(run) ? run.proposal : run.outcome);
    }
    if (seen.includes("aborted")) this.outcomes.add("aborted");
    if (!seen.includes("committed")) return null;
    this.outcomes.add("committed");
    if (seen.includes("aborted")) return ["atomicity", "the transaction is both committed and aborted"];
    return seen.includes("working") ? ["validity", "the transaction is committed without every vote"] : null;
  }

  progress(state: State): Fault | null {
    const world = this.#world;
    const sites = state.sites.map((site) => world.sites.at(site));
    const key = state.sites.join();
    let fault = this.#isNew(key) ? checkRecovery(sites) : null;
    for (const run of state.runs) {
      if (!world.isActive(state, run) || !this.#isNew(`${key}/${run}`)) continue;
      fault ??= checkContinuation(sites, world.runs.at(run));
    }
    return fault;
  }

  #isNew(key: string): boolean {
    const { size } = this.#checked;
    return this.#checked.add(key).size > size;
  }
}
