/**
 * Records which locks and permits are requested in the async context of a task's handler. That does not prove that they
 * are the handler's: a limiter, pool or emitter can run another caller's code in its context. `hold-scope.ts` decides.
 */
import type { QuorateError } from "../../../errors.ts";
import { type AsyncScope, currentScope, runInScope } from "./async-scope.ts";
import type { CallerScope } from "./caller-scope.ts";
import { currentStep, isExecuting, type StepScope } from "./step-scope.ts";

export interface ScopedHold {
  readonly what: string;
  readonly signal: AbortSignal;
  giveUp(createReason: () => QuorateError): Promise<void>;
}

/** The acquisitions that start between two releases of a scope. */
export interface AcquisitionGroup {
  readonly held: Set<ScopedAcquisition>;
  /** Set by the release, for those that are still pending. */
  onGranted: ((acquisition: ScopedAcquisition) => void) | null;
}

/** It references no callback of its scope, because a connection that the handler opens retains it. */
export interface HandlerContext {
  group: AcquisitionGroup | null;
}

/** The innermost `run()` whose callback is on the call stack. */
let onStack: ScopedAcquisition | null = null;
const byHold = new WeakMap<object, ScopedAcquisition>();

/** One call of `acquire`, `tryAcquire` or `run`. */
export class ScopedAcquisition {
  readonly handler: HandlerContext;
  /** Those that have not ended. A multi-lock has several. */
  readonly holds: Set<ScopedHold> = new Set();
  isRun = false;
  /** The step in whose async context it was requested. */
  readonly step: StepScope | undefined = currentStep();
  /** The `run()` in whose async context it was requested. */
  parent: ScopedAcquisition | null = enclosingRun();
  /** The `run()` whose callback was on the call stack when it was requested. */
  caller: ScopedAcquisition | null = onStack;
  onEnded: (() => void) | null = null;
  #group: AcquisitionGroup | null;

  constructor(handler: HandlerContext) {
    this.handler = handler;
    this.#group = handler.group ??= { held: new Set(), onGranted: null };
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
    this.#group?.onGranted?.(this);
  }

  #remove(part: ScopedHold): void {
    this.holds.delete(part);
    if (this.holds.size > 0) return;
    this.#group?.held.delete(this);
    this.onEnded?.();
    // Timers and connections that a callback has created retain this object.
    this.#group = this.parent = this.caller = this.onEnded = null;
  }
}

export function runAsHandler<T>(handler: HandlerContext, caller: CallerScope | undefined, run: () => T): T {
  return enter({ caller, handler, holder: handler }, null, run);
}

export function runAsStep<T>(handler: HandlerContext, step: StepScope, run: () => T): T {
  return enter({ caller: currentScope().caller, handler, holder: handler, step }, null, run);
}

export function runWithoutHolder<T>(run: () => T): T {
  const scope = currentScope();
  return scope.holder === undefined ? run() : enter({ ...scope, holder: undefined }, null, run);
}

/** Returns null outside a handler. */
export function beginAcquisition(): ScopedAcquisition | null {
  const context = currentScope().holder as HandlerContext | ScopedAcquisition | undefined;
  if (context === undefined) return null;
  return new ScopedAcquisition(context instanceof ScopedAcquisition ? context.handler : context);
}

/** Runs the callback of the `run()` that has acquired `hold`. */
export function runCallbackOf<T>(hold: object, use: () => Promise<T>): Promise<T> {
  const acquisition = byHold.get(hold);
  if (acquisition === undefined) return use();
  acquisition.isRun = true;
  // A wait that the callback only returns must be awaited in its context too.
  return enter({ ...currentScope(), holder: acquisition }, acquisition, async () => await use());
}

/** The innermost `run()` of the caller's async context. */
export function enclosingRun(): ScopedAcquisition | null {
  const context = currentScope().holder;
  return context instanceof ScopedAcquisition ? context : null;
}

export function runOnStack(): ScopedAcquisition | null {
  return onStack;
}

function enter<T>(scope: AsyncScope, callback: ScopedAcquisition | null, run: () => T): T {
  const outer = onStack;
  onStack = callback;
  try {
    return runInScope(scope, run);
  } finally {
    onStack = outer;
  }
}
