/** Turns what a batch handler returns or throws into an outcome for each item. */
import { isError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { reasonOf } from "../../context/error-message.ts";
import { snoozeDelayOf } from "../../context/snooze.ts";
import { NonRetryableError } from "../non-retryable.ts";
import type { BatchSettings } from "./options.ts";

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
}

interface Call {
  readonly count: number;
  /** False for messages, whose results are ignored. */
  readonly storesResults: boolean;
}

/** Calls a batch handler, and returns `count` outcomes. Never rejects. */
export async function outcomesOf(
  handle: () => unknown,
  { count, storesResults }: Call,
): Promise<readonly ItemOutcome[]> {
  const forAll = (type: ItemOutcome["type"], value?: unknown): ItemOutcome[] =>
    Array.from({ length: count }, () => ({ type, value }));
  try {
    const returned = await handle();
    if (isError(returned)) throw returned;
    if (!Array.isArray(returned)) return forAll("result");
    const outcomes = (await Promise.allSettled(returned)).map(outcomeOf);
    if (outcomes.length === count) return outcomes;
    if (!storesResults && outcomes.every(({ type }) => type === "result")) return forAll("result");
    // Another attempt would repeat work that is probably done.
    const problem = `the batch handler returned ${outcomes.length} entries for ${count} items`;
    return forAll("error", new NonRetryableError(`${problem}: return one for each item, in order, or nothing`));
  } catch (error) {
    return forAll(count === 1 || snoozeDelayOf(error) !== undefined ? "error" : "unattributed", error);
  }
}

function outcomeOf(settled: PromiseSettledResult<unknown>): ItemOutcome {
  if (settled.status === "fulfilled" && isSettledResult(settled.value)) settled = settled.value;
  if (settled.status === "rejected") return { type: "error", value: settled.reason };
  return { type: isError(settled.value) ? "error" : "result", value: settled.value };
}

function isSettledResult(value: unknown): value is PromiseSettledResult<unknown> {
  if (typeof value !== "object" || value === null || !("status" in value)) return false;
  const other = value.status === "fulfilled" ? "value" : value.status === "rejected" ? "reason" : null;
  return other !== null && other in value && Object.keys(value).length === 2;
}

/** No item records this error if the smaller batches succeed, as when an API limits the size of a request. */
export function warnAboutSplit({ source, clock }: BatchSettings, error: unknown): void {
  logOf(clock).warnOnce(
    `${source}: the batch handler threw (${reasonOf(error)}), so its items run again in smaller batches; to avoid that, return an Error for each item that has failed`,
    "QUORATE_BATCH",
    `${source}: split`,
  );
}
