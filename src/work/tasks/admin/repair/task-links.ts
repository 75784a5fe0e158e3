/** Reads the dependencies or the parents of unfinished tasks, by which a cancellation is ordered. */

import type { Store } from "../../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import type { OpenLinkKind, TaskLinks } from "../../../../shared/task-order/rounds.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { keysOf } from "../../format/child-outcome.ts";
import { decodeBlocked, decodeRecord } from "../../format/task/format.ts";
import { decodeHead, memberOf } from "../../format/task/group-format.ts";
import type { TaskReference } from "../../format/task/record.ts";

/** A task can list 4,096 dependencies, and the lists of one read must fit in a response. */
const BLOCKED_PER_READ = 8;
const RECORDS_PER_READ = 64;
const CONCURRENT_READS = 8;

interface LinkKey {
  readonly perRead: number;
  readonly keyOf: (task: TaskReference) => ByteString;
  readonly linksIn: (kv: KeyValue, task: TaskReference) => readonly TaskReference[];
}

const DEPENDENCIES: LinkKey = {
  perRead: BLOCKED_PER_READ,
  keyOf: (task) => keysOf(task).blocked(task.id),
  linksIn: ({ key, value }) => decodeBlocked(key, value).after,
};

const PARENTS: LinkKey = {
  perRead: RECORDS_PER_READ,
  keyOf(task) {
    const member = memberOf(task.id);
    return member === undefined ? keysOf(task).record(task.id) : keysOf(task).groupHead(member.group);
  },
  linksIn(kv, task) {
    if (memberOf(task.id) !== undefined) return [decodeHead(kv).parent];
    const record = decodeRecord(kv.key, kv.value);
    return record.state === "open" && record.parent !== undefined ? [record.parent] : [];
  },
};

/** Returns null for a task that has no such key, or that the user may not read. */
export async function readLinks(
  store: Store,
  kind: OpenLinkKind,
  tasks: readonly TaskReference[],
  ctx: OperationContext,
): Promise<(TaskLinks | null)[]> {
  const { perRead, keyOf, linksIn } = kind === "parents" ? PARENTS : DEPENDENCIES;
  const result = new Map<TaskReference, TaskLinks>();
  const read = async (batch: readonly TaskReference[]): Promise<void> => {
    const found = await readKeys(store, [...new Set(batch.map(keyOf))], ctx).catch((error: unknown) => {
      if (hasCode(error, "PERMISSION_DENIED")) return null;
      throw error;
    });
    for (const task of batch) {
      const kv = found?.get(keyOf(task));
      if (kv === undefined) continue;
      let links: TaskLinks["links"] = [];
      try {
        links = linksIn(kv, task);
      } catch (error) {
        // A damaged task must remain cancellable.
        if (!hasCode(error, "MALFORMED")) throw error;
      }
      result.set(task, { createdAt: kv.createRevision, links });
    }
  };
  for (const some of batchesOf(tasks, perRead * CONCURRENT_READS)) {
    // One type for each read, because the user may lack access to some.
    const types = Map.groupBy(some, ({ type }) => type);
    await Promise.all([...types.values()].flatMap((ofType) => batchesOf(ofType, perRead).map(read)));
  }
  return tasks.map((task) => result.get(task) ?? null);
}
