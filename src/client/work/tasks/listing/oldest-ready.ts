/** Finds since when the oldest ready task of a type has been ready, from the first unclaimed message of each priority. */

import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../kv/multi-read.ts";
import { getOp, prefixEnd } from "../../../kv/requests.ts";
import { decodeLenient } from "../../queue/envelope.ts";
import { LOWEST_PRIORITY, messageIdOf } from "../../queue/layout.ts";
import { fieldsOf } from "../state/format.ts";
import { dueAtOf } from "../state/record.ts";
import { readRecords } from "../store/dependencies.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { delayRanges, taskOfMessage } from "./sources.ts";

/** With more claims than this, a running task may be taken for a ready one. */
const MAX_CLAIMS = 10_000;

/** Returns a time in Unix milliseconds, or null if no task is ready. */
export async function oldestReadyTime(
  typeContext: TaskTypeContext,
  now: number,
  ctx: OperationContext,
): Promise<number | null> {
  const { store, keys, layout } = typeContext;
  const first = { keysOnly: true, limit: 1, maxCount: 0 };
  const reads = {
    due: delayRanges(typeContext, now).due.map(({ key, rangeEnd }) => getOp(key, { rangeEnd, ...first })),
    claims: getPrefixOp(keys.claims, { ...first, limit: MAX_CLAIMS }),
  };
  const { due, claims } = await readNamed(store, reads, ctx);
  // Both kinds of delayed message have a prefix of the same length.
  const times = due.flatMap(({ kvs }) => kvs.map(({ key }) => layout.dueOf(key)));
  const heads = await firstUnclaimed(typeContext, claims.kvs, ctx);
  const [oldest] = heads.sort((a, b) => a.createRevision - b.createRevision);
  if (oldest !== undefined) times.push(await readyTimeOf(typeContext, oldest.key, ctx));
  return times.length === 0 ? null : Math.min(...times);
}

/** Takes one request for each priority that is in use, at most. */
async function firstUnclaimed(
  { store, layout }: TaskTypeContext,
  claims: readonly KeyValue[],
  ctx: OperationContext,
): Promise<KeyValue[]> {
  const claimed = new Set(claims.map(({ key }) => messageIdOf(key)));
  const partitions = Array.from({ length: layout.partitions }, (_, partition) => layout.withHidden(partition)).flat();
  let ranges = partitions.map((partition) => ({
    prefix: layout.ready(partition),
    priority: 0,
    limit: 1 + claims.filter(({ key }) => key.startsWith(layout.claims(partition))).length,
  }));
  const heads: KeyValue[] = [];
  while (ranges.length > 0) {
    const reads = ranges.map(({ prefix, priority, limit }) =>
      getOp(`${prefix}${priority}`, { rangeEnd: prefixEnd(prefix), keysOnly: true, limit, maxCount: 0 }),
    );
    const { lists } = await readNamed(store, { lists: reads }, ctx);
    ranges = ranges.flatMap((range, at) => {
      const head = lists[at]?.kvs.find(({ key }) => !claimed.has(messageIdOf(key)));
      if (head === undefined) return [];
      heads.push(head);
      const priority = Number(head.key[range.prefix.length]) + 1;
      return priority <= LOWEST_PRIORITY ? [{ ...range, priority }] : [];
    });
  }
  return heads;
}

async function readyTimeOf(typeContext: TaskTypeContext, key: ByteString, ctx: OperationContext): Promise<number> {
  const { store, type } = typeContext;
  const message = (await readKeys(store, [key], ctx)).get(key);
  const task = message && (await taskOfMessage(typeContext, message, () => ctx.callOptions()));
  // It has finished since it was listed, so the queue is moving.
  if (message === undefined || task === null || task === undefined) return store.clock.wallClock();
  const [record] = await readRecords(store, [{ type, id: task.id }], ctx);
  const { readyAt } = fieldsOf(decodeLenient(key, message.value, 0).envelope);
  return record?.state === "open"
    ? Math.max(readyAt, dueAtOf(record) ?? 0, record.errors?.at(-1)?.failedAt ?? 0)
    : readyAt;
}
