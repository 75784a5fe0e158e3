/** Rejects the promises of a run that has ended, so that its `finally` blocks give back what it holds. */
import { QuorateError } from "../../../../errors.ts";
import { ignoreIfUnhandled } from "../../../context/expected-rejections.ts";
import { MAX_STEPS } from "../state/step-format.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { StepFunctions } from "./step-functions.ts";
import type { StepPromise } from "./step-promise.ts";
import { warnEndlessHandler } from "./step-warnings.ts";

export class PendingCalls {
  readonly #typeContext: TaskTypeContext;
  readonly #functions: StepFunctions;
  readonly #promises = new Set<StepPromise<unknown>>();
  #reasonOf: (() => Error) | null = null;
  #error: Error | null = null;
  #lateCalls = 0;

  constructor(typeContext: TaskTypeContext, functions: StepFunctions) {
    this.#typeContext = typeContext;
    this.#functions = functions;
  }

  get isAnyAwaited(): boolean {
    return [...this.#promises].some(({ isAwaited }) => isAwaited);
  }

  add(promise: StepPromise<unknown>): void {
    this.#promises.add(promise);
  }

  delete(promise: StepPromise<unknown>): void {
    this.#promises.delete(promise);
  }

  /** Adds a call that will never start. A loop that catches every error must neither block the process nor spin for ever. */
  addUnstarted(promise: StepPromise<unknown>): void {
    const reasonOf = this.#reasonOf;
    if (reasonOf === null) this.add(promise);
    else if (++this.#lateCalls > MAX_STEPS) warnEndlessHandler(this.#typeContext);
    else this.#typeContext.store.clock.soon(() => this.#reject(promise, reasonOf));
  }

  /** A running step rejects only when its function has ended, because a lock around it must be held until then. */
  rejectAll(reasonOf: () => Error): void {
    this.#reasonOf = reasonOf;
    for (const promise of this.#promises) {
      void Promise.resolve(this.#functions.running.get(promise)).then(() => this.#reject(promise, reasonOf));
    }
    this.#promises.clear();
  }

  #reject(promise: StepPromise<unknown>, reasonOf: () => Error): void {
    if (this.#error === null) {
      const reason = reasonOf();
      // A copy, because the reason may also be that of other calls, whose rejections must not be ignored.
      this.#error =
        reason instanceof QuorateError
          ? new QuorateError(reason.code, reason.status, reason.message, { cause: reason.cause })
          : reason;
      ignoreIfUnhandled(this.#error);
    }
    promise.fail(this.#error);
  }
}
