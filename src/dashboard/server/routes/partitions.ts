/** Describes a set of partitions for the routes in `locks.ts`: each partition is a lock. */
import { partitionOfKey, partitionsLayout } from "../../../client/coordination/partitions/layout.ts";
import { type PartitionReport, readOwners } from "../../../client/coordination/partitions/owner-report.ts";
import { type Ownership, readOwnership } from "../../../client/coordination/partitions/ownership.ts";
import { prefixEnd, rangeRequest } from "../../../client/kv/requests.ts";
import { HttpError } from "../http.ts";
import type { Context } from "../route.ts";
import { type Listing, namedObjects, type Paged } from "./key-tree.ts";

export interface PartitionsView extends Omit<Ownership, "failures"> {
  /** The number of partitions whose handler keeps failing. Absent if there are none. */
  readonly failing?: number;
  /** A page of the partitions: first the unowned ones, then the failing ones. Absent in a list. */
  readonly page?: { readonly rows: readonly PartitionReport[]; readonly next: number | null };
}

const PAGE_SIZE = 64;

export async function partitionSets(listing: Listing, context: Context): Promise<Paged<PartitionsView>> {
  const { q, call } = context;
  const page = await namedObjects(context, "partitions", listing, (name) => readOwnership(q.store, name, call));
  return { ...page, rows: page.rows.filter((row) => row !== null).map(summaryOf) };
}

export function summaryOf({ failures, ...counts }: Ownership): PartitionsView {
  return failures.size === 0 ? counts : { ...counts, failing: failures.size };
}

/** With a `key`, the page has only the partition of that key. */
export async function partitionOwners(
  { name, offset = 0, key }: { readonly name: string; readonly offset?: number; readonly key?: string },
  { q, call }: Context,
): Promise<PartitionsView> {
  const set = await readOwnership(q.store, name, call);
  if (set === null)
    throw new HttpError(404, "NOT_FOUND", `no partitions are named ${JSON.stringify(name)}: check the name`);
  if (key !== undefined) {
    const rows = await readOwners(q.store, set, [partitionOfKey(key, set.count)], call);
    return { ...summaryOf(set), page: { rows, next: null } };
  }
  const { owners } = partitionsLayout(name);
  const keyOf = (partition: number): string => `${owners}${partition}`;
  const request = rangeRequest(owners, { rangeEnd: prefixEnd(owners), keysOnly: true, limit: set.count, maxCount: 0 });
  const owned = new Set((await q.store.range(request, call)).kvs.map(({ key }) => key));
  const rankOf = (partition: number): number => {
    if (!owned.has(keyOf(partition))) return 0;
    return set.failures.has(partition) ? 1 : 2;
  };
  const end = offset + PAGE_SIZE;
  const shown = Array.from({ length: set.count }, (_, partition) => partition)
    .sort((a, b) => rankOf(a) - rankOf(b))
    .slice(offset, end);
  const rows = await readOwners(q.store, set, shown, call);
  return { ...summaryOf(set), page: { rows, next: end < set.count ? end : null } };
}
