/**
 * Decides which step stores an effect, because later runs skip a step's function. An effect whose caller is uncertain is
 * shared: no failure discards it, the next step that succeeds stores it, and its caller may add it again.
 */
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { GuessedCaller, StepScope } from "../../../context/guesses/step-scope.ts";
import type { Encoded } from "../../../kv/codec.ts";
import type { Effect, Effects } from "../state/effects.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { warnAmbiguousCaller } from "./step-warnings.ts";

interface Unstored {
  readonly key: string;
  readonly effect: Effect;
  /** Null if the effect is shared. */
  readonly owner: StepScope | null;
  /** Whether the async context has chosen the owner among several running steps. */
  readonly isContested?: boolean;
}

export class StepEffects {
  readonly #typeContext: TaskTypeContext;
  readonly #list: Effects;
  #unstored: Unstored[] = [];

  constructor(typeContext: TaskTypeContext, list: Effects) {
    this.#typeContext = typeContext;
    this.#list = list;
  }

  /** Implements `step.effect`. */
  add(owner: StepScope, key: string, value: Encoded): void {
    if (owner.state === "done") {
      throw invalidArgument(
        `step.effect: the step ${JSON.stringify(owner.source.step)} has finished, so it cannot store the effect on ${JSON.stringify(key)}; await the work that adds it`,
      );
    }
    if (owner.state === "running") this.#unstored.push({ key, effect: this.#list.add(key, value), owner });
  }

  /** Implements `task.effect`, while `running` steps are running. */
  addGuessed(caller: GuessedCaller, running: number, key: string, value: Encoded): void {
    if (caller.is === "step") {
      if (caller.step.state === "timedOut") return this.#warnDiscarded(key, caller.step);
      const effect = this.#list.add(key, value);
      return void this.#unstored.push({ key, effect, owner: caller.step, isContested: running > 1 });
    }
    const ended = caller.is === "unknown" ? caller.ended : undefined;
    if (caller.is === "unknown" && (running > 0 || ended !== undefined)) {
      const outcome = running > 0 ? "commits even if its step fails" : "is not stored with a step";
      warnAmbiguousCaller(this.#typeContext, "effect", key, outcome);
    }
    // Work that a failed attempt has left behind must not conflict with the next attempt.
    if (ended?.state === "failed" && this.#list.isFinal(key)) return;
    const effect = this.#list.add(key, value, running > 0 || ended !== undefined);
    if (running > 0) this.#unstored.push({ key, effect, owner: null });
  }

  /** Returns the effects of a running step, or for null the shared ones that no step has stored. */
  of(owner: StepScope | null): Effect[] {
    const owned = this.#unstored.filter((each) => each.owner === owner).map(({ effect }) => effect);
    return owned.filter((effect) => this.#list.all.includes(effect));
  }

  /** Discards the effects of a step that has ended, except those that it stores. */
  end(step: StepScope, stored: readonly Effect[]): void {
    const rest = this.#unstored.filter(({ effect }) => !stored.some(([key]) => key === effect[0]));
    for (const { key, effect, owner, isContested } of rest) {
      if (isContested === true && step.state === "done") {
        warnAmbiguousCaller(
          this.#typeContext,
          "effect",
          key,
          `depends on the step ${JSON.stringify(owner?.source.step)}`,
        );
      }
      if (owner !== step) continue;
      this.#list.remove([effect]);
      if (isContested === true) this.#warnDiscarded(key, step);
    }
    this.#unstored = rest.filter(({ owner }) => owner !== step);
  }

  #warnDiscarded(key: string, { source }: StepScope): void {
    const outcome = `was discarded with the failed step ${JSON.stringify(source.step)}`;
    warnAmbiguousCaller(this.#typeContext, "effect", key, outcome);
  }
}
