/** The client option `hooks`. `hook-call.ts` runs them. */
import { implementation, type Rule, type Spec, STRICT } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";

/**
 * How a run or a step has ended. `next()` resolves for `done`, `suspended` and `continued`, and rejects for the others.
 * `interrupted` means that a shutdown, a lost claim or the end of a step's run has stopped the work.
 */
export type HookOutcome = "done" | "suspended" | "continued" | "failed" | "snoozed" | "cancelled" | "interrupted";

/** One call of a task's handler. */
export interface HookedRun {
  /** The name of the task's type. */
  readonly type: string;
  /** The task's ID. */
  readonly id: string;
  /** The attempt of the task, or for a step that of the step, starting at 1. */
  readonly attempt: number;
  readonly labels: Readonly<Record<string, string>>;
  /** Whether the task is cancelled, and this call is for its cleanup. */
  readonly isCleanup: boolean;
  /** Null until `next()` has settled. Report an error only if this is `failed`. */
  readonly outcome: HookOutcome | null;
}

/** One execution of a step's function. */
export interface HookedStep extends HookedRun {
  /** The name that the task's status shows, such as `charge` or `onCancel: refund`. */
  readonly name: string;
  /** The step's idempotency key. */
  readonly key: string;
}

/**
 * Functions around the handlers and steps of a client's tasks, except batch handlers.
 *
 * A hook calls `next()` once, and awaits it. That runs the work in the hook's async context, and settles even if the work
 * hangs. The outcome is stored after the hook has returned. A hook fails the attempt if it skips `next()`, throws before
 * it or after a success, or takes another 30 s. It can throw `snooze()` before `next()`, but cannot undo a failure.
 *
 * Young: upgrade steps are more likely here than elsewhere.
 * @example
 * ```ts
 * const hooks: TaskHooks = { run: (run, next) => tenants.run(run.labels.tenant, next) };
 * ```
 */
export interface TaskHooks {
  /** Encloses each call of a handler, including replays and the run for a cleanup. */
  readonly run?: (run: HookedRun, next: () => Promise<void>) => unknown;
  /** Encloses each execution of the function of a step, a cleanup or a group's `add`. A replay executes none. */
  readonly step?: (step: HookedStep, next: () => Promise<void>) => unknown;
  /**
   * Lets workers cache suspended runs despite a `run` hook, whose `next()` then stays pending for up to a minute after a
   * suspension. Set it if that hook holds no resource. Default false.
   */
  readonly cacheRuns?: boolean;
}

const HOOKS: Spec<TaskHooks> = { run: is.callback, step: is.callback, cacheRuns: is.boolean, [STRICT]: true };

export const hooksOption: Rule = implementation(HOOKS);
