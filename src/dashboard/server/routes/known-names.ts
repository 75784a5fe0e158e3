/** Defines the routes with which a form finds out whether a typed name may be a misspelling. */

import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import * as operations from "../../../work/operations.ts";
import { type Query, query } from "../route.ts";

/** If the role may not read the name's keys, the form asks its question. */
export const isKnownName: Query<{ kind: "task" | "queue"; name: string }, boolean> = query(
  { kind: required(is.oneOf("task", "queue")), name: required(is.text) },
  async ({ kind, name }, { q, call }) => (await operations.isKnownName(q, kind, name, call)) ?? false,
);

export const isKnownTaskKey: Query<{ type: string; key: string }, boolean> = query(
  { type: required(is.text), key: required(is.text) },
  ({ type, key }, { q, call }) => operations.isKnownTaskKey(q.tasks.type(type), key, call),
);
