/**
 * Delivers the messages of a claimed message group one at a time, in order, until the group is empty,
 * `MAX_MESSAGES_PER_CLAIM` have been processed, the claim is lost, or the consumer stops receiving.
 *
 *     claimed ─▶ read ─▶ claim message ─▶ deliver ─▶ removed ─▶ next message …
 *                              ▲             │
 *                              └─── retry ───┘
 *
 * At the end, the claim and the group's marker are deleted by a transaction that checks that the group is still empty.
 */

import type { KeyValue } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { deleteOp, getOp, isAbsent, isCreatedAt, prefixRange, rangeRequest } from "../../kv/requests.ts";
import { type ClaimedCount, claimCountOp, readPriorCount } from "./attempt-count.ts";
import type { ClaimedGroup } from "./claimer.ts";
import type { Settlement, StoredMessage } from "./delivery-parts.ts";
import { decodeLenient } from "./envelope.ts";
import { type Layout, messageIdOf } from "./layout.ts";

const PAGE_SIZE = 16;
/** The claim is released after this many messages, so that other groups are not starved. */
const MAX_MESSAGES_PER_CLAIM = 64;

/** An attempt to deliver the first message of a group. */
export interface GroupAttempt {
  readonly message: StoredMessage;
  readonly count: ClaimedCount;
  /** Fencing token, greater than that of every earlier attempt. A start write replaces it. */
  readonly fence: number;
}

/** The consumer that receives the messages of a group. */
export interface GroupReceiver {
  /** Delivers one message, and calls the `ended` callback when the attempt ends. */
  deliver(attempt: GroupAttempt, ended: (ended: Settlement) => void): Promise<void>;
  /** Whether the consumer has stopped accepting messages. */
  isClosing(): boolean;
  /** Called when the group starts to wait out a retry delay. Other messages may use its prefetch slot meanwhile. */
  park(): void;
  /** Called after the retry delay. Returns false if no prefetch slot is free, in which case the group is released. */
  tryUnpark(): boolean;
  /**
   * Delays a last attempt as `last-attempts.ts` describes, and returns a function that ends its slot. Returns null for
   * other attempts.
   */
  isolate(message: StoredMessage, count: ClaimedCount): Promise<(() => void) | null>;
  /** Runs the write that precedes a delivery, and tells it whether a handler is free. */
  fetch<T>(write: (startsAtOnce: boolean) => Promise<T>): Promise<T>;
}

/** Delivers the group's messages, and finishes when the group's claim is released or lost. */
export async function runGroup(
  store: Store,
  layout: Layout,
  group: ClaimedGroup,
  receiver: GroupReceiver,
): Promise<void> {
  const { claim, partition, groupKey } = group;
  const { key, rangeEnd } = prefixRange(layout.group(partition, groupKey));
  using ctx = new OperationContext(store.clock, {}, claim);
  let count = 0;
  let endIsolation = null as (() => void) | null;
  try {
    while (claim.held) {
      const kvs = await ctx.race(claim.read(rangeRequest(key, { rangeEnd, limit: PAGE_SIZE, maxCount: 0 })));
      for (const kv of kvs) {
        // Stop at the first message that remains in the group, so that later messages do not overtake it.
        if (receiver.isClosing() || count >= MAX_MESSAGES_PER_CLAIM || !(await deliverUntilRemoved(kv))) return;
        count += 1;
      }
      if (receiver.isClosing() || count >= MAX_MESSAGES_PER_CLAIM) return;
      if (kvs.length < PAGE_SIZE && (await releaseIfEmpty())) return;
    }
  } finally {
    endIsolation?.();
    // Always release the claim. Otherwise it would block the group until the session ends.
    await claim.drop([layout.wake(partition)]);
  }

  async function releaseIfEmpty(): Promise<boolean> {
    const markerKey = layout.groupMarker(partition, groupKey);
    const request = {
      compare: [isAbsent(key, rangeEnd)],
      success: [claim.releaseOp, deleteOp(markerKey)],
      failure: [getOp(claim.key, { keysOnly: true })],
    };
    const { succeeded } = await claim.write({ request });
    if (succeeded) claim.end();
    return succeeded;
  }

  /**
   * Returns true once the message is removed, or false if this consumer stops delivering it and the group must be
   * released.
   */
  async function deliverUntilRemoved(kv: KeyValue): Promise<boolean> {
    const messageId = messageIdOf(kv.key);
    const stored = decodeLenient(kv.key, kv.value, partition);
    const message = { key: kv.key, createRevision: kv.createRevision, messageId, stored };
    const countKey = layout.attempts(messageId);
    // Only the first message can have been held by a consumer that crashed.
    for (let isInherited = count === 0; claim.held && !receiver.isClosing(); isInherited = false) {
      // Releasing the group waits for the transaction that guarded the previous attempt.
      if (claim.isGuarded) return false;
      const attempt = await receiver.fetch(async (startsAtOnce) => {
        const compare = [isCreatedAt(kv.key, kv.createRevision), isAbsent(layout.paused)];
        const success = [claimCountOp(countKey, startsAtOnce)];
        const result = await claim.write({ request: { compare, success, failure: [] } });
        if (!result.succeeded) return null;
        const prior = await readPriorCount(claim, countKey, result, 0);
        return { message, count: { prior, startsAtOnce }, fence: result.revision };
      });
      // The queue is paused, or the message or the claim is gone. The next holder reads the group again.
      if (attempt === null) return false;
      if (isInherited) endIsolation = await receiver.isolate(message, attempt.count);
      const { promise, resolve } = Promise.withResolvers<Settlement>();
      await receiver.deliver(attempt, resolve);
      const settlement = await ctx.race(promise);
      endIsolation?.();
      if (settlement === "removed") return true;
      if (settlement === "requeued" || settlement.retryInMs === 0) continue;
      receiver.park();
      await ctx.sleep(settlement.retryInMs);
      if (!receiver.tryUnpark()) return false;
    }
    return false;
  }
}
