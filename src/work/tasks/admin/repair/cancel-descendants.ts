/**
 * Cancels the descendants that a plain cancellation leaves: those of earlier runs, and those of finished tasks. The caller
 * does this work, and can repeat it, because a finished task keeps what identifies its children.
 */

import type { CallOptions } from "../../../../client/connection/store.ts";
import { reasonOf } from "../../../../client/context/error-message.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { pagesFrom } from "../../../../client/kv/range-pages.ts";
import { prefixEnd, prefixRange, rangeRequest } from "../../../../client/kv/requests.ts";
import { scanValues } from "../../../../client/kv/value-scan.ts";
import { outcomeUnknown } from "../../../../client/session/errors.ts";
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import type { StoredTask } from "../../format/stage.ts";
import { PATHS, type StepData, stepsIn } from "../../format/steps/step-format.ts";
import { isGroupId, memberPrefixOf } from "../../format/task/group-format.ts";
import { readRecords } from "../../store/dependencies.ts";
import { readFinishedHistory } from "../../store/history.ts";
import { stopGroup } from "../../store/steps/groups.ts";
import { readArchive, readerFor, readSteps } from "../../store/steps/read-steps.ts";
import { readTasks, TASKS_PER_CHANGE } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { type Confirm, cancelTasks, completeCancellations } from "../changes/cancel.ts";
import { cancelFailed, cancelUnlessDone } from "./cancel-failed.ts";
import { warnIfRefused } from "./retried-children.ts";

/** Options of `TaskHandle.cancel`. */
export interface TaskCancelOptions extends CallOptions {
  /**
   * By default, the call also cancels the children from before a `continueWith`, and those of a task that has ended
   * without success, for example at its deadline, at any depth. Repeat it if it fails.
   * With true, it does so even if the task has succeeded, or has failed and refuses, and also cancels what the finished members
   * of its groups have left. With false, it cancels only the children of the current run.
   *
   * With true, each retained member that has had a child takes about ten requests, so give the call enough time.
   */
  readonly allDescendants?: boolean;
  /**
   * Cancels a failed task although steps followed its failure, and runs its cleanup steps. It confirms that those undo
   * nothing twice, as after an audit step in `finally`. Default: false.
   */
  readonly keepSteps?: boolean;
}

export const CANCEL: Spec<TaskCancelOptions> = {
  ...is.CALL,
  allDescendants: is.boolean,
  keepSteps: is.exactBoolean,
};

/** Each read holds all the steps of a task. */
const CONCURRENT_READS = 8;
/** What follows the marked run in the ID of a child. */
const CHILD_SUFFIX = /^(-[0-9a-z]+)?:call:/;
/** Matches every archive with the step of a call, or with a marker of children. */
const MENTIONS_CHILD = /:call:|k\/children\//;

/** Like `cancelUnlessDone`. */
export async function cancelWithDescendants(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
  { allDescendants = false, keepSteps }: Pick<TaskCancelOptions, "allDescendants" | "keepSteps">,
): Promise<boolean> {
  const { store, type } = typeContext;
  /** Undefined while the task was only seen unfinished, with no steps and no holder, and so without descendants. */
  let before: ReadonlySet<string> | undefined;
  const confirm: Confirm = async (task) => {
    const { record, position } = task;
    if (record.state !== "open" || record.hasSteps || position === "claimed")
      before ??= await readMarkers(typeContext, [id], ctx);
    return task;
  };
  const cancelRest = (): Promise<void> =>
    cancelDescendants(typeContext, [id], before ?? new Set(), ctx, allDescendants);
  try {
    const isCancelled = await cancelUnlessDone(typeContext, id, ctx, keepSteps, confirm).catch(
      async (error: unknown) => {
        if (allDescendants && hasCode(error, "FAILED_PRECONDITION")) await cancelRest();
        throw error;
      },
    );
    if (isCancelled && before === undefined) return true;
    if (isCancelled || allDescendants || (await readRecords(store, [{ type, id }], ctx))[0]?.state !== "done")
      await cancelRest();
    return isCancelled;
  } catch (error) {
    throw hasCode(error, "TIMEOUT", "ABORTED") ? outcomeUnknown("the cancellation", error) : error;
  }
}

