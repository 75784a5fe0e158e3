/**
 * Moves delayed messages into their partitions when they are due. Any consumer may try, and the transaction lets only
 * one succeed.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { keyPart } from "../../../client/kv/names.ts";
import { encodeKeyTime, OrderedIds } from "../../../client/kv/ordered-ids.ts";
import { deleteOp, getOp, isCreatedAt, putOp, rangeAt, rangeRequest } from "../../../client/kv/requests.ts";
import type { TxnBatcher, WriteResult } from "../../../client/session/txn-batcher.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import type { FailureLog } from "../../handlers/failure-log.ts";
import { formatGuard } from "../../storage/format-version.ts";
import { type Layout, messageIdOf, sequenceOf } from "../../storage/layout.ts";
import { entryOf, type QueueEntry } from "./entry.ts";
import { decodeLenient, encodeStored } from "./envelope.ts";
import { returnTicketOps } from "./return-ticket.ts";

const MAX_BATCH = 32;
/** How long `promoteAll` may keep a consumer from claiming, in ms. */
const PROMOTION_BUDGET_MS = 1_000;

/** Promotes due messages until a batch is not full, or for `PROMOTION_BUDGET_MS`. */
export async function promoteAll(
  layout: Layout,
  batcher: TxnBatcher,
  failureLog: FailureLog,
  ctx: OperationContext,
): Promise<void> {
  const { store } = batcher.session;
  const deadline = store.clock.now() + PROMOTION_BUDGET_MS;
  for (let moved = MAX_BATCH; moved === MAX_BATCH && store.clock.now() < deadline;) {
    moved = await promote(layout, batcher, failureLog, ctx);
  }
}

/**
 * Promotes up to `MAX_BATCH` due messages, and dead-letters malformed ones. Returns how many messages this call moved.
 */
export async function promote(
  layout: Layout,
  batcher: TxnBatcher,
  failureLog: FailureLog,
  ctx: OperationContext,
): Promise<number> {
  const { store } = batcher.session;
  const from = layout.allDelayed;
  const rangeEnd = `${from}${encodeKeyTime(store.clock.wallClock() + 1)}`;
  // Use a session read, because all consumers make this read at the same time. A stale result is safe, because the
  // transaction checks each message again.
  const call = { ...ctx.callOptions(), consistency: "session" } as const;
  const { kvs } = await ctx.race(store.range(rangeRequest(from, { rangeEnd, limit: MAX_BATCH, maxCount: 0 }), call));
  const orderedIds = new OrderedIds(store);
  const moves = kvs.map(async (kv) => {
    const messageId = messageIdOf(kv.key);
    const { decodeError, ...stored } = decodeLenient(kv.key, kv.value, 0);
    const { envelope } = stored;
    // The message of a task goes to a worker, which also fails the task.
    if (decodeError !== null && !layout.hasHidden) {
      const dead = {
        reason: `the message cannot be read: ${String(decodeError)}`,
        at: store.clock.wallClock(),
        attempts: 0,
      };
      const value = encodeStored({ ...stored, envelope: { ...envelope, dead } });
      const success = [deleteOp(kv.key), putOp(layout.dead(messageId), value)];
      const compare = [isCreatedAt(kv.key, kv.createRevision)];
      const { succeeded } = await batcher.add({
        guard: formatGuard(layout),
        request: { compare, success, failure: [] },
      });
      const failure = { id: messageId, attempt: 0, reason: dead.reason };
      if (succeeded) failureLog.report("message", failure);
      return succeeded;
    }
    const groupKey = envelope.k === undefined ? null : keyPart(envelope.k, "a message's key");
    // A task's queue time starts when it is due, and its worker reads only the message.
    const ready = { ...envelope, r: layout.dueOf(kv.key) };
    const value = layout.hasHidden && decodeError === null ? encodeStored({ ...stored, envelope: ready }) : kv.value;
    for (;;) {
      const entry = entryOf(layout, envelope, groupKey, orderedIds.next(), messageId, 0);
      const result = await batcher.add({
        guard: formatGuard(layout),
        request: {
          compare: [isCreatedAt(kv.key, kv.createRevision), ...entry.compare],
          success: [deleteOp(kv.key), putOp(entry.key, value), ...returnTicketOps(layout, envelope, messageId)],
          failure: conflictReads(kv.key, entry),
        },
        wakeKeys: entry.wakeKeys,
        wakeHint: entry.wakeHint,
      });
      if (result.succeeded) return true;
      if (!advancePastConflict(result, orderedIds)) return false;
    }
  });
  return (await Promise.all(moves)).filter(Boolean).length;
}

/**
 * Returns the reads that show why a move from `from` into a message group failed. Returns none for an ungrouped
 * message.
 */
export function conflictReads(from: ByteString, { readLast }: QueueEntry): readonly RequestOp[] {
  return readLast === null ? [] : [getOp(from, { keysOnly: true }), readLast];
}

/**
 * Returns true if the move failed because the message group already has a later sequence number, from a client whose
 * clock is ahead. Advances `orderedIds` past that number, so that the retry succeeds without waiting for the local
 * clock.
 */
export function advancePastConflict({ responses }: WriteResult, orderedIds: OrderedIds): boolean {
  if (responses === null || responses.length === 0 || rangeAt(responses, 0).kvs.length === 0) return false;
  const later = rangeAt(responses, 1).kvs[0];
  if (later === undefined) return false;
  orderedIds.seen(sequenceOf(later.key));
  return true;
}
