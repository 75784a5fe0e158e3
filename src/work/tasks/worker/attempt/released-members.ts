/**
 * Moves the held members of a done parent to the usual lease, so that they expire even if no worker runs afterwards.
 * `../services/held-members.ts` deletes those that this misses, once the parent is gone.
 *
 * It follows the parent's commit. The move of a large group takes long, and a shutdown during it would cost an unfinished
 * parent an attempt. A parent whose commit is refused also still needs the results.
 */

import { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../../client/kv/multi-read.ts";
import { isAbsent, putRequest } from "../../../../client/kv/requests.ts";
import { QuorateError } from "../../../../errors.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import { batchesOf, type ConditionalWrite, commitAll } from "../../../storage/bulk.ts";
import type { StoredTask } from "../../format/stage.ts";
import { lateMessagesKey } from "../../format/steps/step-archive.ts";
import { knownHistory } from "../../format/task/format.ts";
import type { Group } from "../../format/task/group-format.ts";
import { readTasks } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { heldMembersOf, isHeldMember } from "../services/held-members.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";

const CONCURRENT_BATCHES = 8;

/**
 * Releases the members unless `committing` rejects. A closing client waits for that during its grace period. Call it
 * before the commit, because a client may close as soon as it sees the result.
 */
export function releaseAfter(
  committing: Promise<unknown>,
  { typeContext: parent, consumer }: TaskWorkerParts,
  groups: readonly Group[],
  signal: AbortSignal,
): Promise<void> {
  const ctx = new OperationContext(parent.store.clock, { signal });
  const release = async (): Promise<void> => {
    for (const { type, id } of groups) await releaseGroup(parent.otherType(type), id, ctx);
  };
  const releasing = committing.then(release, () => undefined);
  const untrack = consumer.track({
    stop: () => releasing,
    interrupt(event, reason): boolean {
      if (event === "longGrace") ctx.cancel(reason);
      return !ctx.isDone;
    },
    holdsMessages: () => false,
    unsettled: () => [],
  });
  return releasing.finally(() => {
    untrack();
    ctx[Symbol.dispose]();
  });
}

async function releaseGroup(typeContext: TaskTypeContext, group: string, ctx: OperationContext): Promise<void> {
  const release = async (ids: readonly string[]): Promise<void> => {
    const tasks = await readTasks(typeContext, ids, false, ctx, true);
    await moveToUsualLease(typeContext, tasks.filter(isHeldMember), ctx);
  };
  try {
    for await (const page of heldMembersOf(typeContext, group, ctx))
      for (const batches of batchesOf(page, CONCURRENT_BATCHES)) await Promise.all(batches.map(release));
  } catch (error) {
    // Neither a full store nor a damaged member may stop the worker.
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
    // A list of late messages names the record's revision, which the move would change.
    const compare = [...unchanged, isAbsent(lateMessagesKey(keys, id))];
    writes.push({ request: { compare, success, failure: [] }, wakeKeys: [] });
  }
  await commitAll(store, writes, ctx);
}
