/**
 * Finds what the former holders of a unique key still do: such a task itself, or one of its descendants that is cancelled
 * and has not ended. A task ends only after it has cancelled the children of its run, so a search from the top misses none.
 * A descendant that nothing has cancelled is meant to continue.
 */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { readNamed } from "../../../../client/kv/multi-read.ts";
import { getOp, prefixRange } from "../../../../client/kv/requests.ts";
import { scanValues } from "../../../../client/kv/value-scan.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import {
  cancelPermitted,
  finishedParents,
  isChildOf,
  parseMarker,
  readMarkers,
} from "../../admin/repair/cancel-descendants.ts";
import { isGroupId, memberIdAt } from "../../format/task/group-format.ts";
import type { TaskReference } from "../../format/task/record.ts";
import { unfinishedOp } from "../../store/steps/groups.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { readFormerHolders } from "../read.ts";

export interface FormerWork {
  readonly task: TaskReference;
  /** The ID of the former holder, if the task is its descendant. */
  readonly ancestor?: string;
  /** Whether it may need a run of the key's own type. */
  readonly needsRun: boolean;
}

/**
 * Returns the first such task, and the entries that nothing needs any more.
 * @param entries at most `HOLDERS_PER_READ`
 * @param completesReplacements cancels the descendants that are left to the replacing client, as those of earlier runs are.
 * That client may not have got to them yet, or may have stopped.
 */
export async function findFormerWork(
  typeContext: TaskTypeContext,
  entries: readonly KeyValue[],
  ctx: OperationContext,
  { completesReplacements = false }: { readonly completesReplacements?: boolean } = {},
): Promise<{ readonly work?: FormerWork; readonly obsolete: readonly KeyValue[] }> {
  const { type } = typeContext;
  const { holders, stale } = await readFormerHolders(typeContext, entries, ctx);
  const obsolete = [...stale];
  const open = holders.find(({ hasEnded }) => hasEnded !== true);
  if (open !== undefined) return { work: { task: { type, id: open.id }, needsRun: open.needsRun }, obsolete };
  for (const { id, replacedBy, entry } of holders) {
    const denied = new Set<string>();
    let task = await cancelledDescendant(typeContext, [id], denied, ctx);
    if (task === undefined && replacedBy !== undefined && completesReplacements) {
      await cancelPermitted(typeContext, [id], new Set(), ctx, false);
      task = await cancelledDescendant(typeContext, [id], denied, ctx);
    }
    if (task !== undefined) return { work: { task, ancestor: id, needsRun: task.type === type }, obsolete };
    obsolete.push(entry);
    if (completesReplacements) for (const each of denied) warnOfDenial(typeContext, each);
  }
  return { obsolete };
}

/** @param denied gets the types that this client may not read */
async function cancelledDescendant(
  typeContext: TaskTypeContext,
  ids: readonly string[],
  denied: Set<string>,
  ctx: OperationContext,
): Promise<TaskReference | undefined> {
  for (const marker of await readMarkers(typeContext, ids, ctx)) {
    const { type, run } = parseMarker(marker);
    const ofChild = type === typeContext.type ? typeContext : typeContext.otherType(type);
    try {
      const id = await cancelledChild(ofChild, run, ctx);
      if (id !== undefined) return { type, id };
      for await (const parents of finishedParents(ofChild, run, ctx)) {
        const children = parents.filter((each) => isChildOf(run, each));
        const found = await cancelledDescendant(ofChild, children, denied, ctx);
        if (found !== undefined) return found;
      }
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      denied.add(type);
    }
  }
  return undefined;
}

/** @param run a run with its continuations, or a group */
async function cancelledChild(
  { store, keys, type }: TaskTypeContext,
  run: string,
  ctx: OperationContext,
): Promise<string | undefined> {
  // The stop comes first, because it is deleted once every member has ended or has a request.
  if (isGroupId(run)) {
    const reads = { stop: getOp(keys.groupStop(run)), open: unfinishedOp({ type, id: run }) };
    const { stop, open } = await readNamed(store, reads, ctx);
    if (stop.kvs.length > 0 && open.kvs[0] !== undefined) return memberIdAt(run, open.kvs[0].key);
  }
  const prefix = keys.cancellation(run);
  for await (const { kvs } of scanValues(store, prefixRange(prefix), { keysOnly: true }, () => ctx.callOptions())) {
    const id = kvs
      .map(({ key }) => run + decodeURIComponent(key.slice(prefix.length)))
      .find((each) => isChildOf(run, each));
    if (id !== undefined) return id;
  }
  return undefined;
}

function warnOfDenial({ store, type }: TaskTypeContext, denied: string): void {
  const subject = `task ${JSON.stringify(type)}: its worker may not read descendants of type ${JSON.stringify(denied)}`;
  logOf(store.clock).warnOnce(
    `${subject}, so a task with a unique key starts without waiting for their cleanups; grant the worker access to that type`,
    "QUORATE_CLEANUP_NOT_AWAITED",
    subject,
    { taskType: type },
  );
}
