/** Asks many types together whether a search can find anything in them, so that a call need not visit the others. */
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import type { KeyRange } from "../../../../client/kv/list-and-watch.ts";
import { readNamed } from "../../../../client/kv/multi-read.ts";
import { getOp, prefixRange } from "../../../../client/kv/requests.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { isUnfinished, type Search } from "./filter.ts";
import { sourcesOf } from "./sources.ts";

/** etcd allows 128 operations in a transaction. */
const MAX_READS = 128;

/** Returns the types that have each of the search's labels, or else a task that is as finished as the search needs. */
export async function typesWithCandidates(
  types: readonly TaskTypeContext[],
  { labels, states }: Search,
  ctx: OperationContext,
): Promise<TaskTypeContext[]> {
  const [first] = types;
  if (first === undefined || types.length === 1) return [...types];
  const rangesOf = (typeContext: TaskTypeContext): KeyRange[] => {
    const { keys } = typeContext;
    if (labels !== undefined)
      return Object.entries(labels).map(([name, value]) => prefixRange(keys.labelled(name, value)));
    if (!states.every(isUnfinished)) return [prefixRange(keys.records)];
    // A running task keeps its message.
    const sources = (["blocked", "waiting"] as const).flatMap((state) =>
      sourcesOf(typeContext, state, "", () => ctx.callOptions()),
    );
    return sources.map(({ range }) => range);
  };
  const perType = rangesOf(first).length;
  const found: TaskTypeContext[] = [];
  // One read has all ranges of a type, because a message can move between them.
  for (const batch of batchesOf(types, Math.floor(MAX_READS / perType))) {
    const reads = batch
      .flatMap(rangesOf)
      .map(({ key, rangeEnd }) => getOp(key, { rangeEnd, countOnly: true, maxCount: 1 }));
    const { counts } = await readNamed(first.store, { counts: reads }, ctx);
    const isUsed = batchesOf(
      counts.map(({ count }) => count > 0),
      perType,
    );
    found.push(...batch.filter((_, at) => isUsed[at]?.[labels === undefined ? "some" : "every"](Boolean)));
  }
  return found;
}
