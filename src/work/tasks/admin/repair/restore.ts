/**
 * Brings back the steps of a failed task for `retry()`. They may not fit in one transaction, so they are written before
 * the record, under a notice that keeps the workers from deleting them. The notice holds the plan of the retry: concurrent
 * retries with one plan write the same keys, and one with another plan starts again from no keys.
 */

import { isResponseLost, noSpaceOf } from "../../../../client/connection/no-space.ts";
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { comparison, deleteOp, deletePrefixOp, getOp, putOp, rangeAt } from "../../../../client/kv/requests.ts";
import type { ByteString, Compare, RequestOp } from "../../../../shared/wire/kv.ts";
import type { StepData } from "../../format/steps/step-format.ts";
import { MAX_VALUE_BYTES } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

const KEYS_PER_WRITE = 100;

/**
 * Writes the steps. Returns what the transaction that resubmits the task must include, or null if the task has changed
 * or another retry has interfered.
 * @param plan identifies `data`
 * @param chunks those of a checkpoint, each for its own request
 */
export async function restoreSteps(
  { store, keys }: TaskTypeContext,
  { id, unchanged, plan }: { readonly id: string; readonly unchanged: readonly Compare[]; readonly plan: ByteString },
  data: StepData,
  ctx: OperationContext,
  chunks: readonly RequestOp[] = [],
): Promise<{ readonly compare: readonly Compare[]; readonly success: readonly RequestOp[] } | null> {
  const [root, notice] = [keys.steps(id), keys.restoring(id)];
  const compare = [...unchanged];
  const write = async (success: readonly RequestOp[]): ReturnType<typeof store.txn> => {
    for (;;) {
      try {
        return await ctx.race(store.txn({ compare: [...compare], success, failure: [] }, ctx.callOptions()));
      } catch (error) {
        // These writes are idempotent, and have no effect without the record.
        if (!isResponseLost(error)) throw noSpaceOf(error) ?? error;
      }
    }
  };
  const begin = {
    compare: [comparison(notice, { value: plan })],
    success: [],
    failure: [deletePrefixOp(root), putOp(notice, plan)],
  };
  const { succeeded, responses } = await write([{ type: "txn", request: begin }, getOp(notice)]);
  if (!succeeded) return null;
  compare.push(comparison(notice, { modRevision: rangeAt(responses, 1).kvs[0]?.modRevision ?? 0 }));
  for (const pending = [...data]; pending.length > 0;) {
    let bytes = 0;
    const tooMany = pending.findIndex(
      ([, value], at) => ((bytes += value.length) > MAX_VALUE_BYTES && at > 0) || at === KEYS_PER_WRITE,
    );
    const batch = pending.splice(0, tooMany < 0 ? pending.length : tooMany);
    if (!(await write(batch.map(([path, value]) => putOp(root + path, value)))).succeeded) return null;
  }
  for (const chunk of chunks) if (!(await write([chunk])).succeeded) return null;
  return { compare, success: [deleteOp(notice)] };
}
