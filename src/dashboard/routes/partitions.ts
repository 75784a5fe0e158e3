/** Describes a set of partitions for the routes in `locks.ts`: each partition is a lock. */
import { decodeOwner, partitionsLayout } from "../../client/coordination/partitions/layout.ts";
import { type Ownership, readOwnership } from "../../client/coordination/partitions/ownership.ts";
import { readKeys } from "../../client/kv/multi-read.ts";
import { prefixEnd, rangeRequest } from "../../client/kv/requests.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import { HttpError } from "../http.ts";
import type { Context } from "../route.ts";
import { type Listing, namedObjects, type Paged } from "./key-tree.ts";

interface PartitionRow {
  readonly partition: number;
  readonly owner: { readonly value: string; readonly fence: string; readonly lease: string } | null;
}

export interface PartitionsView extends Ownership {
  /** A page of the partitions, unowned ones first. Absent in a list. */
  readonly page?: { readonly rows: readonly PartitionRow[]; readonly next: number | null };
}

const PAGE_SIZE = 64;

export async function partitionSets(listing: Listing, context: Context): Promise<Paged<PartitionsView>> {
  const { q, call } = context;
  const { rows, next } = await namedObjects(context, "partitions", listing, (name) =>
    readOwnership(q.store, name, call),
  );
  return { rows: rows.filter((row) => row !== null), next };
}

export async function partitionOwners(name: string, offset: number, { q, call }: Context): Promise<PartitionsView> {
  const set = await readOwnership(q.store, name, call);
  if (set === null)
    throw new HttpError(404, "NOT_FOUND", `no partitions are named ${JSON.stringify(name)}: check the name`);
  const { owners } = partitionsLayout(name);
  const keyOf = (partition: number): string => `${owners}${partition}`;
  const request = rangeRequest(owners, { rangeEnd: prefixEnd(owners), keysOnly: true, limit: set.count, maxCount: 0 });
  const owned = new Set((await q.store.range(request, call)).kvs.map(({ key }) => key));
  const end = offset + PAGE_SIZE;
  const shown = Array.from({ length: set.count }, (_, partition) => partition)
    .sort((a, b) => Number(owned.has(keyOf(a))) - Number(owned.has(keyOf(b))))
    .slice(offset, end);
  const locks = await readKeys(q.store, shown.map(keyOf), call);
  const rows = shown.map((partition): PartitionRow => {
    const lock = locks.get(keyOf(partition));
    if (lock === undefined) return { partition, owner: null };
    const { value } = decodeOwner(textOf(lock.value));
    return { partition, owner: { value, fence: String(lock.createRevision), lease: lock.lease.toString(16) } };
  });
  return { ...set, page: { rows, next: end < set.count ? end : null } };
}
