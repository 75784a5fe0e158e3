/** Serves a participant's three-phase commit records. Nothing is kept in memory, so any service instance can respond. */

import type { CallOptions } from "../../client/connection/store.ts";
import { type Rule, rule } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { TransactionName, TransactionRecords } from "../participant.ts";
import { isTransactionName, RECORDS_PATH, type RecordOperation } from "./wire.ts";

const transactionName: Rule = rule("1 to 60 characters of a-z, 0-9 and -", isTransactionName);
const recordText: Rule = is.matching(/^[ -~]*$/, "printable ASCII text");

/**
 * Validates the request body, runs the record operation, and returns the response body.
 * @param pageBytes the approximate size of a `list` response
 */
export async function serveRecords(
  records: TransactionRecords,
  operation: RecordOperation,
  body: Readonly<Record<string, unknown>>,
  pageBytes: number,
  call: CallOptions,
): Promise<object> {
  const field = <T = string>(name: string, check: Rule): T => check(body[name], RECORDS_PATH + operation, name) as T;
  switch (operation) {
    case "ready":
      await records.ready(call);
      return { ready: true };
    case "read":
      return { record: await records.read(field("transaction", transactionName), call) };
    case "replace": {
      const transaction = field("transaction", transactionName);
      const expected = body["expected"] === null ? null : field("expected", recordText);
      return { replaced: await records.replace(transaction, expected, field("next", recordText), call) };
    }
    case "delete":
      await records.delete(field<string[]>("transactions", is.arrayOf(transactionName)), call);
      return {};
    case "list":
      return pageAfter(field("after", is.string), await records.list(call), pageBytes);
  }
}

function pageAfter(after: string, all: ReadonlyMap<TransactionName, string>, pageBytes: number): object {
  const rest = [...all].filter(([name]) => name > after).sort(([a], [b]) => (a < b ? -1 : 1));
  let bytes = 0;
  for (const [index, entry] of rest.entries()) {
    bytes += JSON.stringify(entry).length + 1;
    if (index > 0 && bytes > pageBytes) return { records: rest.slice(0, index), more: true };
  }
  return { records: rest, more: false };
}
