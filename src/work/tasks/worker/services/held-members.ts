/**
 * Deletes the done members that were retained for a parent which has ended.
 *
 * A member with a result gets a lease of 14 days and the mark `isHeld`, so it outlasts a long wait of its parent even while
 * no worker runs. Once the parent is cancelled or gone, each such member is deleted when its usual retention is over.
 * A parent that succeeds moves its members to the usual lease; see `../attempt/released-members.ts`.
 */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { prefixRange } from "../../../../client/kv/requests.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { removal } from "../../admin/changes/remove.ts";
import { scanRange } from "../../admin/listing/record-scan.ts";
import type { StoredTask } from "../../format/stage.ts";
import { decodeRecord, knownHistory } from "../../format/task/format.ts";
import { memberPrefixOf } from "../../format/task/group-format.ts";
import { DEFAULT_KEEP_MS } from "../../store/options/type-settings.ts";
import { changeTasks, TASKS_PER_CHANGE, type TaskChange } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The least time between two scans of one group. */
const RESCAN_MS = 3_600_000;

interface Scan {
  /** When the group needs the next one, in Unix milliseconds. */
  readonly nextAt: number;
  readonly isOrphaned: boolean;
}

export class HeldMembers {
  readonly #typeContext: TaskTypeContext;
  /** By the ID of the group: those that this sweep has seen, and those of the one before. */
  #scans = new Map<string, Scan>();
  #earlier = new Map<string, Scan>();

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
  }

  /** Forgets the groups that no longer exist. */
  onSwept(): void {
    [this.#earlier, this.#scans] = [this.#scans, new Map()];
  }

  /**
   * Deletes the members that are due. Returns true if it has just found that no held one remains.
   * @param isOrphaned whether the group waits only for that to be deleted itself
   */
  async release(group: string, isOrphaned: boolean, ctx: OperationContext): Promise<boolean> {
    const now = this.#typeContext.store.clock.wallClock();
    const last = this.#scans.get(group) ?? this.#earlier.get(group);
    if (last?.isOrphaned === isOrphaned && now < last.nextAt) {
      this.#scans.set(group, last);
      return false;
    }
    const dueAt = await this.#deleteDue(group, now, ctx);
    // A member that finishes after this scan is due no sooner than that.
    const nextAt = Math.max(now + RESCAN_MS, Math.min(dueAt, now + DEFAULT_KEEP_MS.done));
    const isEmpty = dueAt === Number.POSITIVE_INFINITY;
    if (!(isEmpty && isOrphaned)) this.#scans.set(group, { nextAt, isOrphaned });
    return isEmpty;
  }

  /** Returns when the first of the remaining held members is due. */
  async #deleteDue(group: string, now: number, ctx: OperationContext): Promise<number> {
    const typeContext = this.#typeContext;
    let firstDueAt = Number.POSITIVE_INFINITY;
    const change: TaskChange = (task) => {
      if (!isHeldMember(task)) return null;
      const dueAt = (knownHistory(task.record, task.history).finishedAt ?? now) + DEFAULT_KEEP_MS.done;
      if (dueAt <= now) return removal(typeContext, task, ctx);
      firstDueAt = Math.min(firstDueAt, dueAt);
      return null;
    };
    for await (const page of heldMembersOf(typeContext, group, ctx))
      for (const ids of page) await changeTasks(typeContext, ids, change, ctx);
    return firstDueAt;
  }
}

/** Yields the IDs of a group's members that may be held, in pages of batches. */
export async function* heldMembersOf(
  { store, keys }: TaskTypeContext,
  group: string,
  ctx: OperationContext,
): AsyncGenerator<(readonly string[])[], void, undefined> {
  const range = prefixRange(keys.record(memberPrefixOf(group)));
  for await (const { kvs } of scanRange(store, range, { state: "done" }, () => ctx.callOptions())) {
    const ids = kvs.filter(mayBeHeld).map(({ key }) => textOfPart(key.slice(keys.records.length)));
    yield batchesOf(ids, TASKS_PER_CHANGE);
  }
}

export function isHeldMember({ record, history }: StoredTask): boolean {
  return record.state === "done" && knownHistory(record, history).isHeld === true;
}

function mayBeHeld({ key, value }: KeyValue): boolean {
  try {
    const record = decodeRecord(key, value);
    return record.state === "done" && (record.history === undefined || record.history.isHeld === true);
  } catch (error) {
    // A damaged member must not stop the sweep. Its lease deletes it.
    if (hasCode(error, "MALFORMED")) return false;
    throw error;
  }
}
