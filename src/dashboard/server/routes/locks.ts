/** Defines the routes that show the holders and waiters of locks, semaphores and elections, and the owners of partitions. */
import type { Contender } from "../../../index.ts";
import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { type Context, type Query, query } from "../route.ts";
import { LISTING, type Listing, namedObjects, type Paged } from "./key-tree.ts";
import { type PartitionsView, partitionOwners, partitionSets } from "./partitions.ts";

export type LockKind = "lock" | "rw" | "semaphore" | "election";

interface Claim extends Omit<Contender, "label"> {
  /** Null for a ranked candidate, whose value is stored only while it leads. */
  readonly label: string | null;
  readonly holds: boolean;
  readonly detail?: string;
}

export interface LockView {
  readonly name: string;
  readonly holders: number;
  readonly waiters: number;
  /** The first holders and waiters, in order. */
  readonly claims: readonly { holds: boolean; label: string | null; detail: string; fence: string; lease: string }[];
  /** Takes the place of `claims` for a set of partitions. */
  readonly partitions?: PartitionsView;
}

const KIND = required(is.oneOf("lock", "rw", "semaphore", "election", "partitions"));
const MAX_CLAIMS = 200;

export const listLocks: Query<Listing & { kind: LockKind | "partitions" }, Paged<LockView>> = query(
  { ...LISTING, kind: KIND },
  async ({ kind, ...listing }, context) => {
    if (kind === "partitions") {
      const page = await partitionSets(listing, context);
      return { ...page, rows: page.rows.map(viewOfPartitions) };
    }
    return await namedObjects(context, kind, listing, async (name) =>
      viewOf(name, await claimsOf(kind, name, context), 1),
    );
  },
);

/** `offset` selects a page of partitions, and `key` the partition of that key. */
export const getLock: Query<{ kind: LockKind | "partitions"; name: string; offset?: number; key?: string }, LockView> =
  query(
    { kind: KIND, name: required(is.text), offset: is.integer(0), key: is.text },
    async ({ kind, ...selection }, context) =>
      kind === "partitions"
        ? viewOfPartitions(await partitionOwners(selection, context))
        : viewOf(selection.name, await claimsOf(kind, selection.name, context), MAX_CLAIMS),
  );

function viewOfPartitions(partitions: PartitionsView): LockView {
  return { name: partitions.name, holders: partitions.count - partitions.unowned, waiters: 0, claims: [], partitions };
}

function viewOf(name: string, all: readonly Claim[], limit: number): LockView {
  const holders = all.filter(({ holds }) => holds).length;
  const claims = all.slice(0, limit).map(({ holds, label, detail = "", fence, lease }) => ({
    holds,
    label,
    detail,
    fence: String(fence),
    lease: lease.toString(16),
  }));
  return { name, holders, waiters: all.length - holders, claims };
}

async function claimsOf(kind: LockKind, name: string, context: Context): Promise<readonly Claim[]> {
  const { q, call } = context;
  switch (kind) {
    case "lock": {
      const { holder, waiting } = await q.lock(name).status(call);
      return holder === null ? [] : firstHolds([holder, ...waiting]);
    }
    case "rw":
      return (await q.readWriteLock(name).status(call)).map((claim) => ({ ...claim, detail: claim.side }));
    case "semaphore": {
      const permits = await permitsOf(name, context);
      if (!(permits > 0)) return [];
      const claims = await q.semaphore(name, { permits }).status(call);
      return claims.map((claim) => ({ ...claim, detail: `${claim.permits} of ${permits} permits` }));
    }
    case "election":
      return await candidatesOf(name, context);
  }
}

async function candidatesOf(name: string, { q, call }: Context): Promise<readonly Claim[]> {
  const ranked = await Array.fromAsync(q.kv.range({ prefix: `election/${name}//candidate/` }, call));
  const leader = await q.rankedElection(name).leader(call);
  if (leader === null && ranked.length === 0) return firstHolds(await q.election(name).status(call));
  ranked.sort((a, b) => Number(b.value) - Number(a.value) || a.createRevision - b.createRevision);
  const waiting = ranked.map(({ lease, createRevision, value }) => ({
    holds: false,
    label: null,
    lease,
    fence: BigInt(createRevision),
    detail: `rank ${value}`,
  }));
  return leader === null
    ? waiting
    : [{ ...leader, holds: true, label: leader.value, detail: `rank ${leader.number}` }, ...waiting];
}

function firstHolds(contenders: readonly Contender[]): Claim[] {
  return contenders.map((contender, index) => ({ ...contender, holds: index === 0 }));
}

/**
 * Returns the size of a semaphore, or NaN if it is unknown. The limit key can expire while permits are held, so waiter
 * keys repeat the limit.
 */
async function permitsOf(name: string, { q, call }: Context): Promise<number> {
  const kv = q.kv.namespace(`semaphore/${name}//`);
  const [waiter] = await Array.fromAsync(kv.namespace("line/of").range({ prefix: "" }, { ...call, limit: 1 }));
  return Number.parseInt(waiter?.key ?? (await kv.get("limit", call))?.value ?? "", 10);
}
