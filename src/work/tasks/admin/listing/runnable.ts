/**
 * Counts the tasks that more workers would start now:
 *
 *     ready tasks − those of paused keys + for each key, as much of its backlog as its limits allow
 */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../../client/kv/multi-read.ts";
import { ORDERED_ID_LENGTH } from "../../../../client/kv/ordered-ids.ts";
import { getOp, prefixEnd } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue, RangeResult, RequestOp } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { decodeSlot } from "../../format/task/format.ts";
import { admitsAtOnce } from "../../store/options/options.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { readTypeCapacity } from "../../store/type-usage.ts";
import { type KeyCapacities, readKeyCapacities } from "./key-capacity.ts";
import { oldestReadyTime, readyTimeOf } from "./oldest-ready.ts";

/** The tasks that lack only a worker, whether they are `ready` or `blockedByKey`. A pause of the whole type is ignored. */
export interface RunnableTasks {
  /** How many could start now within `perType` and their keys' pauses, concurrency and rates. */
  readonly count: number;
  /**
   * How long the oldest has waited, or null if there is none.
   *
   * It is the wait in the current stage, which can include a pause that has ended. While a worker runs, a backlog that
   * exceeds its key's limits does not add to it.
   */
  readonly oldestMs: number | null;
  /**
   * False if there were too many keys to examine, or their limits are unknown. The numbers are then usually too low.
   *
   * The limits are unknown until a worker has stored its settings.
   */
  readonly isExact: boolean;
}

/** What `countStages` has found. Times are in Unix milliseconds, and infinite if there is no such task. */
export interface StageTotals {
  readonly now: number;
  readonly ready: number;
  readonly readyAt: number;
  readonly wokenAt: number;
  readonly blockedByKey: number;
  /** Where the store may stop counting a range, and whether it has. */
  readonly maxCount: number;
  readonly isCutOff: boolean;
}

interface Part {
  readonly count: number;
  readonly since: number;
  readonly isExact: boolean;
}

const MAX_BACKLOGS = 2_000;
/** The most paused keys, and the most admitted tasks of them, that are examined. */
const MAX_PAUSED = 500;
/** etcd allows 128 operations in a transaction. */
const READS_PER_REQUEST = 125;
const NEVER = Number.POSITIVE_INFINITY;

export async function countRunnable(
  typeContext: TaskTypeContext,
  totals: StageTotals,
  ctx: OperationContext,
): Promise<RunnableTasks> {
  const { now, ready, readyAt, blockedByKey, isCutOff } = totals;
  if (ready + blockedByKey === 0) return sumOf([], now, !isCutOff);
  try {
    const capacities = await readKeyCapacities(typeContext, now, ctx);
    const [capacity, ...parts] = await Promise.all([
      readTypeCapacity(typeContext, ctx),
      inQueue(typeContext, totals, capacities, ctx),
      inBacklogs(typeContext, totals, capacities, ctx),
    ]);
    return sumOf(parts, now, capacities.isComplete && !isCutOff, capacity);
  } catch (error) {
    // The other numbers of `stages()` do not depend on these keys.
    if (!hasCode(error, "PERMISSION_DENIED", "MALFORMED")) throw error;
    return sumOf([{ count: ready, since: readyAt, isExact: false }], now, false);
  }
}

function sumOf(
  parts: readonly Part[],
  now: number,
  isComplete: boolean,
  capacity: number = Number.POSITIVE_INFINITY,
): RunnableTasks {
  const count = Math.min(
    capacity,
    parts.reduce((sum, part) => sum + part.count, 0),
  );
  const oldestMs = count === 0 ? null : Math.round(now - Math.min(now, ...parts.map(({ since }) => since)));
  return { count, oldestMs, isExact: isComplete && parts.every(({ isExact }) => isExact) };
}

/** The ready tasks, without those of paused keys, and those that are due but have yet to pass their key's limits. */
async function inQueue(
  typeContext: TaskTypeContext,
  { now, ready, readyAt, wokenAt }: StageTotals,
  { waiting, paused, defaults, hasWorker }: KeyCapacities,
  ctx: OperationContext,
): Promise<Part> {
  const queued = ready - waiting.reduce((sum, { dueTimes }) => sum + dueTimes.length, 0);
  if (queued <= 0) return { count: 0, since: NEVER, isExact: true };
  const { claimKeys, isComplete } = await admittedTasks(typeContext, paused, ctx);
  const count = Math.max(0, queued - claimKeys.length);
  // Without a slot or a ticket, only a worker finds a paused key's tasks (`../../limits/paused-keys.ts`).
  const mayHideSome = paused.length > 0 && (defaults === null || (!hasWorker && admitsAtOnce(defaults)));
  const since =
    count === ready ? readyAt : Math.min(wokenAt, (await oldestReadyTime(typeContext, now, ctx, claimKeys)) ?? NEVER);
  return { count, since, isExact: isComplete && !mayHideSome };
}

