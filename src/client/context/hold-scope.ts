/**
 * Tells which locks and permits a handler holds around one of its calls. It releases none: only a holder does that.
 *
 *     run()                                      counts for the calls that its callback makes or awaits
 *     acquire() in the callback of a run()       counts as that run() does, while the callback runs
 *     acquire() in the context of a step         never counts
 *     any other acquire()                        counts for every call
 */

import {
  type AcquisitionGroup,
  enclosingRun,
  type HandlerContext,
  runAsHandler,
  runWithoutHolder,
  type ScopedAcquisition,
} from "./guesses/acquisitions.ts";
import type { CallerScope } from "./guesses/caller-scope.ts";

export class HoldScope<Call extends object> {
  readonly handler: HandlerContext = { group: null };
  /** Both are created on demand, because most handlers hold no lock. */
  #runs: WeakMap<Call, Set<ScopedAcquisition>> | null = null;
  #earlierGroups: AcquisitionGroup[] | null = null;

  run<T>(handler: () => T, caller?: CallerScope): T {
    return runAsHandler(this.handler, caller, handler);
  }

  /** Reports that the caller has made `call`, or has begun to await it. */
  record(call: Call): void {
    for (let run = enclosingRun(); run !== null; run = run.parent) {
      this.#runs ??= new WeakMap();
      this.#runs.set(call, (this.#runs.get(call) ?? new Set()).add(run));
    }
  }

  /** Returns the acquisitions that are held around `call`. */
  around(call: Call): ScopedAcquisition[] {
    const runs = this.#runs?.get(call);
    const held = [...(runs ?? [])].filter(({ isHeld }) => isHeld);
    for (const group of [this.handler.group, ...(this.#earlierGroups ?? [])]) {
      for (const each of group?.held ?? []) {
        const { isRun, step, parent } = each;
        if (!isRun && step === undefined && (parent?.isHeld !== true || runs?.has(parent) === true)) held.push(each);
      }
    }
    return held;
  }

  /** Calls `listener` whenever the handler is granted an acquisition, until it is replaced. */
  onGrant(listener: (() => void) | null): void {
    (this.handler.group ??= { held: new Set(), onGranted: null }).onGranted = listener;
  }

  /** Calls `listener` for each pending acquisition that is granted. Later ones may come from a timer that outlives the handler. */
  onPendingGrant(listener: () => void): void {
    const { group } = this.handler;
    if (group === null) return;
    group.onGranted = listener;
    (this.#earlierGroups ??= []).push(group);
    this.handler.group = null;
  }
}

/** Runs code whose locks are not the calling handler's, such as a callback of background work. */
export function outsideHoldScope<T>(run: () => T): T {
  return runWithoutHolder(run);
}
