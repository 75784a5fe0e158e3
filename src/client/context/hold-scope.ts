/**
 * Releases the locks and permits of a handler whose waits stay pending, and which never reaches its `finally` blocks.
 *
 *     run(), whose callback awaits none of those waits        never released
 *     run(), whose callback awaits one, and has used the      released at once: the call stack has shown whose it is
 *       task's context before its first `await`
 *     any other run(), and acquire()                          released after a delay, in which its holder can end it
 *     acquire() in the context of a step                      never released
 */

import type { Clock } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import {
  enclosingRun,
  type HandlerContext,
  runAsHandler,
  runOnStack,
  runWithoutHolder,
  type ScopedAcquisition,
} from "./guesses/acquisitions.ts";
import type { CallerScope } from "./guesses/caller-scope.ts";

export interface HoldRelease<Wait> {
  readonly clock: Clock;
  readonly delayMs: number;
  readonly reason: QuorateError;
  /** Whether the wait is awaited, and will never end. */
  isBlocking(wait: Wait): boolean;
  onReleased(description: string): void;
  /** Called for a hold that outlasts the delay, and is left to its holder. */
  onKept(description: string): void;
}

/** What the callback of a `run()` has done with the task's context. */
interface Usage<Wait> {
  readonly waits: Set<Wait>;
  isHandlerCode: boolean;
}

export class HoldScope<Wait> {
  readonly handler: HandlerContext = { group: null };
  /** Both are created on demand, because most handlers hold no lock. */
  #usages: Map<ScopedAcquisition, Usage<Wait>> | null = null;
  #delays: Map<ScopedAcquisition, { readonly ended: Promise<void>; isAbandoned(): boolean }> | null = null;

  run<T>(handler: () => T, caller?: CallerScope): T {
    return runAsHandler(this.handler, caller, handler);
  }

  /** Reports that the caller has started a step or wait. */
  recordCall(): void {
    for (let run = runOnStack(); run !== null; run = run.caller) this.#usageOf(run).isHandlerCode = true;
  }

  /** Reports that the caller has begun to await `wait`. */
  recordWait(wait: Wait): void {
    this.recordCall();
    for (let run = enclosingRun(); run !== null; run = run.parent) {
      // A shared limiter can run this handler's code in the context of another handler.
      if (run.handler === this.handler || this.#usages?.has(run) === true) this.#usageOf(run).waits.add(wait);
    }
  }

  #usageOf(run: ScopedAcquisition): Usage<Wait> {
    const usage = this.#usages?.get(run) ?? { waits: new Set(), isHandlerCode: false };
    (this.#usages ??= new Map()).set(run, usage);
    return usage;
  }

  /**
   * Releases what the handler holds or is acquiring. Later acquisitions are left to the next call, because they may
   * come from a timer that outlives the handler.
   */
  release(release: HoldRelease<Wait>): void {
    const { group } = this.handler;
    this.handler.group = null;
    if (group !== null) group.onGranted = (acquisition) => this.#releaseLater(acquisition, release);
    const held = new Set([...(group?.held ?? []), ...(this.#usages?.keys() ?? [])]);
    for (const acquisition of held) {
      const isCertain = this.#usages?.get(acquisition)?.isHandlerCode === true;
      if (isCertain && this.#isAbandoned(acquisition, release)) void giveUp(acquisition, release);
      else this.#releaseLater(acquisition, release);
    }
  }

  /** Resolves when the delayed releases are done, or no longer needed. Null if there are none. */
  get releasing(): Promise<unknown> | null {
    if (this.#delays === null) return null;
    const due = [...this.#delays.values()].filter((delay) => delay.isAbandoned());
    return due.length === 0 ? null : Promise.all(due.map(({ ended }) => ended));
  }

  #releaseLater(acquisition: ScopedAcquisition, release: HoldRelease<Wait>): void {
    if (acquisition.holds.size === 0 || this.#delays?.has(acquisition) === true) return;
    const isAbandoned = (): boolean => this.#isAbandoned(acquisition, release);
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    const end = (): void => {
      timer.cancel();
      this.#delays?.delete(acquisition);
      resolve();
    };
    const timer = release.clock.after(release.delayMs, () => {
      acquisition.onEnded = null;
      if (isAbandoned()) return void giveUp(acquisition, release).then(end);
      for (const { what } of acquisition.holds) release.onKept(what);
      end();
    });
    acquisition.onEnded = end;
    (this.#delays ??= new Map()).set(acquisition, { ended, isAbandoned });
  }

  #isAbandoned(acquisition: ScopedAcquisition, release: HoldRelease<Wait>): boolean {
    // A hold from `acquire()` goes with the callback that has requested it, while that runs.
    const run = acquisition.isRun ? acquisition : acquisition.parent;
    if (run === null || run.holds.size === 0) return acquisition.step === undefined;
    return [...(this.#usages?.get(run)?.waits ?? [])].some((wait) => release.isBlocking(wait));
  }
}

/** A release is retried until it succeeds or its lease ends. */
function giveUp({ holds }: ScopedAcquisition, release: HoldRelease<never>): Promise<unknown> {
  return Promise.allSettled(
    [...holds].map((hold) => {
      release.onReleased(hold.what);
      return outsideHoldScope(() => hold.giveUp(() => release.reason));
    }),
  );
}

/** Runs code whose locks are not the calling handler's, such as a callback of background work. */
export function outsideHoldScope<T>(run: () => T): T {
  return runWithoutHolder(run);
}
