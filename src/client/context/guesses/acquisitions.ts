/**
 * Records which locks and permits are requested in the async context of a task's handler. That does not prove that they
 * are the handler's: a limiter, pool or emitter can run another caller's code in its context. `hold-scope.ts` decides.
 */

import { currentScope, runInScope } from "./async-scope.ts";
import type { CallerScope } from "./caller-scope.ts";
import { currentStep, isExecuting, type StepScope } from "./step-scope.ts";

export interface ScopedHold {
  readonly what: string;
  readonly signal: AbortSignal;
}

/** The acquisitions that start between two calls of `HoldScope.onPendingGrant`. */
export interface AcquisitionGroup {
  readonly held: Set<ScopedAcquisition>;
  /** Set by that call, for those that are still pending. */
  onGranted: (() => void) | null;
}

/** It references no callback of its scope, because a connection that the handler opens retains it. */
export interface HandlerContext {
  group: AcquisitionGroup | null;
  /** Set if the handler is cancelled, or does a cleanup's work (`cleanup-work.ts`). It is active while the handler runs. */
  cleanupWork?: Pick<CallerScope, "isActive">;
}

const byHold = new WeakMap<object, ScopedAcquisition>();

/** One call of `acquire`, `tryAcquire` or `run`. */
export class ScopedAcquisition {
  readonly handler: HandlerContext;
  /** Those that have not ended. A multi-lock has several. */
  readonly holds: Set<ScopedHold> = new Set();
  /** Whether it is a semaphore's. */
  readonly isPermit: boolean;
  isRun = false;
  /** The step in whose async context it was requested. */
  readonly step: StepScope | undefined = currentStep();
  /** The `run()` in whose async context it was requested. */
  parent: ScopedAcquisition | null = enclosingRun();
  #group: AcquisitionGroup | null;

  constructor(handler: HandlerContext, isPermit: boolean) {
    this.handler = handler;
    this.isPermit = isPermit;
    this.#group = handler.group ??= { held: new Set(), onGranted: null };
  }

  get isHeld(): boolean {
    return this.holds.size > 0;
  }

  /** Names the lock, or the first of several. */
  get what(): string {
    return this.holds.values().next().value?.what ?? "a lock";
  }

  /** @param hold the object that the caller gets */
  grant(hold: object, parts: readonly ScopedHold[]): void {
    for (const part of parts) {
      if (part.signal.aborted) continue;
      this.holds.add(part);
      part.signal.addEventListener("abort", () => this.#remove(part), { once: true });
    }
    if (this.holds.size === 0) return;
    byHold.set(hold, this);
    // What a step's function is granted is its own.
    if (this.step !== undefined && isExecuting(this.step)) return;
    this.#group?.held.add(this);
    this.#group?.onGranted?.();
  }

  #remove(part: ScopedHold): void {
    this.holds.delete(part);
    if (this.holds.size > 0) return;
    this.#group?.held.delete(this);
    // Timers and connections that a callback has created retain this object.
    this.#group = this.parent = null;
  }
}

export function runAsHandler<T>(handler: HandlerContext, caller: CallerScope | undefined, run: () => T): T {
  return runInScope({ caller, handler, holder: handler }, run);
}

export function runAsStep<T>(handler: HandlerContext, step: StepScope, run: () => T): T {
  return runInScope({ caller: currentScope().caller, handler, holder: handler, step }, run);
}

export function runWithoutHolder<T>(run: () => T): T {
  const scope = currentScope();
  return scope.holder === undefined ? run() : runInScope({ ...scope, holder: undefined }, run);
}

/** Returns null outside a handler. */
export function beginAcquisition(isPermit: boolean): ScopedAcquisition | null {
  const context = currentScope().holder as HandlerContext | ScopedAcquisition | undefined;
  if (context === undefined) return null;
  return new ScopedAcquisition(context instanceof ScopedAcquisition ? context.handler : context, isPermit);
}

/** Runs the callback of the `run()` that has acquired `hold`. */
export function runCallbackOf<T>(hold: object, use: () => Promise<T>): Promise<T> {
  const acquisition = byHold.get(hold);
  if (acquisition === undefined) return use();
  acquisition.isRun = true;
  // A wait that the callback only returns must be awaited in its context too.
  return runInScope({ ...currentScope(), holder: acquisition }, async () => await use());
}

/** The innermost `run()` of the caller's async context. */
export function enclosingRun(): ScopedAcquisition | null {
  const context = currentScope().holder;
  return context instanceof ScopedAcquisition ? context : null;
}
