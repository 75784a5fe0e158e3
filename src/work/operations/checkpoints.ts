/** Finds the checkpoints that a retry or a rewind concerns, and retries a task without losing any of them. */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { readKeys } from "../../client/kv/multi-read.ts";
import { getOp } from "../../client/kv/requests.ts";
import { type FailedTask, readFailed, readFailedSteps } from "../tasks/admin/repair/failed-task.ts";
import { retakeKey } from "../tasks/admin/repair/retake-key.ts";
import { checkRetry } from "../tasks/admin/repair/retry.ts";
import { prepareRetry } from "../tasks/admin/repair/retry-plan.ts";
import type { NamedStep } from "../tasks/format/advice.ts";
import { PATHS, type StepData, stepsIn } from "../tasks/format/steps/step-format.ts";
import type { TaskReference } from "../tasks/format/task/record.ts";
import { readerFor, readSteps } from "../tasks/store/steps/read-steps.ts";
import type { TaskTypeContext } from "../tasks/store/type-context.ts";
import type { Operator } from "./operator.ts";
import { mapBatched } from "./views/names.ts";

export interface Checkpoints {
  readonly hasOwn: boolean;
  /** The failed descendants that have one, and are retried with the task. Each comes before its own descendants. */
  readonly descendants: readonly TaskReference[];
  /** Set if there may be others, because of a limit on reads, a missing permission, or a child that can still fail. */
  readonly isPartial: boolean;
}

interface Examined {
  readonly hasCheckpoint: boolean;
  /** The children that are retried with the task if they have failed. */
  readonly children: readonly TaskReference[];
}

const MAX_DESCENDANTS = 1_000;
const UNAFFECTED: Examined = { hasCheckpoint: false, children: [] };

/** @param from the step from which the task runs again; default: the one that has failed */
export async function readCheckpoints(
  { type, id }: TaskReference,
  from: NamedStep | undefined,
  { q, call }: Operator,
): Promise<Checkpoints> {
  const { typeContext } = q.tasks.type(type).childType;
  using ctx = new OperationContext(q.store.clock, call);
  const task = await readFailed(typeContext, id, ctx);
  let root = UNAFFECTED;
  if (typeof task !== "string") root = await examineFailed(typeContext, task, from, ctx);
  else if (from !== undefined) root = await examineUnfinished(typeContext, id, from, ctx);

  const descendants: TaskReference[] = [];
  let [generation, budget, isPartial] = [root.children, MAX_DESCENDANTS, false];
  while (generation.length > 0) {
    const examined = generation.slice(0, budget);
    const found = await mapBatched(examined, (child) => examineChild(typeContext.otherType(child.type), child.id, ctx));
    isPartial ||= examined.length < generation.length || found.includes(null);
    budget -= examined.length;
    descendants.push(...examined.filter((_, at) => found[at]?.hasCheckpoint));
    generation = found.flatMap((child) => child?.children ?? []);
  }
  return { hasOwn: root.hasCheckpoint, descendants, isPartial };
}

/**
 * The library keeps only the checkpoint of the task that it retries, so the descendants that have one are retried first.
 * One that fails again meanwhile makes its parent refuse, and keeps its checkpoint.
 * @returns false if the task has not failed
 */
export async function retryFromCheckpoints(
  task: TaskReference,
  keepSteps: boolean,
  operator: Operator,
): Promise<boolean> {
  const { q, call } = operator;
  const retry = ({ type, id }: TaskReference): Promise<boolean> =>
    q.tasks
      .type(type)
      .handle(id)
      .retry({ ...call, keepSteps, keepCheckpoint: true });
  const { descendants } = await readCheckpoints(task, undefined, operator);
  if (descendants.length > 0) await refuseEarly(task, keepSteps, operator);
  for (const descendant of descendants.toReversed()) await retry(descendant);
  return await retry(task);
}

/** No descendant must run for a task that then refuses its own retry. */
async function refuseEarly({ type, id }: TaskReference, keepSteps: boolean, { q, call }: Operator): Promise<void> {
  const { typeContext } = q.tasks.type(type).childType;
  using ctx = new OperationContext(q.store.clock, call);
  await checkRetry(typeContext, id, { keepSteps, keepCheckpoint: false }, ctx);
  const task = await readFailed(typeContext, id, ctx);
  if (typeof task !== "string") await retakeKey(typeContext, task, ctx);
}

/** Returns null if the child cannot be read, or has yet to end. */
async function examineChild(typeContext: TaskTypeContext, id: string, ctx: OperationContext): Promise<Examined | null> {
  try {
    const task = await readFailed(typeContext, id, ctx);
    if (task === "not failed") return null;
    return task === "absent" ? UNAFFECTED : await examineFailed(typeContext, task, undefined, ctx);
  } catch (error) {
    if (hasCode(error, "PERMISSION_DENIED", "MALFORMED")) return null;
    throw error;
  }
}

async function examineFailed(
  typeContext: TaskTypeContext,
  task: FailedTask,
  from: NamedStep | undefined,
  ctx: OperationContext,
): Promise<Examined> {
  // Its retry only repeats the cleanup.
  if (task.history.isCancelled === true) return UNAFFECTED;
  const steps = await readFailedSteps(typeContext, task, ctx);
  const children = steps === null ? [] : retriedChildren(task.id, steps.data, steps.late, from);
  return { hasCheckpoint: task.history.hasCheckpoint === true, children };
}

async function examineUnfinished(
  typeContext: TaskTypeContext,
  id: string,
  from: NamedStep,
  ctx: OperationContext,
): Promise<Examined> {
  const { store, keys } = typeContext;
  const found = await readKeys(store, [getOp(keys.checkpoint(id), { keysOnly: true })], ctx);
  const { data } = await readSteps(readerFor(typeContext, ctx), keys.steps(id));
  return { hasCheckpoint: found.size > 0, children: retriedChildren(id, data, null, from) };
}

function retriedChildren(
  id: string,
  data: StepData,
  late: StepData | null,
  from: NamedStep | undefined,
): TaskReference[] {
  try {
    // A rewind has the same children as a retry from its step, and fewer refusals.
    prepareRetry(id, data, from, { late, ...(from && { rewind: { keepsSleeps: false, mayBeRunning: true } }) });
  } catch (error) {
    // The action is refused in the same way, and gives the reason.
    if (hasCode(error, "FAILED_PRECONDITION", "INVALID_ARGUMENT")) return [];
    throw error;
  }
  return stepsIn(data).flatMap(({ child, restoredFrom }) =>
    child === undefined || restoredFrom === undefined || data.has(PATHS.outcome(child.id)) ? [] : [child],
  );
}
