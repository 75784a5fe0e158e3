/** The keys that are written when a message enters a queue, and those that are deleted with it. */

import { deleteOp, getOp, isAbsent, prefixEnd } from "../../../client/kv/requests.ts";
import type { WakeHint } from "../../../client/session/combine-writes.ts";
import type { ByteString, Compare, RequestOp } from "../../../shared/wire/kv.ts";
import { isHidden, type Layout } from "../../storage/layout.ts";
import type { Envelope } from "./envelope.ts";

/** The key at which a message is enqueued, with the comparisons and notifications for that write. */
export interface QueueEntry {
  readonly key: ByteString;
  readonly compare: readonly Compare[];
  /** Keys to put with the message: the partition's wake-up key and, for a message group, its marker. */
  readonly wakeKeys: readonly ByteString[];
  /** Passes the message's name to consumers in the wake-up key, so that they can claim it without a scan. */
  readonly wakeHint: WakeHint | null;
  /**
   * Reads the group's last message, which explains a failure of `compare`. Null unless the write appends to a group.
   */
  readonly readLast: RequestOp | null;
}

/**
 * Returns where and how to enqueue a message.
 * @param sequence determines the message's order within its group
 * @param messageId differs from `sequence` only if the message enters its group later, after a delay, replay or
 * conflict
 * @param dueMs when the message is due, in Unix milliseconds, or 0 if it is not delayed
 */
export function entryOf(
  layout: Layout,
  { l: partition, p: priority }: Envelope,
  groupKey: ByteString | null,
  sequence: ByteString,
  messageId: ByteString,
  dueMs: number,
): QueueEntry {
  if (dueMs > 0) {
    return {
      key: layout.delayed(dueMs, messageId),
      compare: [],
      wakeKeys: [layout.wake(partition)],
      wakeHint: null,
      readLast: null,
    };
  }
  if (groupKey === null) {
    const key = layout.message(partition, priority, messageId);
    const wakeKey = layout.wake(partition);
    const messageName = key.slice(layout.ready(partition).length);
    const wakeHint = isHidden(partition) ? null : { key: wakeKey, messageName };
    return { key, compare: [], wakeKeys: [wakeKey], wakeHint, readLast: null };
  }
  const groupPrefix = layout.group(partition, groupKey);
  const end = prefixEnd(groupPrefix);
  return {
    key: `${groupPrefix}${sequence}.${messageId}`,
    compare: [isAbsent(`${groupPrefix}${sequence}`, end)],
    wakeKeys: [layout.wake(partition), layout.groupMarker(partition, groupKey)],
    wakeHint: null,
    readLast: getOp(`${groupPrefix}${sequence}`, { rangeEnd: end, limit: 1, sortOrder: 2, keysOnly: true }),
  };
}

/** Returns the operations that delete a message's attempts key and chunks, but not the message itself. */
export function cleanupOps(layout: Layout, { c: chunks = 0 }: Envelope, messageId: ByteString): readonly RequestOp[] {
  const prefix = layout.chunks(messageId);
  return [deleteOp(layout.attempts(messageId)), ...(chunks === 0 ? [] : [deleteOp(prefix, prefixEnd(prefix))])];
}
