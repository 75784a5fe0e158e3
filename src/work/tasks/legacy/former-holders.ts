/** Release 0.13 has neither written nor deleted the entries of a unique key's former holders (`../format/unique-marker.ts`). */

import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../client/kv/multi-read.ts";
import { prefixRange } from "../../../client/kv/requests.ts";
import { scanValues } from "../../../client/kv/value-scan.ts";
import { batchesOf } from "../../storage/bulk.ts";
import type { OpenRecord } from "../format/task/record.ts";
import { forgetHolders } from "../format/unique-marker.ts";
import { HOLDERS_PER_READ, readFormerHolders } from "../former-holders/read.ts";
import { commit } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

const TYPES_PER_READ = 64;

/**
 * Returns `awaits` for the successor of a holder. A task that 0.13 has replaced has no entry, so only this field names it.
 * A holder with steps has started, and so has already waited for that task.
 */
export function awaitedAfter(holder: OpenRecord): string | undefined {
  return holder.hasSteps ? undefined : holder.unique?.awaits;
}

/**
 * Deletes the entries that are stale. For types without entries, that is one shared read.
 * @param types of one store
 */
export async function deleteStaleHolders(types: readonly TaskTypeContext[], ctx: OperationContext): Promise<void> {
  const store = types[0]?.store;
  if (store === undefined) return;
  for (const batch of batchesOf(types, TYPES_PER_READ)) {
    const reads = batch.map(({ keys }) =>
      getPrefixOp(keys.allFormerHolders, { keysOnly: true, limit: 1, maxCount: 0 }),
    );
    const { first } = await readNamed(store, { first: reads }, ctx);
    for (const typeContext of batch.filter((_, at) => first[at]?.kvs.length === 1)) await sweep(typeContext, ctx);
  }
}

async function sweep(typeContext: TaskTypeContext, ctx: OperationContext): Promise<void> {
  const { store, keys } = typeContext;
  try {
    for await (const { kvs } of scanValues(store, prefixRange(keys.allFormerHolders), {}, () => ctx.callOptions())) {
      for (const entries of batchesOf(kvs, HOLDERS_PER_READ)) {
        const { stale } = await readFormerHolders(typeContext, entries, ctx);
        if (stale.length > 0) await commit(typeContext, [forgetHolders(stale)], ctx);
      }
    }
  } catch (error) {
    // A role that may only read the type has erased none of its tasks.
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
  }
}
