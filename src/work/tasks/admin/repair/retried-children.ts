/** Decides which children a retry may replace. A new child has new idempotency keys, so it must not repeat finished work. */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { QuorateError } from "../../../../errors.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { type Advice, messageIn, refusal } from "../../format/advice.ts";
import {
  type ChildOutcome,
  decodeItem,
  hasLargeResult,
  PATHS,
  type Step,
  type StepData,
} from "../../format/steps/step-format.ts";
import type { TaskReference } from "../../format/task/record.ts";
import { readRecords } from "../../store/dependencies.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { wordingOf } from "../changes/client-wording.ts";

export type ChildCall = Step & { readonly child: TaskReference };

/** What a failed task knows about the children of the calls that it continues or repeats. */
export class RetriedChildren {
  /** The repeated calls that would fail again if their child no longer exists. */
  readonly required: ChildCall[] = [];
  readonly #data: StepData;
  readonly #outcomes: StepData;

  /** Removes the outcomes from `data`. `restore` brings back those that stand. */
  constructor(data: StepData, late: StepData) {
    this.#data = data;
    this.#outcomes = new Map([...data, ...late].filter(([path]) => path.startsWith(PATHS.outcomes)));
    for (const path of this.#outcomes.keys()) data.delete(path);
  }

  /** Returns `Step.restoredFrom`. A child that has failed is retried with its parent. */
  restore(
    call: ChildCall,
    { isSelected, isCancelledByHandler }: { readonly isSelected: boolean; readonly isCancelledByHandler: boolean },
  ): NonNullable<Step["restoredFrom"]> {
    const path = PATHS.outcome(call.child.id);
    const stored = this.#outcomes.get(path);
    const { error, isReplaceable } = stored === undefined ? call : decodeItem<ChildOutcome>(path, stored);
    const isCancelled = error?.code === "TASK_CANCELLED";
    const staysCancelled = isCancelled && isCancelledByHandler && call.state === "waiting" && !call.restoredFrom;
    if (stored !== undefined && (staysCancelled || error === undefined)) {
      if (!hasLargeResult(path, stored) || this.#data.has(PATHS.largeResult(call.child.id))) {
        this.#data.set(path, stored);
        return "waiting";
      }
    }
    if (call.state !== "failed" && (stored === undefined || isCancelledByHandler))
      return call.restoredFrom ?? "waiting";
    if (isSelected || isCancelled || isReplaceable) return "failed";
    if (call.state === "failed") this.required.push(call);
    return "waiting";
  }
}

/**
 * Fails early. A child that expires after this check fails its call with `TASK_UNKNOWN`.
 * @throws QuorateError `FAILED_PRECONDITION`
 */
export async function requireChildren(
  { store, type }: TaskTypeContext,
  id: string,
  calls: readonly ChildCall[],
  ctx: OperationContext,
): Promise<void> {
  const children = calls.map(({ child }) => child);
  const records = await readRecords(store, children, ctx).catch((error: unknown) => {
    // The retry itself needs no access to the children.
    if (hasCode(error, "PERMISSION_DENIED", "MALFORMED")) return null;
    throw error;
  });
  const missing = calls.find((_, at) => records !== null && records[at] === undefined);
  if (missing === undefined) return;
  const message: Advice = (say) =>
    `the task ${id} of type ${JSON.stringify(type)} was not retried: its child ${missing.child.id} no longer exists, ` +
    "and a new one could repeat finished work with new idempotency keys. " +
    `If that is safe, use ${say.remedy({ action: "retryFrom", id, from: missing })}. ` +
    `To avoid this, keep tasks of type ${JSON.stringify(missing.child.type)} for as long as their failed parents`;
  throw refusal(message);
}

/** Reports a refusal that no caller receives, and rethrows any other error. */
export function warnIfRefused({ store }: TaskTypeContext, error: unknown): false {
  if (!(error instanceof QuorateError) || error.code !== "FAILED_PRECONDITION") throw error;
  logOf(store.clock).warnOnce(messageIn(wordingOf(store.clock), error), "QUORATE_RETRY_REFUSED", error.message);
  return false;
}
