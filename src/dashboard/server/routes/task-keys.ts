/** Defines the routes that show a task type's backlogs by key, and change the limits of a key. */

import { isDeepStrictEqual } from "node:util";
import type { KeyLimitChanges, KeyOverride } from "../../../index.ts";
import { required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { LIMIT_CHANGES } from "../../../work/inputs.ts";
import { readKeyBacklogs, type TaskKeyFilter, type TaskKeyRow, type TaskKeyRows } from "../../../work/operations.ts";
import { type Action, action, type Query, query } from "../route.ts";
import { PAGE_SIZE } from "./work-lists.ts";

export type { TaskKeyRow };

export const listTaskKeys: Query<TaskKeyFilter, TaskKeyRows> = query(
  { type: required(is.text), overridden: is.exactBoolean, after: is.nonEmptyText },
  (filter, context) => readKeyBacklogs(filter, PAGE_SIZE, context),
);

interface TaskKey {
  readonly type: string;
  readonly key: string;
}

const TASK_KEY: Spec<TaskKey> = { type: required(is.text), key: required(is.text) };
const NAMES = { concurrency: "concurrency", rate: "rate", pausedUntil: "pause" } as const;

export const getTaskKeyLimits: Query<TaskKey, KeyOverride> = query(TASK_KEY, ({ type, key }, { q, call }) =>
  q.tasks.type(type).limits(key, call),
);

/** Only the limits that it changes must be as they were `shown`. */
export const setTaskKeyLimits: Action<TaskKey & KeyLimitChanges & { shown: KeyOverride }, KeyOverride> = action(
  { ...TASK_KEY, ...LIMIT_CHANGES, shown: required(is.objectWith("the key's limits")) },
  async ({ shown, ...input }, context) => {
    const current = await getTaskKeyLimits.run(input, context);
    const field = (Object.keys(NAMES) as (keyof KeyOverride)[]).find(
      (each) => input[each] !== undefined && !isDeepStrictEqual(current[each], shown[each]),
    );
    return field && `the ${NAMES[field]} of the key "${input.key}" has changed since it was shown`;
  },
  ({ type, key, shown: _, ...changes }, { q, call }) => q.tasks.type(type).setLimits(key, changes, call),
);
