/**
 * Counts and changes the tasks that match a filter. The browser collects their IDs a page at a time, orders them by their
 * links, and sends them back in batches. So it can show progress and stop, and an action reaches only tasks that are as they were counted.
 */

import type { TaskStage } from "../../../index.ts";
import { nested, required, STRICT } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { LinkKind, TaskLinks } from "../../../shared/task-order/rounds.ts";
import {
  type BulkOperation,
  type BulkOutcome,
  changeShown,
  countFiltered,
  type FilteredCounts,
  pageToCount,
  readShownLinks,
  revisionOfType,
} from "../../../work/operations.ts";
import { AS_BUTTONS } from "../advice.ts";
import { type Action, action, IN_THE_WRITE, type Query, query } from "../route.ts";
import { SHOWN, type Shown } from "./as-shown.ts";
import { FILTER_FIELDS, type FilterFields, filterOf } from "./task-filter.ts";

export type { BulkOperation };

interface Counted extends Shown {
  readonly id: string;
}

export interface Matches {
  readonly tasks: readonly (Counted & { readonly stage: TaskStage })[];
  readonly examined: number;
  readonly cursor: string | null;
}

const PAGE = 250;
const OPERATION = required(is.oneOf("retry", "wake", "cancel", "remove"));

export const findTasks: Query<FilterFields & { type: string; cursor?: string }, Matches> = query(
  { ...FILTER_FIELDS, type: required(is.text), cursor: is.text },
  async ({ type, cursor = null, ...fields }, context) => {
    const page = await pageToCount(type, { ...filterOf(fields), cursor, limit: PAGE }, context);
    const asOf = await revisionOfType(type, context);
    const tasks = page.tasks.map(({ id, state, stage }) => ({ id, state, stage, asOf }));
    return { tasks, examined: page.examined, cursor: page.cursor };
  },
);

/** The counts of the list's tabs. */
export const countTasksByStage: Query<FilterFields & { type: string }, FilteredCounts> = query(
  { ...FILTER_FIELDS, type: required(is.text) },
  ({ type, state: _state, stage: _stage, ...fields }, context) => countFiltered(type, filterOf(fields), context),
);

export const getTaskLinks: Query<{ kind: LinkKind; type: string; ids: readonly string[] }, (TaskLinks | null)[]> =
  query(
    {
      kind: required(is.oneOf("dependencies", "parents", "failedAfter")),
      type: required(is.text),
      ids: required(is.arrayOf(is.text)),
    },
    readShownLinks,
  );

/** The route of every bulk action: on selected rows, on counted matches and on all failed tasks. */
export const changeTasks: Action<
  FilterFields & {
    type: string;
    tasks: readonly Counted[];
    operation: BulkOperation;
    keepSteps?: boolean;
    keepCheckpoint?: boolean | undefined;
  },
  BulkOutcome
> = action(
  {
    ...FILTER_FIELDS,
    type: required(is.text),
    tasks: required(is.arrayOf(nested<Counted>({ ...SHOWN, id: required(is.text), [STRICT]: true }))),
    operation: OPERATION,
    keepSteps: is.exactBoolean,
    keepCheckpoint: is.exactBoolean,
  },
  IN_THE_WRITE,
  ({ type, tasks, operation, keepSteps = false, keepCheckpoint, ...fields }, context) =>
    changeShown(
      { type, operation, tasks, filter: filterOf(fields), keepSteps, keepCheckpoint, say: AS_BUTTONS },
      context,
    ),
);
