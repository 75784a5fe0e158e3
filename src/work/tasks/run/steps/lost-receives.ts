/**
 * Keeps `Step.hasLost` of the open receives up to date in the store, so that `retry({ from })` knows it after a crash.
 * The loss of a `task.race` is written with the winner's outcome. That of a `Promise.race` is unknown from then
 * until the handler has that outcome, and is written before the next step starts.
 */

import type { Step } from "../../format/steps/step-format.ts";
import type { StepPromise } from "../guesses/step-promise.ts";
import type { StepLog } from "../log/step-log.ts";

export class LostReceives {
  readonly #log: StepLog;
  /** The open receives, as last written. */
  readonly #open = new Map<StepPromise<unknown>, Step>();
  /** Those that can change. A loser cannot, until the handler waits for it again. */
  readonly #watched = new Set<StepPromise<unknown>>();
  /** The calls that have an outcome, which the handler may not have got yet. */
  readonly #ended = new WeakSet<StepPromise<unknown>>();
  readonly #endedGroups = new WeakSet<object>();

  constructor(log: StepLog) {
    this.#log = log;
  }

  /** Adds a receive that is stored, or whose write is queued. */
  add(step: Step, promise: StepPromise<unknown>): void {
    if (step.kind !== "receive" || this.#open.has(promise)) return;
    this.#open.set(promise, step);
    this.#watched.add(promise);
  }

  onInterest(promise: StepPromise<unknown>): void {
    if (this.#open.has(promise)) this.#watched.add(promise);
  }

  /** Must precede the write of the outcome, which `store` would otherwise overwrite. */
  onOutcome(promise: StepPromise<unknown>): void {
    this.#ended.add(promise);
    for (const group of promise.groups) this.#endedGroups.add(group);
    this.#open.delete(promise);
  }

  /** Returns null if nothing has changed. */
  store(): Promise<unknown> | null {
    const writes: Promise<void>[] = [];
    for (const promise of this.#watched) {
      const [stored, hasLost] = [this.#open.get(promise), this.hasLost(promise)];
      if (stored === undefined || hasLost) this.#watched.delete(promise);
      if (stored === undefined || stored.hasLost === hasLost) continue;
      const step = { ...stored, hasLost };
      this.#open.set(promise, step);
      writes.push(this.#log.write({ step }));
    }
    return writes.length === 0 ? null : Promise.all(writes);
  }

  /** Takes any call. Returns undefined if another member of its `Promise.race` or `Promise.any` has an outcome. */
  hasLost(promise: StepPromise<unknown>): boolean | undefined {
    if (promise.losesAfter(this.#ended)) return true;
    return promise.groups.some((group) => this.#endedGroups.has(group)) ? undefined : false;
  }
}
