/** Reads the steps and the unreceived messages of a task for its status. */
import type { CallOptions } from "../../../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import { groupsIn } from "../../format/steps/added-items.ts";
import { rewindsIn, type TaskRewind } from "../../format/steps/rewind-format.ts";
import { MAX_SHOWN_BYTES } from "../../format/steps/step-archive.ts";
import {
  chunkedBytesOf,
  type PendingMessage,
  pendingIn,
  type Step,
  type StepData,
  sizeOf,
  stepsIn,
  valueOf,
} from "../../format/steps/step-format.ts";
import { type Group, type GroupCounts, groupNameOf, memberPrefixOf } from "../../format/task/group-format.ts";
import type { History, StepKind, TaskRecord, TaskReference } from "../../format/task/record.ts";
import type { TaskError } from "../../format/task/task-error.ts";
import { countMembers, readGroups } from "../../store/steps/groups.ts";
import { readArchive, readerFor, readSteps } from "../../store/steps/read-steps.ts";
import { readLateMessages } from "../../store/steps/unreceived.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** A step in the timeline of a task. Times are Unix milliseconds by the worker's clock. */
export interface TaskStep<Result = unknown> {
  readonly kind: StepKind;
  readonly name: string;
  /** Counts the steps of this kind with this name, from 1. */
  readonly occurrence: number;
  /** An `abandoned` step was still waiting when its task finished. */
  readonly state: "waiting" | "done" | "failed" | "timedOut" | "abandoned";
  readonly startedAt: number;
  readonly finishedAt?: number;
  /** When a sleep or the backoff of a step ends, or a receive times out. */
  readonly dueAt?: number;
  readonly child?: TaskReference;
  /** The result of a step or call, or the received message. A status omits it above 4 KiB of JSON. */
  readonly result?: Result;
  /** The stored size of a result that the status has omitted. `TaskHandle.step` reads the result itself. */
  readonly omittedResultBytes?: number;
  readonly error?: TaskError;
}

export type { PendingMessage, TaskRewind };

/** A group of a task, with the counts of its members. */
export interface TaskGroupStatus extends GroupCounts {
  readonly name: string;
  /** The type of its members. */
  readonly type: string;
  /** What their IDs start with, for the filters of that type. */
  readonly prefix: string;
}

/** Each field is absent if it would be empty. */
export interface TaskTimeline {
  /**
   * The stored steps, in the order in which they started. A `step` appears once it has finished, or waits for a
   * retry. Results over 4 KiB are omitted. The steps are kept for `keepMs`.
   */
  readonly steps?: readonly TaskStep[];
  /**
   * The messages that the task has not received, oldest first.
   *
   * Of the messages that arrive while a task is finishing, it may list only 1,000, or 256 KiB of names and IDs.
   */
  readonly pendingMessages?: readonly PendingMessage[];
  /** The task's rewinds, oldest first. */
  readonly rewinds?: readonly TaskRewind[];
  /** Its groups, except those whose members' type this client may not read. */
  readonly groups?: readonly TaskGroupStatus[];
  /** The task that has called this one. */
  readonly parent?: TaskReference;
}

export async function readTimeline(
  typeContext: TaskTypeContext,
  id: string,
  record: TaskRecord,
  history: History,
  ctx: OperationContext,
): Promise<TaskTimeline> {
  const isOpen = record.state === "open";
  const data: StepData = isOpen
    ? (await readSteps(readerFor(typeContext, ctx), typeContext.keys.steps(id))).data
    : ((await readArchive(typeContext, id, history, ctx)) ?? new Map());
  const shown = stepsIn(data, { skipsDamaged: true }).filter(isInTimeline);
  const steps = await Promise.all(shown.map((step) => describe(typeContext, step, isOpen)));
  const late = isOpen || record.state === "failed" ? [] : await readLateMessages(typeContext, id, ctx);
  const pending = new Map([...pendingIn(data), ...late].map((message) => [message.id, message]));
  const pendingMessages = Array.from(pending.values(), ({ rejection, ...message }) => ({
    ...message,
    ...(rejection && { rejection: typeContext.codec.cipher.showText(rejection) }),
  }));
  const parent = isOpen ? record.parent : history.parent;
  const rewinds = rewindsIn(data);
  const groups = await describeGroups(typeContext, groupsIn(data.keys()), ctx);
  return {
    ...(steps.length > 0 && { steps }),
    ...(pendingMessages.length > 0 && { pendingMessages }),
    ...(rewinds.length > 0 && { rewinds }),
    ...(groups.length > 0 && { groups }),
    ...(parent && { parent }),
  };
}

/** Reads only the `groups` of a timeline. A task that does not exist has none. */
export async function readGroupStatuses(
  { typeContext, id }: { readonly typeContext: TaskTypeContext; readonly id: string },
  options: CallOptions = {},
): Promise<Pick<TaskTimeline, "groups">> {
  using ctx = new OperationContext(typeContext.store.clock, options);
  const groups = await describeGroups(typeContext, (await readGroups(typeContext, id, ctx)) ?? [], ctx);
  return groups.length > 0 ? { groups } : {};
}

async function describeGroups(
  typeContext: TaskTypeContext,
  groups: readonly Group[],
  ctx: OperationContext,
): Promise<TaskGroupStatus[]> {
  return (await Promise.all(groups.map((group) => describeGroup(typeContext, group, ctx)))).flat();
}

async function describeGroup(
  { store }: TaskTypeContext,
  group: Group,
  ctx: OperationContext,
): Promise<TaskGroupStatus[]> {
  try {
    const counts = await countMembers(store, group, ctx);
    return [{ name: groupNameOf(group.id), type: group.type, prefix: memberPrefixOf(group.id), ...counts }];
  } catch (error) {
    if (hasCode(error, "PERMISSION_DENIED")) return [];
    throw error;
  }
}

/** A step appears with its first outcome, so not while it only waits for a worker that can run it. */
export function isInTimeline({ state, failures }: Step): boolean {
  return state !== "reset" && (state !== "waiting" || failures !== 0);
}

/** Returns a step without its result. */
export function summaryOf({ codec }: TaskTypeContext, step: Step, isOpen: boolean): TaskStep {
  const { kind, name, occurrence, startedAt, finishedAt, dueAt, child } = step;
  const error = step.error && codec.cipher.showError(step.error);
  const state = step.state === "waiting" && !isOpen ? "abandoned" : (step.state as TaskStep["state"]);
  const optional = Object.entries({ finishedAt, dueAt, child, error }).filter(([, each]) => each !== undefined);
  return { kind, name, occurrence, state, startedAt, ...Object.fromEntries(optional) };
}

async function describe(typeContext: TaskTypeContext, step: Step, isOpen: boolean): Promise<TaskStep> {
  const summary = summaryOf(typeContext, step, isOpen);
  const bytes = step.omittedBytes ?? sizeOf(step.value);
  if (step.state !== "done" || bytes === 0) return summary;
  if (bytes > MAX_SHOWN_BYTES || chunkedBytesOf(step.value) > 0) return { ...summary, omittedResultBytes: bytes };
  const result = await typeContext.codec.inspect(valueOf(step), step.child?.type);
  return result === undefined ? summary : { ...summary, result };
}
