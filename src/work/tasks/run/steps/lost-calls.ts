/**
 * Tells `cancelAll()` that every open call has lost a race, so that the end of its child cannot fail the task.
 * The marker names the newest of those calls, and says nothing of later ones. It is put only with another write.
 */

import { idempotencyKey, PATHS, type Step, type StepData, type StepWrites } from "../../format/steps/step-format.ts";
import type { StepPromise } from "../guesses/step-promise.ts";
import type { LostReceives } from "./lost-receives.ts";

export class LostCalls {
  readonly #races: Pick<LostReceives, "hasLost">;
  readonly #open = new Map<StepPromise<unknown>, Step>();
  /** Those that can change. A loser cannot, until the handler waits for it again. */
  readonly #watched = new Map<StepPromise<unknown>, Step>();
  #newestLoser: Step | undefined;
  /** Whether the handler has begun to wait for a stored call since the last `changeOf`. */
  #hasNewInterest = false;

  constructor(races: Pick<LostReceives, "hasLost">) {
    this.#races = races;
  }

  add(step: Step, promise: StepPromise<unknown>): void {
    this.#open.set(promise, step);
    this.#watched.set(promise, step);
  }

  onInterest(promise: StepPromise<unknown>, stored: StepData): void {
    const step = this.#open.get(promise);
    if (step === undefined) return;
    this.#watched.set(promise, step);
    this.#hasNewInterest ||= stored.has(PATHS.step(step));
  }

  onOutcome(promise: StepPromise<unknown>): void {
    this.#open.delete(promise);
    this.#watched.delete(promise);
  }

  /** Returns null if the marker in `stored` is up to date. */
  changeOf(stored: StepData): StepWrites | null {
    this.#hasNewInterest = false;
    const marker = this.#marker();
    return marker === (stored.get(PATHS.lostCalls) ?? null) ? null : new Map([[PATHS.lostCalls, marker]]);
  }

  /** Returns the marker's deletion if the handler awaits a loser again. No other write may follow while it waits. */
  urgentChangeOf(stored: StepData): StepWrites | null {
    const change = this.#hasNewInterest && stored.has(PATHS.lostCalls) ? this.changeOf(stored) : null;
    return change?.get(PATHS.lostCalls) === null ? change : null;
  }

  #marker(): string | null {
    for (const [promise, step] of this.#watched) {
      if (this.#races.hasLost(promise) === false) return null;
      if (step.started > (this.#newestLoser?.started ?? 0)) this.#newestLoser = step;
      if (promise.hasLost) this.#watched.delete(promise);
    }
    return this.#newestLoser === undefined ? null : idempotencyKey(this.#newestLoser);
  }
}
