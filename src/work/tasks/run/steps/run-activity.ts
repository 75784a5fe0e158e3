/** What the steps of one run have done so far. The worker's warnings, refunds and hand-overs depend on it. */
import type { Step } from "../../format/steps/step-format.ts";

export class RunActivity {
  /** When the function of each running step was called, oldest first. */
  readonly #runningSince = new Map<Step, number>();
  /** The calls of step functions, apart from those that have ended with `unavailable`. */
  #workingCalls = 0;
  #hasStartedChild = false;
  #hasRunStep = false;
  #hasFinishedStep = false;
  #hasBackedOff = false;

  /** Whether the run may have had an effect through its steps. */
  get hasWorked(): boolean {
    return this.#workingCalls > 0 || this.#hasStartedChild;
  }

  /** Whether the function of a step has been called. */
  get hasRunStep(): boolean {
    return this.#hasRunStep;
  }

  get hasFinishedStep(): boolean {
    return this.#hasFinishedStep;
  }

  /** Whether a step has waited for another attempt. */
  get hasBackedOff(): boolean {
    return this.#hasBackedOff;
  }

  /** The running step whose function was called last, and the time of that call. */
  get latestRunning(): readonly [Step, number] | undefined {
    return [...this.#runningSince].at(-1);
  }

  onFunctionCalled(step: Step, now: number): void {
    this.#hasRunStep = true;
    this.#runningSince.set(step, now);
    this.#workingCalls += 1;
  }

  onFunctionEnded(step: Step, hasSucceeded: boolean): void {
    this.#runningSince.delete(step);
    this.#hasFinishedStep ||= hasSucceeded;
  }

  /** Reports that a function has ended with `unavailable`. */
  onUnavailable(): void {
    this.#workingCalls -= 1;
  }

  onBackoff(): void {
    this.#hasBackedOff = true;
  }

  onChildStarted(): void {
    this.#hasStartedChild = true;
  }
}
