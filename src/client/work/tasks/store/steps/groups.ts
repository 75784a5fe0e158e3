/** Finds, counts and stops the groups of a task; see `../../format/task/group-format.ts`. */
import type { Compare, RequestOp } from "../../../../../shared/wire/kv.ts";
import type { Store } from "../../../../connection/store.ts";
import type { OperationContext } from "../../../../context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../../kv/multi-read.ts";
import { getOp, isAbsent, prefixEnd, putOp } from "../../../../kv/requests.ts";
import { keysOf } from "../../format/child-outcome.ts";
import { groupsIn } from "../../format/steps/added-items.ts";
import { PATHS } from "../../format/steps/step-format.ts";
import { decodeRecord } from "../../format/task/format.ts";
import { decodeHead, type Group, type GroupCounts } from "../../format/task/group-format.ts";
import type { MemberState } from "../../format/task/keys.ts";
import { readFinishedHistory } from "../history.ts";
import type { TaskTypeContext } from "../type-context.ts";
import { readArchive } from "./read-steps.ts";

export const NO_MEMBERS: GroupCounts = { total: 0, unfinished: 0, done: 0, failed: 0, cancelled: 0 };

/** Returns null if the task does not exist. */
export async function readGroups(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<Group[] | null> {
  const { store, keys } = typeContext;
  const root = keys.steps(id);
  const reads = { record: getOp(keys.record(id)), markers: getPrefixOp(root + PATHS.allChildren, { keysOnly: true }) };
  for (let triedAt = 0; ;) {
    const found = await readNamed(store, reads, ctx);
    const [kv] = found.record.kvs;
    if (kv === undefined) return null;
    const record = decodeRecord(kv.key, kv.value);
    if (record.state === "open") return groupsIn(found.markers.kvs.map(({ key }) => key.slice(root.length)));
    const data = await readArchive(typeContext, id, await readFinishedHistory(typeContext, id, record, ctx), ctx);
    const groups = groupsIn(data?.keys() ?? []);
    // A retry may have deleted the archive since the record was read.
    if (groups.length > 0 || record.state === "done" || kv.modRevision === triedAt) return groups;
    triedAt = kv.modRevision;
  }
}

/** Takes one request, and reads no member's record. */
export async function countMembers(store: Store, group: Group, ctx: OperationContext): Promise<GroupCounts> {
  const keys = keysOf(group);
  const count = (state: MemberState): RequestOp => getPrefixOp(keys.members(group.id, state), { countOnly: true });
  const reads = {
    head: getOp(keys.groupHead(group.id)),
    open: count("open"),
    failed: count("failed"),
    cancelled: count("cancelled"),
  };
  const found = await readNamed(store, reads, ctx);
  const [head] = found.head.kvs;
  if (head === undefined) return NO_MEMBERS;
  const total = decodeHead(head).count;
  const [unfinished, failed, cancelled] = [found.open.count, found.failed.count, found.cancelled.count];
  return { total, unfinished, done: total - unfinished - failed - cancelled, failed, cancelled };
}

/** Reads the keys of some unfinished members, by default the first. */
export function unfinishedOp(group: Group, options: Parameters<typeof getPrefixOp>[1] = {}): RequestOp {
  return getPrefixOp(keysOf(group).members(group.id, "open"), { keysOnly: true, limit: 1, maxCount: 0, ...options });
}

/** Holds if no member is unfinished. */
export function isSettled(group: Group): Compare {
  const prefix = keysOf(group).members(group.id, "open");
  return isAbsent(prefix, prefixEnd(prefix));
}

/** Makes the workers start no further member, and cancel those that are unfinished. Idempotent. */
export async function stopGroup(store: Store, group: Group, ctx: OperationContext): Promise<void> {
  const failure = [putOp(keysOf(group).groupStop(group.id), "")];
  await ctx.race(store.txn({ compare: [isSettled(group)], success: [], failure }, ctx.callOptions()));
}
