/**
 * Refuses a step under a lock whose earlier steps ran under another acquisition. Another holder may have come between them,
 * so their stored results can be outdated.
 */
import type { ScopedAcquisition } from "../../../../client/context/guesses/acquisitions.ts";
import { AS_CODE } from "../../format/advice.ts";
import { runRefused } from "../../format/ambiguity.ts";
import type { Step } from "../../format/steps/step-format.ts";
import type { StepPromise } from "../guesses/step-promise.ts";
import type { StepCalls } from "../run-parts.ts";
import type { PendingCalls } from "./pending-calls.ts";

type Runner = Pick<StepCalls, "onError"> & { readonly pending: Pick<PendingCalls, "locksAround"> };

export class ReplayedLocks {
  readonly #runner: Runner;
  /** The finished steps that were called under each acquisition, in the order of those calls. */
  readonly #replayed = new WeakMap<ScopedAcquisition, Step[]>();

  constructor(runner: Runner) {
    this.#runner = runner;
  }

  onReplay(step: Step, promise: StepPromise<unknown>): void {
    for (const lock of this.#runner.pending.locksAround(promise)) {
      // A permit limits concurrency, and protects no data.
      if (lock.isPermit) continue;
      const steps = this.#replayed.get(lock);
      if (steps === undefined) this.#replayed.set(lock, [step]);
      else steps.push(step);
    }
  }

  /**
   * Returns false after it has ended the run. Ask just before the step's function, because a replay also calls steps that it
   * never runs, such as the loser of a race.
   * @param lastResult the position of the last result that the handler had when it called the step
   */
  admits(name: string, promise: StepPromise<unknown>, lastResult: number): boolean {
    for (const lock of this.#runner.pending.locksAround(promise)) {
      // An `acquire()` also counts for the calls of other branches, which may each hold their own lock around one step.
      const from = this.#replayed.get(lock)?.find(({ finished = 0 }) => lock.isRun || finished <= lastResult);
      if (from === undefined) continue;
      const problem =
        `the step ${JSON.stringify(name)} cannot start, because the ${lock.what} was released after the step ` +
        `${JSON.stringify(from.name)}, and another holder may have come between them. ` +
        "If that step and the finished ones after it may run again with new keys, " +
        `use ${AS_CODE.remedy({ action: "retryFrom", id: "", from })}. ` +
        (lock.isRun
          ? ""
          : "If those steps are in parallel branches that each take their own lock, use lock.run() instead of acquire(). ") +
        "To avoid this, acquire and release the lock inside one step, or use perKey: { concurrency: 1, holdWhileWaiting: true }. " +
        "If it is not the handler's lock, acquire it with detached: true";
      this.#runner.onError(runRefused(problem));
      return false;
    }
    return true;
  }
}
