/**
 * Finds the messages of a key's backlog that are admitted before a task whatever the limiter draws. While a task that has
 * yielded is at the front, `../limits/key-limiter.ts` goes by the order of submission or by that of arrival, at random.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { readNamed } from "../../../client/kv/multi-read.ts";
import { getOp } from "../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { decodeLenient } from "../../queue/store/envelope.ts";
import { readValues } from "../../storage/bulk.ts";
import { fieldsOf } from "../format/task/format.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

interface Position {
  /** The prefix of the backlog. */
  readonly backlog: ByteString;
  /** The prefix of the messages with the task's priority. */
  readonly peers: ByteString;
  /** The key that the task's message has in the backlog. */
  readonly own: ByteString;
  /** The first messages before that one, with their values. */
  readonly front: readonly KeyValue[];
}

/** Returns undefined if the order of the keys holds. Otherwise `first` has at most as many messages as `front`. */
export async function certainlyAhead(
  { store }: TaskTypeContext,
  { backlog, peers, own, front }: Position,
  limit: number,
  ctx: OperationContext,
): Promise<{ readonly first: readonly KeyValue[]; readonly count: number } | undefined> {
  if (!front.some(({ key, value }) => fieldsOf(decodeLenient(key, value, 0).envelope).hasYielded)) return undefined;
  const reads = {
    message: getOp(own, { keysOnly: true }),
    earlier: getOp(backlog, { rangeEnd: own, keysOnly: true, limit, maxCount: 0 }),
  };
  const { message, earlier } = await readNamed(store, reads, ctx);
  const arrivedAt = message.kvs[0]?.createRevision ?? Number.POSITIVE_INFINITY;
  const certain = earlier.kvs.filter(({ key, createRevision }) => key < peers || createRevision <= arrivedAt);
  const first = certain.length === 0 ? [] : await readValues(store, certain.slice(0, front.length), ctx);
  return { first, count: certain.length };
}
