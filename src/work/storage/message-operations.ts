/** The additional operations that a queue or topic message commits in `ack`, `reject` and `write`. */

import { type Encoded, plain } from "../../client/kv/codec.ts";
import { isOperation, type Operation, requestOf } from "../../client/kv/conditions.ts";
import { type Rule, rule } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { RequestOp } from "../../shared/wire/kv.ts";

/**
 * An operation for a message's `ack`, `reject` or `write`: the result of `put()` or `remove()`, or a raw request.
 * Keys are absolute and values are text or bytes, as in `q.kv`; the codec of the queue or topic does not apply.
 * `get()` and `getAll()` are accepted, but their results are discarded.
 *
 * @example
 * ```ts
 * await message.ack([put("orders/42", "paid"), remove("pending/42")]);
 * ```
 */
export type MessageOperation = Operation<Encoded> | RequestOp;

function isRequest(value: unknown): value is RequestOp {
  const { type, request } = Object(value) as { readonly type?: string; readonly request?: unknown };
  return ["put", "range", "deleteRange", "txn"].includes(type ?? "") && typeof request === "object";
}

const validOperations: Rule = is.arrayOf(
  rule(
    "the result of put() or remove(), or a raw { type, request }",
    (value) => isRequest(value) || isOperation(value),
  ),
);

/** @throws QuorateError `INVALID_ARGUMENT`, naming the argument `name` of `call` */
export function toRequests(operations: readonly MessageOperation[], call: string, name: string): readonly RequestOp[] {
  return validOperations(operations, call, name).map((operation, index) => {
    if (isRequest(operation)) return operation;
    if (operation.does === "put") is.textOrBytes(operation.value, call, `${name}[${index}].value`);
    return requestOf({ prefix: "", codec: plain }, operation);
  });
}
