/** Validates the option `after` of a submission. */

import { identifier } from "../../../../client/kv/names.ts";
import { ignoringFalsy, invalidArgument, type Rule } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { TaskReference } from "../../format/task/record.ts";

const MAX_DEPENDENCIES = 4_096;

/** Validates a task reference. Extra properties are allowed, because a task handle has more than `type` and `id`. */
const taskReference: Rule = (value, call, name) => {
  is.objectWith("a task handle, or { type, id }", "type", "id")(value, call, name);
  const { type, id } = value as TaskReference;
  is.nameOf("task")(type, call, `${name}.type`);
  identifier(id, call, `${name}.id`);
  return value;
};

export const dependencyList: Rule = ignoringFalsy((value, call, name) => {
  value = is.listOf(taskReference)(value, call, name);
  if (Array.isArray(value) && value.length > MAX_DEPENDENCIES) {
    throw invalidArgument(
      `${call}: ${name} has ${value.length} tasks, limit is ${MAX_DEPENDENCIES}; join them in stages`,
    );
  }
  return value;
});