/** Finds the unclaimed messages in the queue that the slots and tickets of these keys locate. */
async function admittedTasks(
  typeContext: TaskTypeContext,
  limitKeys: readonly ByteString[],
  ctx: OperationContext,
): Promise<{ readonly claimKeys: readonly ByteString[]; readonly isComplete: boolean }> {
  const { keys, layout } = typeContext;
  const prefixes = limitKeys.slice(0, MAX_PAUSED).flatMap((each) => [keys.slots(each), keys.ticket(each, "")]);
  const listings = prefixes.map((prefix) => getPrefixOp(prefix, { limit: MAX_PAUSED + 1, maxCount: 0 }));
  const listed = (await readAll(typeContext, listings, ctx)).flatMap(({ kvs }) => kvs);
  const claimByMessage = new Map(
    listed
      .flatMap((kv) => decodeSlot(kv) ?? [])
      .map(({ partition, priority, messageId }) => [
        layout.message(partition, priority, messageId),
        layout.claim(partition, messageId),
      ]),
  );
  const pairs = [...claimByMessage].slice(0, MAX_PAUSED);
  const reads = pairs.flat().map((key) => getOp(key, { keysOnly: true }));
  const existing = new Set((await readAll(typeContext, reads, ctx)).map(({ kvs }) => kvs[0]?.key));
  return {
    claimKeys: pairs.flatMap(([message, claim]) => (existing.has(message) && !existing.has(claim) ? [claim] : [])),
    isComplete: Math.max(limitKeys.length, listed.length) <= MAX_PAUSED,
  };
}

async function inBacklogs(
  typeContext: TaskTypeContext,
  { blockedByKey, maxCount, isCutOff }: StageTotals,
  { waiting, defaults, hasWorker, isComplete }: KeyCapacities,
  ctx: OperationContext,
): Promise<Part> {
  const limited = waiting.filter(({ free }) => Number.isFinite(free));
  const open = waiting.filter(({ free }) => free > 0);
  // If all limited keys are examined, the rest of the total belongs to keys without limits.
  const derivesRest = open.length > MAX_BACKLOGS && limited.length < MAX_BACKLOGS && isComplete && !isCutOff;
  const ordered = derivesRest ? [...new Set([...limited, ...open])] : open;
  const [examined, rest] = [ordered.slice(0, MAX_BACKLOGS), ordered.slice(MAX_BACKLOGS)];
  const reads = examined.map(({ limitKey, free }) =>
    getPrefixOp(typeContext.keys.keyed(limitKey), {
      keysOnly: true,
      limit: 1,
      maxCount: derivesRest ? maxCount : Math.min(maxCount, free + 1),
    }),
  );
  const backlogs = await readAll(typeContext, reads, ctx);
  const aged: RangeResult[] = [];
  let [count, since, unseen] = [0, NEVER, blockedByKey];
  for (const [at, { free, dueTimes }] of examined.entries()) {
    const backlog = backlogs[at] as RangeResult;
    const length = backlog.count + dueTimes.length;
    unseen -= backlog.count;
    count += Math.min(length, free);
    // A backlog that exceeds its key's capacity has waited for the limits. Its tasks age once a worker admits them.
    if (free === 0 || (length > free && hasWorker)) continue;
    aged.push(backlog);
    since = Math.min(since, dueTimes[0] ?? NEVER);
  }
  count += Math.max(0, derivesRest ? unseen : Math.min(unseen, rest.length));
  const oldest = await oldestMessage(typeContext, aged, ctx);
  if (oldest !== undefined) since = Math.min(since, (await readyTimeOf(typeContext, oldest.key, ctx)).at);
  return { count, since, isExact: rest.length === 0 && (defaults !== null || waiting.length === 0) };
}

/** Returns the message that entered its backlog first, among the first ones of each key and priority. */
async function oldestMessage(
  typeContext: TaskTypeContext,
  backlogs: readonly RangeResult[],
  ctx: OperationContext,
): Promise<KeyValue | undefined> {
  const heads = backlogs.flatMap(({ kvs }) => kvs);
  for (let last = backlogs.flatMap(({ kvs, count }) => (count > 1 ? kvs : [])); last.length > 0;) {
    const reads = last.map(({ key }) => {
      const rangeEnd = prefixEnd(key.slice(0, key.lastIndexOf("/") + 1));
      // Message IDs start with a hexadecimal digit.
      const nextPriority = `${key.slice(0, -ORDERED_ID_LENGTH)}g`;
      return getOp(nextPriority > key ? nextPriority : `${key}\0`, { rangeEnd, keysOnly: true, limit: 1, maxCount: 0 });
    });
    last = (await readAll(typeContext, reads, ctx)).flatMap(({ kvs }) => kvs);
    heads.push(...last);
  }
  return heads.sort((a, b) => a.createRevision - b.createRevision)[0];
}

async function readAll(
  { store }: TaskTypeContext,
  reads: readonly RequestOp[],
  ctx: OperationContext,
): Promise<RangeResult[]> {
  const results: RangeResult[] = [];
  for (const batch of batchesOf(reads, READS_PER_REQUEST))
    results.push(...(await readNamed(store, { batch }, ctx)).batch);
  return results;
}
