/** Finds out which actions a failed task accepts, so that a front end offers none that its stored steps rule out. */

import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import type { TaskSummary } from "../../tasks/admin/listing/list.ts";
import { whyRetryIsAbandoned } from "../../tasks/admin/repair/abandoned-children.ts";
import { mayHaveCompensated } from "../../tasks/admin/repair/cancel-failed.ts";
import { type FailedSteps, readFailed, readFailedSteps } from "../../tasks/admin/repair/failed-task.ts";
import { prepareRetry } from "../../tasks/admin/repair/retry-plan.ts";
import { refusePlainRetry } from "../../tasks/admin/repair/retry-refusals.ts";
import { messageIn, type Wording } from "../../tasks/format/advice.ts";
import { decodeCleanups } from "../../tasks/format/steps/cleanup-marker.ts";
import { hasCalls } from "../../tasks/format/steps/step-archive.ts";
import { PATHS } from "../../tasks/format/steps/step-format.ts";
import type { TaskReference } from "../../tasks/format/task/record.ts";
import type { Operator } from "../operator.ts";

/** `retryFrom` includes a rewind. */
export type Repair = "retry" | "keepSteps" | "retryFrom" | "cancel" | "cancelKeepingSteps";

export interface Repairs {
  readonly accepted: readonly Repair[];
  /** Whether removing the task would skip cleanup steps. */
  readonly hasCleanups: boolean;
  /** Why it does not accept `retry`. */
  readonly refusal?: string;
}

export interface Repairable {
  /** Absent if the task has not failed, or its steps were not read. */
  readonly repairs?: Repairs;
  /** Set if a retry without `from` must say whether it keeps the task's checkpoint. */
  readonly hasCheckpoint?: true;
  /** Why its parent has no use for a retry. A bulk retry skips such a child, and any other must be confirmed. */
  readonly abandoned?: string;
}

const WITHOUT_INPUT: Repairs = {
  accepted: [],
  hasCleanups: false,
  refusal: "its input was not retained, so it can only be removed",
};

export async function repairsOf(
  { type, id, state }: Pick<TaskSummary, "type" | "id" | "state">,
  { q, call }: Operator,
  say: Wording,
  maxStepBytes: number = Number.POSITIVE_INFINITY,
): Promise<Repairable> {
  if (state !== "failed") return {};
  const { typeContext } = q.tasks.type(type).childType;
  using ctx = new OperationContext(q.store.clock, call);
  try {
    const task = await readFailed(typeContext, id, ctx);
    if (typeof task === "string") return {};
    const { input, chunks, isCancelled, hasCheckpoint, stepBytes = 0 } = task.history;
    if ((input ?? chunks) === undefined) return { repairs: WITHOUT_INPUT };
    if (isCancelled) return { repairs: { accepted: ["retry"], hasCleanups: true } };
    const steps = stepBytes > maxStepBytes ? null : await readFailedSteps(typeContext, task, ctx);
    const abandoned = await whyRetryIsAbandoned(typeContext, task, ctx);
    return {
      ...(steps && { repairs: repairsFor(id, steps, say) }),
      ...(hasCheckpoint && { hasCheckpoint }),
      ...(abandoned !== null && { abandoned }),
    };
  } catch (error) {
    // A task with a damaged step must still be shown.
    if (hasCode(error, "MALFORMED")) return {};
    throw error;
  }
}

/** Returns `Repairable.abandoned`. */
export async function readAbandonment({ type, id }: TaskReference, { q, call }: Operator): Promise<string | undefined> {
  const { typeContext } = q.tasks.type(type).childType;
  using ctx = new OperationContext(q.store.clock, call);
  const task = await readFailed(typeContext, id, ctx);
  return (typeof task === "string" ? null : await whyRetryIsAbandoned(typeContext, task, ctx)) ?? undefined;
}

function repairsFor(id: string, { data, late }: FailedSteps, say: Wording): Repairs {
  const accepted: Repair[] = ["retryFrom", mayHaveCompensated(id, data) ? "cancelKeepingSteps" : "cancel"];
  const hasCleanups = decodeCleanups(data.get(PATHS.cleanups)).count > 0;
  try {
    const { laterSteps } = prepareRetry(id, new Map(data), undefined, { late });
    // A failed child may need it. The children are not read here.
    if (laterSteps !== null || hasCalls(data)) accepted.push("keepSteps");
    if (laterSteps !== null) refusePlainRetry(id, laterSteps);
    return { accepted: [...accepted, "retry"], hasCleanups };
  } catch (error) {
    if (!hasCode(error, "FAILED_PRECONDITION")) throw error;
    return { accepted, hasCleanups, refusal: messageIn(say, error) };
  }
}
