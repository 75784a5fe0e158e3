/**
 * Counts and changes the tasks that match a filter. The browser collects their IDs a page at a time, and sends them back
 * in batches. So it can show progress and stop, and an action reaches only tasks that are as they were counted.
 */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { readKeys } from "../../client/kv/multi-read.ts";
import { hex } from "../../client/kv/ordered-ids.ts";
import { batchesOf } from "../../client/work/storage/bulk.ts";
import { removal } from "../../client/work/tasks/admin/changes/remove.ts";
import { checkFilter, FILTER, isUnfinished } from "../../client/work/tasks/admin/listing/filter.ts";
import { Matcher } from "../../client/work/tasks/admin/listing/match.ts";
import { AbandonedChildren } from "../../client/work/tasks/admin/repair/abandoned-children.ts";
import { withAncestorOfType } from "../../client/work/tasks/admin/repair/cancel-order.ts";
import { type FailedTask, readFailedTasks } from "../../client/work/tasks/admin/repair/failed-task.ts";
import { warnIfRefused } from "../../client/work/tasks/admin/repair/retried-children.ts";
import { resubmit } from "../../client/work/tasks/admin/repair/retry.ts";
import { BulkCancellation } from "../../client/work/tasks/bulk-cancel.ts";
import type { StoredTask } from "../../client/work/tasks/format/stage.ts";
import { decodeRecord } from "../../client/work/tasks/format/task/format.ts";
import { removeErrorTexts } from "../../client/work/tasks/legacy/error-texts.ts";
import {
  changeTasks,
  readTasks,
  TASKS_PER_CHANGE,
  type TaskChange,
} from "../../client/work/tasks/store/stored-task.ts";
import type { TaskStage, TaskSummary } from "../../index.ts";
import { invalidArgument, nested, required, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { AS_BUTTONS } from "../advice.ts";
import { type Action, action, type Context, IN_THE_WRITE, type Query, query } from "../route.ts";
import { isAsShown, revisionOfType, SHOWN, type Shown } from "./as-shown.ts";
import { FILTER_FIELDS, type FilterFields, filterOf } from "./task-filter.ts";

export type BulkOperation = "retry" | "wake" | "cancel" | "remove";

interface Counted extends Shown {
  readonly id: string;
}

export interface Matches {
  readonly tasks: readonly (Counted & { readonly stage: TaskStage; readonly rank: CancelRank })[];
  readonly examined: number;
  readonly cursor: string | null;
}

/**
 * The browser sorts a cancellation's batches by this, so that no task fails or runs because another has ended before it.
 * Step 0 goes newest first, and the others oldest first. The steps follow those of `cancelAll()`.
 */
export interface CancelRank {
  readonly step: 0 | 1 | 2 | 3 | 4;
  /** Sorts by the order of submission. */
  readonly age: string;
}

const PAGE = 250;

const LAST: CancelRank = { step: 4, age: "" };

async function cancelRanks(
  type: string,
  tasks: readonly TaskSummary[],
  { q, call }: Context,
): Promise<ReadonlyMap<string, CancelRank>> {
  const { keys } = q.tasks.type(type).childType.typeContext;
  using ctx = new OperationContext(q.store.clock, call);
  const ranks = new Map<string, CancelRank>();
  const unfinished = tasks.filter(({ state }) => isUnfinished(state));
  for (const batch of batchesOf(unfinished, TASKS_PER_CHANGE)) {
    const reads = batch.map(({ id }) => keys.record(id));
    const records = await readKeys(q.store, reads, ctx);
    const keyed = batch.filter(({ stage }) => stage === "blockedByKey");
    const descendants = await withAncestorOfType(q.store, keyed, ctx);
    for (const task of batch) {
      const kv = records.get(keys.record(task.id));
      const record = kv && decodeRecord(kv.key, kv.value);
      if (kv === undefined || record?.state !== "open") continue;
      let step: CancelRank["step"] = task.stage === "running" && !record.hasSteps ? 3 : 2;
      if (task.stage === "blockedByDependencies") step = 0;
      if (task.stage === "blockedByKey" && !descendants.includes(task)) step = 1;
      ranks.set(task.id, { step, age: hex(kv.createRevision, 14) + record.messageId });
    }
  }
  return ranks;
}

export const findTasks: Query<FilterFields & { type: string; cursor?: string }, Matches> = query(
  { ...FILTER_FIELDS, type: required(is.text), cursor: is.text },
  async ({ type, cursor = null, ...fields }, context) => {
    const page = await context.q.tasks.type(type).page({ ...filterOf(fields), ...context.call, cursor, limit: PAGE });
    const asOf = await revisionOfType(type, context);
    const ranks = await cancelRanks(type, page.tasks, context);
    const tasks = page.tasks.map(({ id, state, stage }) => ({ id, state, stage, asOf, rank: ranks.get(id) ?? LAST }));
    return { tasks, examined: page.examined, cursor: page.cursor };
  },
);

/** Returns the number of changed tasks. It skips those that no longer match, or are not as they were counted. */
export const changeMatchingTasks: Action<
  FilterFields & { type: string; tasks: readonly Counted[]; operation: BulkOperation; keepSteps?: boolean },
  number
> = action(
  {
    ...FILTER_FIELDS,
    type: required(is.text),
    tasks: required(is.arrayOf(nested<Counted>({ ...SHOWN, id: required(is.text), [STRICT]: true }))),
    operation: required(is.oneOf("retry", "wake", "cancel", "remove")),
    keepSteps: is.exactBoolean,
  },
  IN_THE_WRITE,
  async ({ type, tasks: counted, operation, keepSteps = false, ...fields }, { q, call }) => {
    if (counted.length > TASKS_PER_CHANGE)
      throw invalidArgument(`changeMatchingTasks: got ${counted.length} tasks; send at most ${TASKS_PER_CHANGE}`);
    const ids = counted.map(({ id }) => id);
    const tasks = q.tasks.type(type);
    const { typeContext } = tasks.childType;
    const { search } = checkFilter("changeMatchingTasks", filterOf(fields), FILTER, q.store.clock.wallClock());
    using ctx = new OperationContext(q.store.clock, call);
    const matcher = new Matcher(typeContext, search, ctx);
    const confirm = async (task: StoredTask): Promise<StoredTask | null> =>
      task.id.startsWith(search.prefix) && counted.some((each) => each.id === task.id && isAsShown(task, each))
        ? await matcher.confirm(task)
        : null;
    const remove: TaskChange = async (found) => {
      const task = await confirm(found);
      return task === null || task.state === "running" ? null : await removal(typeContext, task, ctx);
    };
    if (operation === "cancel") {
      const cancelled = { typeContext, select: confirm };
      const cancellation = new BulkCancellation([cancelled], ctx);
      const blocked = (await readTasks(typeContext, ids, false, ctx)).filter(({ state }) => state === "blocked");
      const idsIn = (stage: TaskStage): string[] => blocked.filter((task) => task.stage === stage).map(({ id }) => id);
      await cancellation.cancelDependants(idsIn("blockedByDependencies").map((id) => ({ type, id })));
      for (const page of [idsIn("blockedByKey"), ids]) {
        await cancellation.cancelPage(cancelled, page);
        await cancellation.cancelSetAside();
      }
      await cancellation.cancelFailed(cancelled, ids, keepSteps);
      return cancellation.count;
    }
    if (operation === "remove") {
      await removeErrorTexts(typeContext, ctx);
      return (await changeTasks(typeContext, ids, remove, ctx)).changed;
    }
    if (operation === "retry") {
      using abandoned = new AbandonedChildren(typeContext, AS_BUTTONS);
      const retried: FailedTask[] = [];
      const isConfirmed = async (task: StoredTask): Promise<boolean> => (await confirm(task)) !== null;
      for (const task of await readFailedTasks(typeContext, ids, isConfirmed, ctx)) {
        if (await abandoned.skips(task, ctx)) continue;
        const isRetried = await resubmit(typeContext, task, call, ctx, { keepSteps }).catch((error: unknown) =>
          warnIfRefused(typeContext, error, AS_BUTTONS),
        );
        if (isRetried) retried.push(task);
      }
      await abandoned.cancelOrphans(retried, ctx);
      return retried.length;
    }
    let changed = 0;
    for (const task of await readTasks(typeContext, ids, false, ctx)) {
      try {
        if ((await confirm(task)) && (await tasks.handle(task.id).wake(call))) changed++;
      } catch (error) {
        if (!hasCode(error, "TASK_UNKNOWN")) warnIfRefused(typeContext, error, AS_BUTTONS);
      }
    }
    return changed;
  },
);
