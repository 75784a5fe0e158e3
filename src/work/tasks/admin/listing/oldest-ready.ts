/** Finds since when the oldest ready task of a type has been ready, from the first unclaimed message of each priority. */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../../client/kv/multi-read.ts";
import { getOp, prefixEnd } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { attemptCountOf, wasHandedBack } from "../../../queue/store/attempt-count.ts";
import { decodeLenient } from "../../../queue/store/envelope.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { LOWEST_PRIORITY, messageIdOf } from "../../../storage/layout.ts";
import { fieldsOf } from "../../format/task/format.ts";
import { dueAtOf } from "../../format/task/record.ts";
import { readRecords } from "../../store/dependencies.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { delayRanges, taskOfMessage } from "./sources.ts";

/** With more claims than this, a running task may be taken for a ready one. */
export const MAX_CLAIMS = 10_000;
/** How many interrupted tasks are passed over to find one that has waited behind them. */
const MAX_INTERRUPTED = 500;
const COUNTS_PER_READ = 100;

/**
 * Returns a time in Unix milliseconds, or null if no task is ready.
 * @param heldBack the claim keys of messages to pass over. With it, due tasks that must pass limits are left out too.
 */
export async function oldestReadyTime(
  typeContext: TaskTypeContext,
  now: number,
  ctx: OperationContext,
  heldBack?: readonly ByteString[],
): Promise<number | null> {
  const { store, keys, layout } = typeContext;
  const first = { keysOnly: true, limit: 1, maxCount: 0 };
  const dueRanges = delayRanges(typeContext, now).due.filter(({ key }) => !heldBack || key !== keys.allDelayedKeyed);
  const reads = {
    due: dueRanges.map(({ key, rangeEnd }) => getOp(key, { rangeEnd, ...first })),
    claims: getPrefixOp(keys.claims, { ...first, limit: MAX_CLAIMS }),
  };
  const { due, claims } = await readNamed(store, reads, ctx);
  // Both kinds of delayed message have a prefix of the same length.
  const times = due.flatMap(({ kvs }) => kvs.map(({ key }) => layout.dueOf(key)));
  const skipped = [...claims.kvs.map(({ key }) => key), ...(heldBack ?? [])];
  const [oldest] = await firstUnclaimed(typeContext, skipped, 1, ctx);
  const head = oldest && (await readyTimeOf(typeContext, oldest.key, ctx));
  if (head !== undefined) times.push(head.at);
  // A task keeps its position in the queue while it runs, so those behind it may have waited longer.
  const behind = head?.hasRun === true ? await firstNotRun(typeContext, skipped, ctx) : undefined;
  if (behind !== undefined) times.push((await readyTimeOf(typeContext, behind.key, ctx)).at);
  return times.length === 0 ? null : Math.min(...times);
}

/** Returns up to `depth` messages of each partition and priority, oldest first. Takes one request per priority in use. */
async function firstUnclaimed(
  { store, layout }: TaskTypeContext,
  claims: readonly ByteString[],
  depth: number,
  ctx: OperationContext,
): Promise<KeyValue[]> {
  const claimed = new Set(claims.map(messageIdOf));
  const partitions = Array.from({ length: layout.partitions }, (_, partition) => layout.withHidden(partition)).flat();
  let ranges = partitions.map((partition) => ({
    prefix: layout.ready(partition),
    priority: 0,
    limit: depth + claims.filter((key) => key.startsWith(layout.claims(partition))).length,
  }));
  const heads: KeyValue[] = [];
  while (ranges.length > 0) {
    const reads = ranges.map(({ prefix, priority, limit }) =>
      getOp(`${prefix}${priority}`, { rangeEnd: prefixEnd(prefix), keysOnly: true, limit, maxCount: 0 }),
    );
    const { lists } = await readNamed(store, { lists: reads }, ctx);
    ranges = ranges.flatMap((range, at) => {
      const found = lists[at]?.kvs.filter(({ key }) => !claimed.has(messageIdOf(key))).slice(0, depth) ?? [];
      const head = found.at(-1);
      if (head === undefined) return [];
      heads.push(...found);
      const priority = Number(head.key[range.prefix.length]) + 1;
      return priority <= LOWEST_PRIORITY ? [{ ...range, priority }] : [];
    });
  }
  return heads.sort((a, b) => a.createRevision - b.createRevision);
}

async function firstNotRun(
  typeContext: TaskTypeContext,
  claims: readonly ByteString[],
  ctx: OperationContext,
): Promise<KeyValue | undefined> {
  const countKey = ({ key }: KeyValue): ByteString => typeContext.layout.attempts(messageIdOf(key));
  const messages = await firstUnclaimed(typeContext, claims, MAX_INTERRUPTED, ctx);
  for (const batch of batchesOf(messages.slice(0, MAX_INTERRUPTED), COUNTS_PER_READ)) {
    const counts = await readKeys(typeContext.store, batch.map(countKey), ctx);
    const found = batch.find((message) => message.version === 1 && !isCounted(counts.get(countKey(message))));
    if (found !== undefined) return found;
  }
  return undefined;
}

/** Whether the last run of a message has used an attempt, by failing or with its worker's crash. */
function isCounted(count: KeyValue | undefined): count is KeyValue {
  return count !== undefined && attemptCountOf(count) > 0 && !wasHandedBack(count);
}

export async function readyTimeOf(
  typeContext: TaskTypeContext,
  key: ByteString,
  ctx: OperationContext,
): Promise<{ at: number; hasRun: boolean }> {
  const { store, type, layout } = typeContext;
  const countKey = layout.attempts(messageIdOf(key));
  const found = await readKeys(store, [key, countKey], ctx);
  const [message, count] = [found.get(key), found.get(countKey)];
  const task = message && (await taskOfMessage(typeContext, message, () => ctx.callOptions()));
  // It has finished since it was listed, so the queue is moving.
  if (message === undefined || task === null || task === undefined)
    return { at: store.clock.wallClock(), hasRun: false };
  const [record] = await readRecords(store, [{ type, id: task.id }], ctx);
  const { readyAt } = fieldsOf(decodeLenient(key, message.value, 0).envelope);
  if (record?.state !== "open") return { at: readyAt, hasRun: false };
  const failure = record.errors?.at(-1);
  const at = Math.max(readyAt, dueAtOf(record) ?? 0, failure?.failedAt ?? 0);
  // A holder that gives a task up rewrites its message.
  const isRewritten = message.version > 1;
  if (!isCounted(count)) return { at, hasRun: isRewritten };
  const hasEndTime =
    failure?.attempt === attemptCountOf(count) || (isRewritten && message.modRevision >= count.modRevision);
  if (!hasEndTime) return { at: crashSeenAt(typeContext, count), hasRun: true };
  return { at, hasRun: isRewritten || at > readyAt };
}

/** The expiry of a lease leaves no time in the store. */
function crashSeenAt({ store, state }: TaskTypeContext, { modRevision: revision }: KeyValue): number {
  if (state.lastCrash?.revision !== revision) state.lastCrash = { revision, seenAt: store.clock.wallClock() };
  return state.lastCrash.seenAt;
}
