/** Defines the routes with which a form finds out whether a typed name may be a misspelling. */

import { hasCode } from "../../client/context/operation-context.ts";
import { hasKeys } from "../../client/kv/list-names.ts";
import { namePrefix } from "../../client/kv/names.ts";
import { encodeLimitKey } from "../../client/work/tasks/format/task/keys.ts";
import { required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type Query, query } from "../route.ts";

/** A role may be allowed to make a change, and not to read the other keys. The form then asks its question. */
function falseIfDenied(error: unknown): false {
  if (hasCode(error, "PERMISSION_DENIED")) return false;
  throw error;
}

/** Workers, settings and pauses have keys under the name too. */
export const isKnownName: Query<{ kind: "task" | "queue"; name: string }, boolean> = query(
  { kind: required(is.oneOf("task", "queue")), name: required(is.text) },
  ({ kind, name }, { q, call }) => hasKeys(q.store, namePrefix(kind, name), call).catch(falseIfDenied),
);

/** Whether the key has an override, a backlog, a slot, or one of the newest tasks. */
export const isKnownTaskKey: Query<{ type: string; key: string }, boolean> = query(
  { type: required(is.text), key: required(is.text) },
  async ({ type: name, key }, context) => {
    const type = context.q.tasks.type(name);
    const { keys } = type.childType.typeContext;
    const limitKey = encodeLimitKey(key);
    for (const prefix of [keys.override(limitKey), keys.keyed(limitKey), keys.slots(limitKey)])
      if (await hasKeys(context.q.store, prefix, context.call)) return true;
    return (await type.page({ ...context.call, key, limit: 1, order: "newest" })).tasks.length > 0;
  },
);
