/**
 * Moves the held members of a parent that is about to succeed to the usual lease, so that they expire even if no worker
 * runs afterwards. `../services/held-members.ts` deletes those that this misses.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../../client/kv/multi-read.ts";
import { putRequest } from "../../../../client/kv/requests.ts";
import { QuorateError } from "../../../../errors.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import { batchesOf, type ConditionalWrite, commitAll } from "../../../storage/bulk.ts";
import type { StoredTask } from "../../format/stage.ts";
import { knownHistory } from "../../format/task/format.ts";
import type { Group } from "../../format/task/group-format.ts";
import { readTasks } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { heldMembersOf, isHeldMember } from "../services/held-members.ts";

/** The parent's result waits for the move. */
const CONCURRENT_BATCHES = 8;

/** @param parent the context of the parent's type */
export async function releaseMembers(parent: TaskTypeContext, group: Group, ctx: OperationContext): Promise<void> {
  const typeContext = parent.otherType(group.type);
  const release = async (ids: readonly string[]): Promise<void> => {
    const tasks = await readTasks(typeContext, ids, false, ctx);
    await moveToUsualLease(typeContext, tasks.filter(isHeldMember), ctx);
  };
  try {
    for await (const page of heldMembersOf(typeContext, group.id, ctx))
      for (const batches of batchesOf(page, CONCURRENT_BATCHES)) await Promise.all(batches.map(release));
  } catch (error) {
    // Neither a full store nor a damaged member may fail the parent.
    if (!(error instanceof QuorateError)) throw error;
  }
}

/** Each task moves atomically, with the keys that `../../format/endings.ts` lists. */
async function moveToUsualLease(
  { store, keys, resultLeases }: TaskTypeContext,
  tasks: readonly StoredTask[],
  ctx: OperationContext,
): Promise<void> {
  const listings = tasks.map(({ id, record, history }) => {
    const prefixes: ByteString[] = [];
    if (record.state === "done" && record.apart === true) prefixes.push(`${keys.result(id)}/`);
    if (knownHistory(record, history).stepBytes !== undefined) prefixes.push(keys.archive(id));
    return prefixes.map((prefix) => getPrefixOp(prefix, { keysOnly: true }));
  });
  const chunks = listings.flat().length === 0 ? [] : (await readNamed(store, { listings }, ctx)).listings;
  const writes: ConditionalWrite[] = [];
  for (const [at, { id, record, history, recordKv, unchanged }] of tasks.entries()) {
    const { labels = {} } = knownHistory(record, history);
    const moved = (chunks[at] ?? []).flatMap(({ kvs }) => kvs.map(({ key }) => key));
    moved.push(...Object.entries(labels).map(([name, value]) => keys.labelEntry(name, value, id)));
    if (record.state === "done" && record.apart === true) moved.push(keys.result(id));
    if (history !== undefined) moved.push(keys.history("done", id));
    const lease = await resultLeases.leaseUnclaimed("done", ctx);
    const success = [...moved, recordKv.key].map(
      (key): RequestOp => ({ type: "put", request: { ...putRequest(key, "", lease), ignoreValue: true } }),
    );
    writes.push({ request: { compare: unchanged, success, failure: [] }, wakeKeys: [] });
  }
  await commitAll(store, writes, ctx);
}
