/** Reads what a task's status leaves out: why it waits, how it can be repaired, and the outcome of one step. */

import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import type { TaskSummary } from "../../tasks/admin/listing/list.ts";
import type { TaskPageEntry } from "../../tasks/admin/listing/page-details.ts";
import type { TaskDetails } from "../../tasks/admin/listing/status.ts";
import { lookUpStep } from "../../tasks/admin/listing/step-lookup.ts";
import type { NamedStep, Wording } from "../../tasks/format/advice.ts";
import { keysOf } from "../../tasks/format/child-outcome.ts";
import { PATHS } from "../../tasks/format/steps/step-format.ts";
import { groupNameOf, memberOf, memberPrefixOf } from "../../tasks/format/task/group-format.ts";
import type { TaskReference } from "../../tasks/format/task/record.ts";
import { readHead } from "../../tasks/store/steps/groups.ts";
import { tasksToShow } from "../encryption.ts";
import type { Operator } from "../operator.ts";
import { revisionOfType } from "../revisions.ts";
import { nullIfDenied } from "./names.ts";
import { type Repairable, repairsOf } from "./repairs.ts";
import { type StepAttempts, stepAttempts } from "./step-attempts.ts";

interface KeyPause {
  /** Set if a listed task is blocked by its key, and that key is paused. In Unix milliseconds. */
  readonly pausedUntil?: number;
}

export interface Explanation extends StepAttempts, KeyPause, Repairable {
  /** The store's revision when the task was read. */
  readonly asOf: number;
  /** The name of a failed task's last `settled()` that has counted failed members. A list leaves it out. */
  readonly settledWithFailures?: string;
}

type Task = Pick<TaskSummary, "type" | "id" | "stage" | "key">;

/** A list reads the steps of a failed task only up to this size. */
const MAX_STEP_BYTES = 64 << 10;

export interface Membership {
  /** The name of the task's group, and what the IDs of its members start with. */
  readonly group?: { readonly name: string; readonly prefix: string };
  readonly parent?: TaskReference;
  /** Set if the task's follower has yet to be submitted, or has expired. */
  readonly lacksFollower?: true;
}

export async function explainTask(
  task: TaskReference,
  details: TaskDetails<unknown>,
  operator: Operator,
  say: Wording,
): Promise<Explanation & Membership> {
  const waits = details.steps?.filter(({ state }) => state === "waiting");
  return {
    asOf: await revisionOfType(task.type, operator),
    ...(await stepAttempts(task, waits, operator)),
    ...(await membership(task, operator)),
    ...(details.follower && (await isAbsent(details.follower, operator)) && { lacksFollower: true }),
    ...settledWithFailures(details),
    ...(await repairsOf({ ...task, state: details.state }, operator, say)),
  };
}

/** Like `explainTask`, with the bounded reads that a list can afford. */
export async function explainTasks(
  tasks: readonly TaskPageEntry[],
  operator: Operator,
  say: Wording,
): Promise<(TaskPageEntry & Explanation)[]> {
  if (tasks[0] === undefined) return [];
  const asOf = await revisionOfType(tasks[0].type, operator);
  return await Promise.all(
    tasks.map(async (task) => ({
      ...task,
      asOf,
      ...(await stepAttempts(task, task.waitingFor, operator)),
      ...(await keyPause(task, operator)),
      ...(await backoffAttempts(task, operator)),
      ...(await repairsOf(task, operator, say, MAX_STEP_BYTES)),
    })),
  );
}

/** Returns a step with its whole result, or undefined if the task has no such step. */
export async function readStep(
  { type, id }: TaskReference,
  step: NamedStep,
  operator: Operator,
): ReturnType<typeof lookUpStep> {
  const { typeContext } = tasksToShow(operator).type(type).handle(id);
  using ctx = new OperationContext(typeContext.store.clock, operator.call);
  return await lookUpStep(typeContext, id, step, ctx, "inspect");
}

/** Whether an unfinished task has been sent a message with this ID. */
export async function hasMessage(
  { type, id }: TaskReference,
  messageId: string,
  { q, call }: Operator,
): Promise<boolean> {
  const { keys } = q.tasks.type(type).childType.typeContext;
  return (await readKeys(q.store, [keys.steps(id) + PATHS.messageId(messageId)], call)).size > 0;
}

function settledWithFailures({ state, steps = [] }: TaskDetails<unknown>): Pick<Explanation, "settledWithFailures"> {
  // A call without a child is a group's `settled()`.
  const step = steps.findLast(({ kind, child, result }) => kind === "call" && !child && Object(result).failed > 0);
  return state === "failed" && step !== undefined ? { settledWithFailures: step.name } : {};
}

async function membership({ type, id }: TaskReference, { q, call }: Operator): Promise<Membership> {
  const { group } = memberOf(id) ?? {};
  if (group === undefined) return {};
  const head = await readHead(q.tasks.type(type).childType.typeContext, group, call);
  return head ? { parent: head.parent, group: { name: groupNameOf(group), prefix: memberPrefixOf(group) } } : {};
}

/** False also if the user may not read the task. */
async function isAbsent(task: TaskReference, { q, call }: Operator): Promise<boolean> {
  return (await readKeys(q.store, [keysOf(task).record(task.id)], call).catch(nullIfDenied))?.size === 0;
}

async function keyPause({ type, stage, key }: Task, { q, call }: Operator): Promise<KeyPause> {
  if (stage !== "blockedByKey" || key === undefined) return {};
  const { pausedUntil } = await q.tasks.type(type).limits(key, call);
  return pausedUntil === undefined ? {} : { pausedUntil };
}

async function backoffAttempts({ type, id, stage }: Task, { q, call }: Operator): Promise<{ attempts?: number }> {
  if (stage !== "backingOff") return {};
  try {
    const status = await q.tasks.type(type).handle(id).status(call);
    return "attempts" in status ? { attempts: status.attempts } : {};
  } catch (error) {
    if (hasCode(error, "TASK_UNKNOWN")) return {};
    throw error;
  }
}
