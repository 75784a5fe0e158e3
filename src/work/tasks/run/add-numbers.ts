/**
 * Finds the stored step of a `group.add`. Its name lacks the group, so the adds of all groups share one sequence of
 * occurrences. Its record also has its group and its number among that group's calls, and is matched by those.
 * A legacy record has neither, and is matched by the order of the calls, like any other step.
 */
import type { GroupCall, InGroup } from "../format/steps/added-items.ts";
import { PATHS, type Step, type StepIdentity } from "../format/steps/step-format.ts";

export class AddNumbers {
  /** The occurrence of each record that has a group, by `keyOf`. */
  readonly #occurrences = new Map<string, number>();
  readonly #paths = new Set<string>();
  readonly #calls = new Map<string, number>();

  constructor(loaded: readonly (Step & InGroup)[]) {
    for (const step of loaded) {
      if (step.group === undefined) continue;
      this.#occurrences.set(keyOf(step.name, step.group), step.occurrence);
      this.#paths.add(PATHS.step(step));
    }
  }

  /** Numbers a call within its group. `occurrence` is that of its record, if it has one. */
  next(name: string, groupName: string): { readonly group: GroupCall; readonly occurrence: number | undefined } {
    const counter = JSON.stringify([name, groupName]);
    const group = { name: groupName, occurrence: (this.#calls.get(counter) ?? 0) + 1 };
    this.#calls.set(counter, group.occurrence);
    return { group, occurrence: this.#occurrences.get(keyOf(name, group)) };
  }

  /** Whether the record of a group has this occurrence, so that no call gets it by its order. */
  isReserved(identity: StepIdentity): boolean {
    return this.#paths.size > 0 && this.#paths.has(PATHS.step(identity));
  }
}

function keyOf(name: string, group: GroupCall): string {
  return JSON.stringify([name, group.name, group.occurrence]);
}
