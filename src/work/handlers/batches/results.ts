/** Turns what a batch handler returns or throws into an outcome for each item. */

import { reasonOf } from "../../../client/context/error-message.ts";
import { type AmbiguousEntry, mayListFailures, unwrapSettled } from "../../../client/context/guesses/batch-entries.ts";
import { snoozeDelayOf } from "../../../client/context/snooze.ts";
import { isError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { NonRetryableError } from "../non-retryable.ts";
import type { BatchSettings } from "./options.ts";
import { areSwapped } from "./swapped-results.ts";

/**
 * One entry for each item of a batch, in order: a result, an `Error` that fails only that item, a promise of either, or
 * an entry of `Promise.allSettled`.
 */
export type BatchResults<Out = unknown> = readonly (
  | Out
  | Error
  | PromiseLike<Out | Error>
  | PromiseSettledResult<Out | Error>
)[];

export interface ItemOutcome {
  /** `unattributed` is an error that any item of the batch may have caused. */
  readonly type: "result" | "error" | "unattributed";
  readonly value: unknown;
  /** Whether the whole call has failed. */
  readonly isThrown?: boolean;
}

const SWAPPED =
  "the batch handler returned entries with the IDs of its inputs in another order, so each task would get another's " +
  "result: call complete(result) on each task, or return the entries in the order of the tasks";

/** Calls a batch handler, and returns an outcome for each item. Never rejects. */
export async function outcomesOf<Item extends object>(
  items: readonly Item[],
  settings: BatchSettings & { readonly storesResults: boolean },
  handle: (items: readonly Item[]) => unknown,
): Promise<readonly ItemOutcome[]> {
  const count = items.length;
  const forAll = (type: ItemOutcome["type"], value?: unknown, isThrown = false): ItemOutcome[] =>
    Array.from({ length: count }, () => ({ type, value, isThrown }));
  // Another attempt would repeat work that is probably done.
  const unmatched = (problem: string): ItemOutcome[] =>
    forAll(
      "error",
      new NonRetryableError(
        `the batch handler ${problem}: return an array with one entry for each item, in the original order, or nothing`,
      ),
    );
  try {
    const given = [...items];
    const returned = await handle(given);
    if (isError(returned)) throw returned;
    if (!Array.isArray(returned))
      return mayListFailures(returned) ? unmatched("returned a collection that is not an array") : forAll("result");
    const outcomes = unwrapSettled(await Promise.allSettled(returned), settings.storesResults).map(outcomeOf);
    if (outcomes.length !== count) return unmatched(`returned ${outcomes.length} entries for ${count} items`);
    const isReordered = given.length === count && given.some((item, at) => item !== items[at]);
    if (isReordered) return unmatched("reordered its items instead of a copy");
    if (!settings.storesResults) return outcomes;
    const results = outcomes.map(({ type, value }) => (type === "result" ? value : null));
    return areSwapped(items, results) ? forAll("error", new NonRetryableError(SWAPPED)) : outcomes;
  } catch (error) {
    return forAll(count === 1 || snoozeDelayOf(error) !== undefined ? "error" : "unattributed", error, true);
  }
}

function outcomeOf(settled: PromiseSettledResult<unknown> | AmbiguousEntry): ItemOutcome {
  if (settled.status === "ambiguous") {
    const problem =
      'the batch handler returned an entry with the status "rejected", which may be a result or come from ' +
      "Promise.allSettled(), so it is not retried: call complete(result), ack() or fail(error) on each item instead. " +
      `Its reason: ${settled.reason}`;
    return { type: "error", value: new NonRetryableError(problem) };
  }
  if (settled.status === "rejected") return { type: "error", value: settled.reason };
  return { type: isError(settled.value) ? "error" : "result", value: settled.value };
}

/** For an error or a method call that no item can record. */
export function warnAboutLate({ source, clock }: BatchSettings, what: string): void {
  logOf(clock).warnOnce(`${source}: the batch handler ${what}`, "QUORATE_BATCH", `${source}: late`);
}

/** Reports what the handler has thrown, if anything, after it has settled all its items. */
export function warnIfThrown(settings: BatchSettings, outcome: ItemOutcome | undefined): void {
  if (outcome?.isThrown !== true) return;
  warnAboutLate(
    settings,
    `threw (${reasonOf(outcome.value)}) after it had settled all its items, whose outcomes stand`,
  );
}

/** No item records this error if the smaller batches succeed, as when an API limits the size of a request. */
export function warnAboutSplit({ source, clock }: BatchSettings, error: unknown): void {
  logOf(clock).warnOnce(
    `${source}: the batch handler threw (${reasonOf(error)}), so its items run again in smaller batches; to avoid that, call fail(error) on each item that has failed`,
    "QUORATE_BATCH",
    `${source}: split`,
  );
}
