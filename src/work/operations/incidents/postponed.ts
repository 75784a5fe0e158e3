/**
 * Finds the postponed tasks of a type without an index. A worker tries such a task again within 30 s, so it is either due
 * soon or in the queue, where tasks with steps have their own partitions. Finished and sleeping tasks are never read.
 */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { KeyRange } from "../../../client/kv/list-and-watch.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { prefixEnd } from "../../../client/kv/requests.ts";
import { batchesOf } from "../../storage/bulk.ts";
import { hiddenPartition } from "../../storage/layout.ts";
import { scanRange } from "../../tasks/admin/listing/record-scan.ts";
import { delayRanges, taskOfMessage } from "../../tasks/admin/listing/sources.ts";
import { decodeRecord } from "../../tasks/format/task/format.ts";
import type { OpenRecord, StoredPostponement } from "../../tasks/format/task/record.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";

interface Known extends StoredPostponement {
  readonly messageId: string;
  readonly seenAt: number;
}

export interface PostponedTasks {
  readonly byId: ReadonlyMap<string, StoredPostponement>;
  readonly isLowerBound: boolean;
}

const MAX_DELAY_MS = 31_000;
/** A range is given up after this many tasks in a row that are not postponed. */
const MAX_MISSES = 200;
const MAX_FOUND = 1_000;
const PAGE_SIZE = 100;
/** A worker clears the postponement for the 5 s or so in which it tries a task again. */
const RECHECK_MS = 15_000;
/** A tentative postponement counts once no worker has taken the task for this long. */
const OVERDUE_MS = 10_000;
/** A service has asked the workers to wait, which the overview shows as an outage. */
const BACKPRESSURE = new Set(["UNAVAILABLE", "ENDPOINT_BUSY"]);

/** By client, then by type: the result of the last search. */
const memories = new WeakMap<Store, Map<string, ReadonlyMap<string, Known>>>();

/** Returns the ranges of messages in which a postponed task can be. */
export function postponedRanges(typeContext: TaskTypeContext, now: number): KeyRange[] {
  const { keys, layout } = typeContext;
  const withSteps = { key: layout.ready(hiddenPartition(0)), rangeEnd: prefixEnd(keys.readyMessages) };
  return [...delayRanges(typeContext, now + MAX_DELAY_MS).due, withSteps];
}

/** @param ranges those of `postponedRanges` that have keys */
export async function findPostponed(
  typeContext: TaskTypeContext,
  ranges: readonly KeyRange[],
  ctx: OperationContext,
): Promise<PostponedTasks> {
  const { store, keys, type } = typeContext;
  const memory = memories.get(store) ?? new Map<string, ReadonlyMap<string, Known>>();
  memories.set(store, memory);
  const [before, byId, examined] = [memory.get(type), new Map<string, Known>(), new Set<string>()];
  const now = store.clock.wallClock();

  const examine = async (ids: readonly string[]): Promise<void> => {
    const unread = ids.filter((id) => !examined.has(id) && examined.add(id));
    if (unread.length === 0) return;
    const records = await readKeys(
      store,
      unread.map((id) => keys.record(id)),
      ctx,
    );
    for (const id of unread) {
      const kv = records.get(keys.record(id));
      const record = kv && decodeRecord(kv.key, kv.value);
      const known = record?.state === "open" ? judge(record, before?.get(id), now) : undefined;
      if (known !== undefined) byId.set(id, known);
    }
  };
  await Promise.all(batchesOf([...(before?.keys() ?? [])], PAGE_SIZE).map(examine));
  let isLowerBound = false;
  for (const range of ranges) {
    let misses = 0;
    for await (const { kvs } of scanRange(store, range, { maxPage: PAGE_SIZE }, () => ctx.callOptions())) {
      if (misses >= MAX_MISSES || byId.size >= MAX_FOUND) {
        isLowerBound = true;
        break;
      }
      const tasks = await Promise.all(kvs.map((kv) => taskOfMessage(typeContext, kv, () => ctx.callOptions())));
      const ids = tasks.flatMap((task) => task?.id ?? []);
      await examine(ids);
      misses = ids.some((id) => byId.has(id)) ? 0 : misses + kvs.length;
    }
  }
  if (byId.size === 0) memory.delete(type);
  else memory.set(type, byId);
  return { byId, isLowerBound };
}

function judge(
  { postponed, messageId, waits, dueMs = 0 }: OpenRecord,
  known: Known | undefined,
  now: number,
): Known | undefined {
  if (postponed === undefined) {
    const isBeingTried = known?.messageId === messageId && waits === undefined && dueMs <= now;
    return isBeingTried && now - known.seenAt < RECHECK_MS ? known : undefined;
  }
  if (BACKPRESSURE.has(postponed.code) || (postponed.isTentative === true && now < dueMs + OVERDUE_MS))
    return undefined;
  return { ...postponed, messageId, seenAt: now };
}