/** Like `completeCancellations`, for one task. */
export async function completeWithDescendants(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<void> {
  const before = await readMarkers(typeContext, [id], ctx);
  await completeCancellations(typeContext, [id], ctx);
  if (before.size > 0) await cancelDescendants(typeContext, [id], before, ctx);
}

/** Like `cancelTasks`. */
export async function cancelAllWithDescendants(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  isSelected: (task: StoredTask) => boolean,
  ctx: OperationContext,
  confirm: Confirm,
): ReturnType<typeof cancelTasks> {
  /** The markers of the selected tasks that have steps. A task that changes before its write is confirmed again. */
  const parents = new Map<string, ReadonlySet<string>>();
  const reads: Promise<unknown>[] = [];
  const confirmParent = async (found: StoredTask): Promise<StoredTask | null> => {
    parents.delete(found.id);
    const task = await confirm(found);
    if (task?.record.state !== "open" || !task.record.hasSteps) return task;
    const read = Promise.resolve(reads.at(-CONCURRENT_READS)).then(() => readMarkers(typeContext, [task.id], ctx));
    reads.push(read);
    parents.set(task.id, await read);
    return task;
  };
  try {
    const counts = await cancelTasks(typeContext, ids, isSelected, ctx, confirmParent);
    const before = new Set([...parents.values()].flatMap((markers) => [...markers]));
    await cancelDescendants(typeContext, [...parents.keys()], before, ctx);
    return counts;
  } catch (error) {
    throw parents.size === 0 ? error : interrupted(typeContext, [...parents.keys()], error);
  }
}

/** Cancels those of the tasks that have failed and that `confirm` accepts, and returns their number. */
export async function cancelAllFailed(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  ctx: OperationContext,
  confirm: Confirm,
  keepSteps = false,
  onRefused = (_id: string, error: unknown): void => void warnIfRefused(typeContext, error),
): Promise<number> {
  const selected: StoredTask[] = [];
  for (const task of await readTasks(typeContext, ids, false, ctx)) {
    if (task.state === "failed" && (await confirm(task)) !== null) selected.push(task);
  }
  /** A task that refuses, or was retried meanwhile, keeps its children. */
  const parents = new Set<string>();
  const before = new Set<string>();
  const cancel = async (task: StoredTask): Promise<void> => {
    const markers = await readMarkers(typeContext, [task.id], ctx);
    parents.add(task.id);
    const isCancelled = await cancelFailed(typeContext, task, ctx, keepSteps).catch((error: unknown) =>
      onRefused(task.id, error),
    );
    if (isCancelled !== true) return void parents.delete(task.id);
    for (const marker of markers) before.add(marker);
  };
  try {
    for (const batch of batchesOf(selected, CONCURRENT_READS)) {
      // The error must name every task that is cancelled, so none may begin after it.
      const failure = (await Promise.allSettled(batch.map(cancel))).find((each) => each.status === "rejected");
      if (failure !== undefined) throw failure.reason;
    }
    await cancelDescendants(typeContext, [...parents], before, ctx);
    return parents.size;
  } catch (error) {
    throw parents.size === 0 ? error : interrupted(typeContext, [...parents], error);
  }
}

/** A repeated `cancelAll` does not find the tasks that are cancelled, and so not their descendants either. */
function interrupted({ type }: TaskTypeContext, ids: readonly string[], cause: unknown): unknown {
  const error = hasCode(cause, "TIMEOUT", "ABORTED") ? outcomeUnknown("the cancellation", cause) : cause;
  // A denial names its tasks already, or has cancelled none.
  if (!(error instanceof QuorateError) || error.code === "PERMISSION_DENIED") return error;
  const message =
    `task ${JSON.stringify(type)}: cancelAll() was interrupted (${reasonOf(cause)}). A repetition skips the tasks that are ` +
    `cancelled, although their descendants may still run. Call cancel() for each of these, and then repeat cancelAll(): ${ids.join(", ")}`;
  return new QuorateError(error.code, error.status, message, { cause, retryable: false });
}

/**
 * Cancel the parents first, so that they neither react to the end of a child nor start another.
 * @param before their markers from before that. The archive may expire at once, and a legacy one lacks them.
 * @param scansMembers also reaches what the finished members of groups have left, which takes a large group long
 * @throws QuorateError `PERMISSION_DENIED`, once it has cancelled the descendants that this client may write
 */
async function cancelDescendants(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  before: ReadonlySet<string>,
  ctx: OperationContext,
  scansMembers = false,
): Promise<void> {
  const denied = await cancelPermitted(typeContext, ids, before, ctx, scansMembers);
  if (denied.length === 0) return;
  const types = [...new Set(denied)].map((type) => JSON.stringify(type)).join(", ");
  const message =
    `task ${JSON.stringify(typeContext.type)}: the cancellation of ${ids.join(", ")} stands, but this client may not ` +
    `cancel descendants of type ${types}. Workers cancel the children of a cancelled task's current run, and any others ` +
    "keep running. To cancel those, repeat cancel() for each of these tasks on a client that may read and write those types";
  throw new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, message);
}

