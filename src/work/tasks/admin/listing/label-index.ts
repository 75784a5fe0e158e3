/** Chooses the index that a search by labels reads; see `../../format/task/labels.ts`. */

import { readNamed } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import type { NextRead } from "../../../../client/kv/value-scan.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { isUnfinished, type Search, selectionOf } from "./filter.ts";
import { indexSource, type Source } from "./sources.ts";

const FIRST_COUNT = 32;
const GROWTH = 16;

/**
 * Returns the smallest index that has all matches, a label's or a stage's, or undefined if the search has no labels. The
 * limit of the counts grows, so that they cost little more than reading its entries.
 * @param lastKey where an earlier page has ended, whose index is then kept
 */
export async function labelSource(
  { store, keys }: TaskTypeContext,
  search: Search,
  nextRead: NextRead,
  lastKey: ByteString = "",
): Promise<Source | undefined> {
  const { labels, prefix, states } = search;
  const sources = Object.entries(labels ?? {}).map(([name, value]): Source => {
    const source = indexSource(keys.labelled(name, value), encodeURIComponent(prefix));
    // Only the entry of a finished task has a lease. etcd 3.7 omits it from a keys-only read.
    return states.every(isUnfinished)
      ? { ...source, keysOnly: false, taskOf: (kv) => (kv.lease === 0n ? source.taskOf(kv) : null) }
      : source;
  });
  const selection = sources.length > 0 ? selectionOf(search) : undefined;
  // These lack only the tasks of the first release, which had no labels.
  if (selection === "failed" || selection === "cancelled")
    sources.push(indexSource(keys.histories(selection), encodeURIComponent(prefix)));
  if (selection === "blockedByDependencies")
    sources.push(indexSource(keys.blockedMessages, encodeURIComponent(prefix)));
  const earlier = sources.find((source) => lastKey.startsWith(source.prefix));
  if (earlier !== undefined || sources.length < 2) return earlier ?? sources[0];
  for (let maxCount = FIRST_COUNT; ; maxCount *= GROWTH) {
    const reads = sources.map(({ range: { key, rangeEnd } }) => getOp(key, { rangeEnd, countOnly: true, maxCount }));
    const counts = (await readNamed(store, { counts: reads }, nextRead())).counts.map(({ count }) => count);
    const fewest = Math.min(...counts);
    if (fewest < maxCount) return sources[counts.indexOf(fewest)];
  }
}
