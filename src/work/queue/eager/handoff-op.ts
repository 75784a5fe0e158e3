/** The operation with which a send hands its message to a consumer, in the write that stores it. */

import { comparison, isAbsent, putOp } from "../../../client/kv/requests.ts";
import type { ByteString, Compare, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import { isHidden, type Layout, messageIdOf } from "../../storage/layout.ts";
import type { IdlePartitions } from "../fleet/partitions.ts";

/** A new message that any consumer may claim at once. */
export interface ReadyMessage {
  readonly partition: number;
  readonly key: ByteString;
  readonly value: ByteString;
}

/** A consumer, and the conditions under which a message may be claimed for it. */
interface Recipient {
  readonly consumer: ByteString;
  readonly lease: LeaseId;
  readonly compare: readonly Compare[];
}

/** Returns comparisons that hold if the queue is not paused and no other message is waiting for the consumer. */
export function idleConditions(layout: Layout, { revision, partitions }: IdlePartitions): readonly Compare[] {
  const compare = [isAbsent(layout.paused)];
  // One comparison covers adjacent partitions.
  for (const first of partitions.filter((partition) => !partitions.includes(partition - 1))) {
    let end = first + 1;
    while (partitions.includes(end)) end++;
    compare.push(comparison(layout.wake(first), { modRevision: revision + 1 }, "<", layout.wake(end)));
  }
  return compare;
}

/** Returns an operation that claims the message and applies `extraOps` or, if a condition fails, puts the wake-up key. */
export function handoffOp(
  layout: Layout,
  { partition, key }: ReadyMessage,
  { consumer, lease, compare }: Recipient,
  extraOps: readonly RequestOp[],
): RequestOp {
  const success = [putOp(layout.claim(partition, messageIdOf(key)), consumer, lease), ...extraOps];
  // A wake-up can name only the messages of a visible partition.
  const failure = [putOp(layout.wake(partition), isHidden(partition) ? "" : key.slice(layout.ready(partition).length))];
  return { type: "txn", request: { compare, success, failure } };
}
