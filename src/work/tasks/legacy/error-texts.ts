/** Releases up to 0.10 keep copies of steps' errors in a type's activity, where they would outlast their tasks. */

import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { comparison, deleteOp, putOp, rangeRequest } from "../../../client/kv/requests.ts";
import type { KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { batchesOf } from "../../storage/bulk.ts";
import { decodeActivity } from "../format/task/activity.ts";
import { encodeJson } from "../format/task/record.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

const TYPES_PER_READ = 64;

/** Call it with each removal of tasks. */
export async function removeErrorTexts({ store, keys }: TaskTypeContext, ctx: OperationContext): Promise<void> {
  for (;;) {
    const [kv] = (await ctx.race(store.range(rangeRequest(keys.activity), ctx.callOptions()))).kvs;
    if (kv === undefined || !hasErrorText(kv)) return;
    const compare = [comparison(kv.key, { modRevision: kv.modRevision })];
    const write = async (op: RequestOp): Promise<boolean> =>
      (await ctx.race(store.txn({ compare, success: [op], failure: [] }, ctx.callOptions()))).succeeded;
    const isWritten = await write(putOp(kv.key, encodeJson(decodeActivity(kv)), kv.lease)).catch((error: unknown) => {
      // A full store accepts only deletions.
      if (hasCode(error, "NO_SPACE")) return write(deleteOp(kv.key));
      if (hasCode(error, "OUTCOME_UNKNOWN", "LEASE_NOT_FOUND")) return false;
      throw error;
    });
    if (isWritten) return;
  }
}

/** Like `removeErrorTexts` for each type, with few reads. */
export async function removeAllErrorTexts(types: readonly TaskTypeContext[], ctx: OperationContext): Promise<void> {
  for (const batch of batchesOf(types, TYPES_PER_READ)) {
    const [{ store }] = batch as [TaskTypeContext];
    const found = await readKeys(
      store,
      batch.map(({ keys }) => keys.activity),
      ctx,
    );
    for (const typeContext of batch) {
      const kv = found.get(typeContext.keys.activity);
      if (kv !== undefined && hasErrorText(kv)) await removeErrorTexts(typeContext, ctx);
    }
  }
}

function hasErrorText({ value }: KeyValue): boolean {
  return value.includes('"reason":"');
}
