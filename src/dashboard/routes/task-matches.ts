/**
 * Counts and changes the tasks that match a filter. The browser collects their IDs a page at a time, and sends them back
 * in batches. So it can show progress and stop, and an action reaches only tasks that are as they were counted.
 */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { removal } from "../../client/work/tasks/admin/changes/remove.ts";
import { checkFilter, FILTER } from "../../client/work/tasks/admin/listing/filter.ts";
import { Matcher } from "../../client/work/tasks/admin/listing/match.ts";
import { cancelAllWithDescendants } from "../../client/work/tasks/admin/repair/cancel-descendants.ts";
import { warnIfRefused } from "../../client/work/tasks/admin/repair/retried-children.ts";
import type { StoredTask } from "../../client/work/tasks/format/stage.ts";
import { removeErrorTexts } from "../../client/work/tasks/legacy/error-texts.ts";
import {
  changeTasks,
  readTasks,
  TASKS_PER_CHANGE,
  type TaskChange,
} from "../../client/work/tasks/store/stored-task.ts";
import type { TaskStage } from "../../index.ts";
import { invalidArgument, nested, required, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { AS_BUTTONS } from "../advice.ts";
import { type Action, action, type Query, query } from "../route.ts";
import { isAsShown, revisionOfType, SHOWN, type Shown } from "./as-shown.ts";
import { FILTER_FIELDS, type FilterFields, filterOf } from "./task-filter.ts";

export type BulkOperation = "retry" | "wake" | "cancel" | "remove";

interface Counted extends Shown {
  readonly id: string;
}

export interface Matches {
  readonly tasks: readonly (Counted & { readonly stage: TaskStage })[];
  readonly examined: number;
  readonly cursor: string | null;
}

const PAGE = 250;

export const findTasks: Query<FilterFields & { type: string; cursor?: string }, Matches> = query(
  { ...FILTER_FIELDS, type: required(is.text), cursor: is.text },
  async ({ type, cursor = null, ...fields }, context) => {
    const page = await context.q.tasks.type(type).page({ ...filterOf(fields), ...context.call, cursor, limit: PAGE });
    const asOf = await revisionOfType(type, context);
    const tasks = page.tasks.map(({ id, state, stage }) => ({ id, state, stage, asOf }));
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
    if (operation === "cancel")
      return (await cancelAllWithDescendants(typeContext, ids, () => true, ctx, confirm)).changed;
    if (operation === "remove") {
      await removeErrorTexts(typeContext, ctx);
      return (await changeTasks(typeContext, ids, remove, ctx)).changed;
    }
    const options = operation === "retry" ? { ...call, keepSteps } : call;
    let changed = 0;
    for (const task of await readTasks(typeContext, ids, false, ctx)) {
      try {
        if ((await confirm(task)) && (await tasks.handle(task.id)[operation](options))) changed++;
      } catch (error) {
        if (!hasCode(error, "TASK_UNKNOWN")) warnIfRefused(typeContext, error, AS_BUTTONS);
      }
    }
    return changed;
  },
);
