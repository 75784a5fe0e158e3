/** Chooses the key and the lifetime of a call ID. */
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { identifier, namePrefix } from "../../client/kv/names.ts";
import { rangeRequest } from "../../client/kv/requests.ts";
import { patiently } from "../../client/session/preliminary-request.ts";
import { badValue, type Rule } from "../../shared/arguments/check.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { TaskKeys } from "../../work/tasks/format/task/keys.ts";
import { type RepeatedWork, repeatedWorkOf } from "../../work/tasks/store/repeated-work.ts";
import { digestOf } from "../store/keys.ts";
import type { EntityTypeContext } from "../type-context.ts";
import type { CallId } from "./call.ts";

const DEFAULT_KEEP_MS = 86_400_000;

export const callIdRule: Rule = (value, call, name) => {
  if (typeof value === "string") return identifier(value, call, name);
  if (repeatedWorkOf(value) !== undefined) return value;
  throw badValue(value, call, name, "give a string, or the context of a task or step itself, and not a copy");
};

export function taskRecordKey({ type, id }: { readonly type: string; readonly id: string }): ByteString {
  return new TaskKeys(namePrefix("task", type)).record(id);
}

export function namedCallId(type: EntityTypeContext, key: string, name: string, hash: string): CallId {
  const { keepCallIdsMs = DEFAULT_KEEP_MS } = type.definition;
  return { key: type.state.keys.call(key, name), hash, keepMs: keepCallIdsMs, isRenewed: false };
}

/**
 * The ID of a task in the entity's store is kept while that task exists. No sweep can see a task in another store, so its ID
 * gets a lease that outlasts a failed task, and each repetition starts that again.
 */
export async function callIdOfWork(
  type: EntityTypeContext,
  key: string,
  { name, task, store }: RepeatedWork,
  hash: string,
  ctx: OperationContext,
): Promise<CallId> {
  if (task === undefined) return namedCallId(type, key, digestOf(name), hash);
  const { keepCallIdsMs = DEFAULT_KEEP_MS } = type.definition;
  const isVisible = store === type.store || (await hasKey(type, taskRecordKey(task), ctx));
  const keepMs = isVisible ? null : task.failedMs + keepCallIdsMs;
  return { key: type.state.keys.taskCall(key, task, name), hash, keepMs, isRenewed: !isVisible };
}

async function hasKey({ store }: EntityTypeContext, key: ByteString, ctx: OperationContext): Promise<boolean> {
  try {
    const request = rangeRequest(key, { keysOnly: true });
    return (await patiently(store, ctx, () => ctx.race(store.range(request, ctx.callOptions())))).kvs.length > 0;
  } catch (error) {
    if (hasCode(error, "PERMISSION_DENIED")) return false;
    throw error;
  }
}
