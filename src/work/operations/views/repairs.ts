/** Finds out which actions a failed task accepts, so that a front end offers none that would be refused. */

import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import type { TaskSummary } from "../../tasks/admin/listing/list.ts";
import { whyRetryIsAbandoned } from "../../tasks/admin/repair/abandoned-children.ts";
import { mayHaveCompensated } from "../../tasks/admin/repair/cancel-failed.ts";
import { refuseIfDependencyFailed } from "../../tasks/admin/repair/failed-dependencies.ts";
import {
  type FailedSteps,
  type FailedTask,
  readFailed,
  readFailedSteps,
} from "../../tasks/admin/repair/failed-task.ts";
import { retakeKey } from "../../tasks/admin/repair/retake-key.ts";
import { requireChildren } from "../../tasks/admin/repair/retried-children.ts";
import { prepareRetry } from "../../tasks/admin/repair/retry-plan.ts";
import { refusePlainRetry } from "../../tasks/admin/repair/retry-refusals.ts";
import { messageIn, type Wording } from "../../tasks/format/advice.ts";
import { decodeCleanups } from "../../tasks/format/steps/cleanup-marker.ts";
import { hasCalls } from "../../tasks/format/steps/step-archive.ts";
import { PATHS } from "../../tasks/format/steps/step-format.ts";
import type { TaskReference } from "../../tasks/format/task/record.ts";
import { decodeMarker } from "../../tasks/format/unique-marker.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";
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

/** Another task that keeps a failed one from running again, whatever its steps accept. */
export interface Obstacle {
  readonly reason: string;
  /** The task that has its unique key now. It is unknown once that task has ended. */
  readonly successor?: TaskReference;
}

export interface Repairable {
  /** Absent if the task has not failed, or its steps were not read. */
  readonly repairs?: Repairs;
  /** A bulk retry still tries the task, because it retries a failed dependency first. */
  readonly obstacle?: Obstacle;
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
    const obstacle = await obstacleOf(typeContext, task, say, ctx);
    return {
      ...(steps && { repairs: await repairsFor(typeContext, id, steps, say, ctx) }),
      ...(obstacle && { obstacle }),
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

async function obstacleOf(
  typeContext: TaskTypeContext,
  task: FailedTask,
  say: Wording,
  ctx: OperationContext,
): Promise<Obstacle | undefined> {
  try {
    await retakeKey(typeContext, task, ctx);
    await refuseIfDependencyFailed(typeContext, task, ctx);
    return undefined;
  } catch (error) {
    if (!hasCode(error, "FAILED_PRECONDITION")) throw error;
    const { store, keys, type } = typeContext;
    const { unique } = task.history;
    const [marker] = (await readKeys(store, unique ? [keys.uniqueMarker(unique.name)] : [], ctx)).values();
    const id = decodeMarker(marker)?.id;
    const reason = messageIn(say, error).replace(`the task ${task.id} was not retried: `, "");
    return { reason, ...(id !== undefined && { successor: { type, id } }) };
  }
}

async function repairsFor(
  typeContext: TaskTypeContext,
  id: string,
  { data, late }: FailedSteps,
  say: Wording,
  ctx: OperationContext,
): Promise<Repairs> {
  const accepted: Repair[] = ["retryFrom", mayHaveCompensated(id, data) ? "cancelKeepingSteps" : "cancel"];
  const hasCleanups = decodeCleanups(data.get(PATHS.cleanups)).count > 0;
  try {
    const { laterSteps, required } = prepareRetry(id, new Map(data), undefined, { late });
    await requireChildren(typeContext, id, required, ctx);
    // A failed child may need it. Its steps are not read here.
    if (laterSteps !== null || hasCalls(data)) accepted.push("keepSteps");
    if (laterSteps !== null) refusePlainRetry(id, laterSteps);
    return { accepted: [...accepted, "retry"], hasCleanups };
  } catch (error) {
    if (!hasCode(error, "FAILED_PRECONDITION")) throw error;
    return { accepted, hasCleanups, refusal: messageIn(say, error) };
  }
}