/** Returns the types to which this client lacks access. */
export async function cancelPermitted(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  before: ReadonlySet<string>,
  ctx: OperationContext,
  scansMembers: boolean,
): Promise<string[]> {
  const denied: string[] = [];
  for (const marker of new Set([...before, ...(await readMarkers(typeContext, ids, ctx))])) {
    const { type, run } = parseMarker(marker);
    const ofChild = type === typeContext.type ? typeContext : typeContext.otherType(type);
    try {
      if (isGroupId(run)) {
        await stopGroup(typeContext.store, { type, id: run }, ctx, scansMembers);
        if (scansMembers) denied.push(...(await cancelLeftByMembers(ofChild, run, ctx)));
        continue;
      }
      for await (const children of childrenOf(ofChild, run, ctx)) {
        const markers = await readMarkers(ofChild, children, ctx);
        await cancelTasks(ofChild, children, () => true, ctx);
        denied.push(...(await cancelPermitted(ofChild, children, markers, ctx, scansMembers)));
      }
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      denied.push(type);
    }
  }
  return denied;
}

/** Cancels the descendants of a group's finished members, and returns the types to which this client lacks access. */
export async function cancelLeftByMembers(
  typeContext: TaskTypeContext,
  group: string,
  ctx: OperationContext,
): Promise<string[]> {
  const denied = new Set<string>();
  for await (const ids of finishedParents(typeContext, memberPrefixOf(group), ctx)) {
    for (const batch of batchesOf(ids, CONCURRENT_READS)) {
      const types = await Promise.all(batch.map((id) => cancelPermitted(typeContext, [id], new Set(), ctx, true)));
      for (const type of types.flat()) denied.add(type);
    }
  }
  return [...denied];
}

/** Yields, in batches, the IDs with a prefix whose tasks have finished and may have had children. */
export async function* finishedParents(
  { store, keys }: TaskTypeContext,
  prefix: string,
  ctx: OperationContext,
): AsyncGenerator<string[]> {
  // Only a task with steps has an archive.
  const archives = keys.archive(prefix).slice(0, -1);
  for await (const { kvs } of scanValues(store, prefixRange(archives), {}, () => ctx.callOptions())) {
    // The mention of a child may be split between two chunks.
    const parents = kvs.filter(({ key, value }) => !key.endsWith("/0000") || MENTIONS_CHILD.test(value));
    const suffixes = new Set(parents.map(({ key }) => key.slice(archives.length).split("/")[0] ?? ""));
    yield Array.from(suffixes, (suffix) => prefix + decodeURIComponent(suffix));
  }
}

/** Whether a task whose ID begins with `run` is a child of that run or of a continuation. */
export function isChildOf(run: string, id: string): boolean {
  return CHILD_SUFFIX.test(id.slice(run.length));
}

/** Returns the type of a marker's children, and their run or group. */
export function parseMarker(marker: string): { readonly type: string; readonly run: string } {
  const [type = "", run = ""] = marker.slice(PATHS.allChildren.length).split("/").map(decodeURIComponent);
  return { type, run };
}

/** Returns the paths of the tasks' markers of children, with those that their current runs would leave. */
export async function readMarkers(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  ctx: OperationContext,
): Promise<Set<string>> {
  const markers = new Set<string>();
  for (const batch of batchesOf(ids, CONCURRENT_READS)) {
    for (const data of await Promise.all(batch.map((id) => readData(typeContext, id, ctx)))) {
      for (const path of data.keys()) if (path.startsWith(PATHS.allChildren)) markers.add(path);
      for (const { child, run } of stepsIn(data, { skipsDamaged: true })) {
        if (child === undefined) continue;
        const isMarked = markers.has(PATHS.children(child.type, run.replace(/-[0-9a-z]+$/, "")));
        if (!isMarked) markers.add(PATHS.children(child.type, run));
      }
    }
  }
  return markers;
}

async function readData(typeContext: TaskTypeContext, id: string, ctx: OperationContext): Promise<StepData> {
  const { store, keys, type } = typeContext;
  // In this order, because the task may finish in between.
  const { data } = await readSteps(readerFor(typeContext, ctx), keys.steps(id));
  const [record = null] = await readRecords(store, [{ type, id }], ctx);
  if (record === null || record.state === "open") return data;
  return (await readArchive(typeContext, id, await readFinishedHistory(typeContext, id, record, ctx), ctx)) ?? data;
}

/** Yields the IDs of the children of a run and of its continuations, in batches. */
export async function* childrenOf(
  typeContext: TaskTypeContext,
  run: string,
  ctx: OperationContext,
): AsyncGenerator<string[]> {
  const prefix = typeContext.keys.record(run);
  const page = { rangeEnd: prefixEnd(prefix), limit: TASKS_PER_CHANGE, keysOnly: true, maxCount: 0 };
  const read = readerFor(typeContext, ctx);
  for await (const { kvs } of pagesFrom(rangeRequest(prefix, page), async (each) => ({ kvs: await read(each) }))) {
    const suffixes = kvs.map(({ key }) => decodeURIComponent(key.slice(prefix.length)));
    yield suffixes.filter((suffix) => CHILD_SUFFIX.test(suffix)).map((suffix) => run + suffix);
  }
}
