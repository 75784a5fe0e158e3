/**
 * Notices a "paced" handler: one that awaits something else between its calls, such as a timer or a rate limiter. A
 * replay gets its results at once, so such calls follow other results than they first did, although the path is the
 * same.
 */
import { afterReactions } from "../../../../context/guesses/race-inference.ts";
import { PATHS, type Step } from "../../state/step-format.ts";
import type { StepLog } from "../step-log.ts";

export class Pacing {
  /** Whether the handler has made a call that was no direct reaction to a result. */
  hasPacedCall = false;
  /** Whether such a call has followed another result than it first did. Branches can then end in another order too. */
  hasChangedOrder = false;
  readonly #log: StepLog;
  #isReacting = true;
  #wasSuspendedEarly = false;
  #calls = 0;

  /** Returns null unless a step has failed. Pacing matters only if the replay can read what a stored error lacks. */
  static of(log: StepLog): Pacing | null {
    return log.loaded.some(({ state }) => state === "failed") ? new Pacing(log) : null;
  }

  private constructor(log: StepLog) {
    this.#log = log;
  }

  /** Whether an earlier run was suspended while it still worked toward the last call. See `late-work.ts`. */
  get isLateCall(): boolean {
    return this.#wasSuspendedEarly && !this.#isReacting;
  }

  onResult(): void {
    this.#isReacting = true;
    void afterReactions().then(() => (this.#isReacting = false));
  }

  onCall(found: Step | undefined, lastResult: number): void {
    this.#wasSuspendedEarly ||= this.#log.data.has(PATHS.delay(this.#log.run, this.#calls++));
    if (this.#isReacting) return;
    this.hasPacedCall = true;
    this.hasChangedOrder ||= (found?.after ?? lastResult) !== lastResult;
  }
}
