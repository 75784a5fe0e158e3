/**
 * Records which locks and permits are requested in the async context of a task's handler. That does not prove that they
 * are the handler's: a limiter, pool or emitter can run another caller's code in its context. `hold-scope.ts` decides.
 */
import type { QuorateError } from "../../../errors.ts";
import { AsyncVariable } from "./async-variable.ts";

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

/** A handler, or a `run()` callback in its async context. */
const current = new AsyncVariable<HandlerContext | ScopedAcquisition>();
/** The innermost `run()` whose callback is on the call stack. */
let onStack: ScopedAcquisition | null = null;
const byHold = new WeakMap<object, ScopedAcquisition>();

/** One call of `acquire`, `tryAcquire` or `run`. */
export class ScopedAcquisition {
  readonly handler: HandlerContext;
  /** Those that have not ended. A multi-lock has several. */
  readonly holds: Set<ScopedHold> = new Set();
  isRun = false;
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

export function runAsHandler<T>(handler: HandlerContext | undefined, run: () => T): T {
  return enter(handler, null, run);
}

/** Returns null outside a handler. */
export function beginAcquisition(): ScopedAcquisition | null {
  const context = current.get();
  if (context === undefined) return null;
  return new ScopedAcquisition(context instanceof ScopedAcquisition ? context.handler : context);
}

/** Runs the callback of the `run()` that has acquired `hold`. */
export function runCallbackOf<T>(hold: object, use: () => Promise<T>): Promise<T> {
  const acquisition = byHold.get(hold);
  if (acquisition === undefined) return use();
  acquisition.isRun = true;
  // A wait that the callback only returns must be awaited in its context too.
  return enter(acquisition, acquisition, async () => await use());
}

/** The innermost `run()` of the caller's async context. */
export function enclosingRun(): ScopedAcquisition | null {
  const context = current.get();
  return context instanceof ScopedAcquisition ? context : null;
}

export function runOnStack(): ScopedAcquisition | null {
  return onStack;
}

function enter<T>(
  context: HandlerContext | ScopedAcquisition | undefined,
  callback: ScopedAcquisition | null,
  run: () => T,
): T {
  const outer = onStack;
  onStack = callback;
  try {
    return current.run(context, run);
  } finally {
    onStack = outer;
  }
}
