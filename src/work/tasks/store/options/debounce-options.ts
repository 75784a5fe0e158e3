/** The submit option `debounce`, which for tasks can also limit the wait and collect the inputs. */
import { invalidArgument, nested, type Rule, required } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { DEBOUNCE, type DebounceOptions, debouncePeriod } from "../../../storage/debounce.ts";

/** Debouncing of tasks. */
export interface TaskDebounceOptions extends DebounceOptions {
  /** The task is due no later than this many ms after its first submission; default: no limit. */
  readonly maxWaitMs?: number;
  /**
   * Appends the input, an array, to that of the pending task instead of replacing it. Items that would exceed `maxItems`
   * (up to 1,000) or 32 KiB start another task, as do those with another `key` or other labels.
   *
   * One submission that exceeds those limits gets its own task.
   */
  readonly collect?: { readonly maxItems: number };
}

export const taskDebounceOptions: Rule = nested<TaskDebounceOptions>({
  ...DEBOUNCE,
  maxWaitMs: debouncePeriod,
  collect: nested<{ readonly maxItems: number }>({ maxItems: required(is.integer(1, 1_000)) }),
});

interface Combination {
  readonly debounce?: TaskDebounceOptions;
  readonly delayMs?: number;
  readonly after?: readonly unknown[];
}

/** @throws QuorateError `INVALID_ARGUMENT` if another option contradicts `maxWaitMs` or `collect` */
export function checkDebounce(call: string, { debounce, delayMs = 0, after = [] }: Combination): void {
  if (debounce?.maxWaitMs !== undefined && delayMs > 0) {
    throw invalidArgument(
      `${call}: debounce.maxWaitMs cannot be combined with delayMs or runAt, which would postpone the task beyond it; use debounce.windowMs`,
    );
  }
  if (debounce?.collect !== undefined && after.length > 0) {
    throw invalidArgument(
      `${call}: debounce.collect cannot be combined with after, because the items share one task; submit them from the earlier task`,
    );
  }
}
