/** Gives each effect one owner, a step or the handler's run, so that it commits only if that owner succeeds. */

import type { StepScope } from "../../../../client/context/guesses/step-scope.ts";
import type { Encoded } from "../../../../client/kv/codec.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { textOf } from "../../../../shared/wire/byte-string.ts";
import type { Step } from "../../format/steps/step-format.ts";
import type { Effect, Effects } from "../../format/task/effects.ts";
import type { UnmarkedRun } from "../../legacy/unmarked-run.ts";
import type { StepRunnerParts } from "../run-parts.ts";
import { warnDroppedEffect } from "../step-warnings.ts";

export class StepEffects {
  readonly #parts: StepRunnerParts;
  readonly #list: Effects;
  readonly #running: ReadonlySet<StepScope>;
  readonly #unmarked: UnmarkedRun | null;
  /** The effects that no step has stored. */
  #owned: { readonly effect: Effect; readonly owner: StepScope }[] = [];
  #isClosed = false;

  constructor(parts: StepRunnerParts, list: Effects, running: ReadonlySet<StepScope>, unmarked: UnmarkedRun | null) {
    this.#parts = parts;
    this.#list = list;
    this.#running = running;
    this.#unmarked = unmarked;
  }

  /** Implements `step.effect`. */
  add(owner: StepScope, key: string, value: Encoded): void {
    if (owner.state === "done") {
      throw invalidArgument(
        `step.effect: the step ${JSON.stringify(owner.source.step)} has finished, so it cannot store the effect on ${JSON.stringify(key)}; await the work that adds it`,
      );
    }
    if (owner.state === "abandoned") warnDroppedEffect(this.#parts.typeContext, key, owner.source.step);
    if (owner.state !== "running" || this.#isClosed) return;
    this.#owned.push({ effect: this.#list.add(key, value), owner });
  }

  /** Implements `task.effect`, once the call is known to be the handler's. */
  addOfHandler(key: string, value: Encoded): void {
    const effect = this.#list.add(key, value);
    this.#unmarked?.onHandlerEffect(effect);
  }

  /** Returns what a running step stores if it succeeds now. */
  of(step: StepScope): Step["effects"] {
    const own = this.#owned.filter(({ owner }) => owner === step);
    return own.length === 0 ? undefined : own.map(({ effect }) => effect);
  }

  /** Discards the effects of a step that has ended, except those that it stores. */
  end(step: StepScope, stored: Step["effects"] = []): void {
    const keys = new Set(stored.map(([key]) => key));
    this.#list.remove((this.of(step) ?? []).filter(([key]) => !keys.has(key)));
    this.#owned = this.#owned.filter(({ owner }) => owner !== step);
  }

  /** Adds the effects of a stored step. */
  restore(step: Step): void {
    this.#unmarked?.restoreEffects(step);
    if (step.effects !== undefined) this.#list.restore(step.effects);
  }

  /** Returns the effects to commit with the task now. Warns about those of running steps, which are left out. */
  forCommit(): readonly Effect[] {
    for (const { effect, owner } of this.#owned)
      warnDroppedEffect(this.#parts.typeContext, textOf(effect[0]), owner.source.step);
    this.#unmarked?.onCommit();
    return this.#list.all.filter((effect) => !this.#owned.some((each) => each.effect === effect));
  }

  /** Drops the effects of the steps that are still running. Unless the run `commits`, a later one repeats those steps. */
  close(commits: boolean): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (commits) this.forCommit();
    this.#list.remove(this.#owned.splice(0).map(({ effect }) => effect));
    if (commits) for (const step of this.#running) step.state = "abandoned";
  }
}
