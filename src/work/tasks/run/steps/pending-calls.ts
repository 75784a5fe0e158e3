/**
 * The calls of a run that have no result yet. If the run is aborted or fails, they reject, so that its `finally` blocks give
 * back what it holds. After a suspension or a return they stay pending, unless it holds a lock around one.
 */

import { ignoreIfUnhandled } from "../../../../client/context/expected-rejections.ts";
import type { ScopedAcquisition } from "../../../../client/context/guesses/acquisitions.ts";
import type { HoldScope } from "../../../../client/context/hold-scope.ts";
import { QuorateError } from "../../../../errors.ts";
import { MAX_STEPS } from "../../format/steps/step-format.ts";
import type { StepPromise } from "../guesses/step-promise.ts";
import type { StepRunnerParts } from "../run-parts.ts";
import { warnEndlessHandler, warnPendingBranch, warnWrappedRejection } from "../step-warnings.ts";
import type { StepFunctions } from "./step-functions.ts";

export class PendingCalls {
  readonly #parts: StepRunnerParts;
  readonly #functions: Pick<StepFunctions, "running" | "isAnyRunning">;
  readonly #holds: HoldScope<StepPromise<unknown>>;
  readonly #promises = new Set<StepPromise<unknown>>();
  #reasonOf: (() => Error) | null = null;
  #error: Error | null = null;
  #lateCalls = 0;
  /** Set once the calls stay pending. */
  #checkLocks: (() => void) | null = null;
  #isCheckScheduled = false;

  constructor(
    parts: StepRunnerParts,
    functions: Pick<StepFunctions, "running" | "isAnyRunning">,
    holds: HoldScope<StepPromise<unknown>>,
  ) {
    this.#parts = parts;
    this.#functions = functions;
    this.#holds = holds;
  }

  get isAnyAwaited(): boolean {
    return [...this.#promises].some(({ isAwaited }) => isAwaited);
  }

  /** Whether the handler awaits this call, and has no other. */
  isOnly(promise: StepPromise<unknown>): boolean {
    return this.#promises.size === 1 && this.#promises.has(promise) && promise.isAwaited;
  }

  lockAround(promise: StepPromise<unknown>): ScopedAcquisition | undefined {
    return this.locksAround(promise)[0];
  }

  locksAround(promise: StepPromise<unknown>): readonly ScopedAcquisition[] {
    return this.#holds.around(promise);
  }

  /** A lock whose holder cannot release it before one of the calls settles. */
  get blockedLock(): ScopedAcquisition | undefined {
    for (const promise of this.#promises) {
      const lock = this.lockAround(promise);
      if (lock !== undefined && promise.isAwaited) return lock;
    }
    return undefined;
  }

  add(promise: StepPromise<unknown>): void {
    this.#holds.record(promise);
    this.#promises.add(promise);
  }

  delete(promise: StepPromise<unknown>): void {
    this.#promises.delete(promise);
  }

  /** Adds a call that will never start. A loop that catches every error must neither block the process nor spin for ever. */
  addUnstarted(promise: StepPromise<unknown>): void {
    const { typeContext } = this.#parts;
    const reasonOf = this.#reasonOf;
    if (reasonOf === null) this.add(promise);
    else if (++this.#lateCalls > MAX_STEPS) warnEndlessHandler(typeContext);
    else typeContext.store.clock.soon(() => this.#reject(promise, reasonOf));
  }

  /** Reports that the handler has begun to wait for `promise`. */
  onInterest(promise: StepPromise<unknown>): void {
    this.#holds.record(promise);
    this.#expectRejection();
    this.#scheduleCheck();
  }

  /** A running step rejects only when its function has ended, because a lock around it must be held until then. */
  rejectAll(reasonOf: () => Error): void {
    this.#reasonOf = reasonOf;
    for (const promise of this.#promises) {
      void Promise.resolve(this.#functions.running.get(promise)).then(() => this.#reject(promise, reasonOf));
    }
    this.#promises.clear();
  }

  /** Leaves the calls pending, because the handler must not be able to catch a suspension. */
  onSuspended(reason: QuorateError): void {
    if (this.#checkLocks !== null) return;
    this.#checkLocks = () => this.#rejectUnderLock(() => reason);
    this.#checkLocks();
  }

  /**
   * Leaves the calls pending, because a rejection in a branch that nothing awaits would end the process. Only a running
   * step whose function throws rejects, which its caller must expect at any time.
   */
  onReturned(reasonOf: () => QuorateError): void {
    if (this.#checkLocks !== null) return;
    this.#checkLocks = () => {
      this.#rejectUnderLock(reasonOf);
      if (!this.#functions.isAnyRunning && this.isAnyAwaited) warnPendingBranch(this.#parts.typeContext);
    };
    for (const [promise, ended] of this.#functions.running) {
      void ended.then(({ hasThrown }) => {
        if (hasThrown && this.#promises.delete(promise)) this.#reject(promise, reasonOf);
        this.#scheduleCheck();
      });
    }
    this.#scheduleCheck();
  }

  #scheduleCheck(): void {
    if (this.#checkLocks === null || this.#isCheckScheduled || this.#promises.size === 0) return;
    this.#isCheckScheduled = true;
    this.#parts.typeContext.store.clock.soon(() => {
      this.#isCheckScheduled = false;
      this.#checkLocks?.();
    });
  }

  /** Unwinds the handler as a drain does, so that a holder releases its own lock. */
  #rejectUnderLock(reasonOf: () => QuorateError): void {
    if (this.blockedLock !== undefined) this.rejectAll(reasonOf);
    else this.#holds.onPendingGrant(() => this.#scheduleCheck());
  }

  #reject(promise: StepPromise<unknown>, reasonOf: () => Error): void {
    if (this.#error === null) {
      const reason = reasonOf();
      // A copy, because the reason may also be that of other calls, whose rejections must not be ignored.
      this.#error =
        reason instanceof QuorateError
          ? new QuorateError(reason.code, reason.status, reason.message, { cause: reason.cause })
          : reason;
    }
    // Otherwise the rejection reaches no promise of the application, unless the handler awaits it later.
    if (promise.wasAwaited && !promise.hasLost) this.#expectRejection();
    promise.fail(this.#error);
  }

  #expectRejection(): void {
    const { typeContext } = this.#parts;
    if (this.#error !== null) ignoreIfUnhandled(this.#error, (wrapper) => warnWrappedRejection(typeContext, wrapper));
  }
}
