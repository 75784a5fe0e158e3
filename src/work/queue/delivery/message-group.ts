/**
 * Delivers the messages of a claimed message group one at a time, in order, until the group is empty,
 * `MAX_MESSAGES_PER_CLAIM` have been processed, `MIN_REPEATS` have been redelivered, the claim is lost, or the consumer
 * stops receiving.
 *
 *     claimed ─▶ read ─▶ claim message ─▶ deliver ─▶ removed ─▶ next message …
 *                              ▲             │
 *                              └─── retry ───┘
 *
 * At the end, the claim and the group's marker are deleted by a transaction that checks that the group is still empty.
 */

import type { Store } from "../../../client/connection/store.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import {
  deleteOp,
  getOp,
  isAbsent,
  isCreatedAt,
  prefixRange,
  rangeAt,
  rangeRequest,
} from "../../../client/kv/requests.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { type Layout, messageIdOf } from "../../storage/layout.ts";
import type { ClaimedGroup } from "../claims/claimer.ts";
import { MIN_REPEATS } from "../claims/rotation.ts";
import { type ClaimedCount, claimCountOp, readPriorCount } from "../store/attempt-count.ts";
import type { Settlement, StoredMessage } from "../store/delivery-parts.ts";
import { decodeLenient } from "../store/envelope.ts";

const PAGE_SIZE = 16;
/** The claim is released after this many messages, so that other groups are not starved. */
const MAX_MESSAGES_PER_CLAIM = 64;

/** What to do next with a group: deliver more messages, release it, or wait for a retry. */
type Next = "continue" | "release" | { readonly retryInMs: number };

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
  /** Called when the group is released because its messages keep returning. */
  recordRepeats(): void;
  /**
   * Delays a suspect as `../store/last-attempts.ts` describes, and returns a function that ends its slot. Returns null for
   * other attempts. It may release the group's claim instead.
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
  let repeats = 0;
  let endIsolation = null as (() => void) | null;
  try {
    while (claim.held) {
      const next = await deliverPage();
      if (next === "release") return;
      if (next === "continue") continue;
      // The page is read again afterwards, so that a waiting group keeps no messages in memory.
      receiver.park();
      await ctx.sleep(next.retryInMs);
      if (!receiver.tryUnpark()) return;
    }
  } finally {
    endIsolation?.();
    if (repeats >= MIN_REPEATS) receiver.recordRepeats();
    // Always release the claim. Otherwise it would block the group until the session ends.
    await claim.drop([layout.wake(partition)]);
  }

  function mustRelease(): boolean {
    return receiver.isClosing() || count >= MAX_MESSAGES_PER_CLAIM || repeats >= MIN_REPEATS;
  }

  async function deliverPage(): Promise<Next> {
    if (mustRelease()) return "release";
    const kvs = await ctx.race(claim.read(rangeRequest(key, { rangeEnd, limit: PAGE_SIZE, maxCount: 0 })));
    for (const kv of kvs) {
      const next = await deliverMessage(kv);
      // Stop at the first message that remains in the group, so that later messages do not overtake it.
      if (next !== "continue") return next;
      count += 1;
    }
    return mustRelease() || (kvs.length < PAGE_SIZE && (await releaseIfEmpty())) ? "release" : "continue";
  }

  async function releaseIfEmpty(): Promise<boolean> {
    const markerKey = layout.groupMarker(partition, groupKey);
    const request = {
      compare: [isAbsent(key, rangeEnd)],
      success: [claim.releaseOp, deleteOp(markerKey)],
      failure: [getOp(claim.key, { keysOnly: true })],
    };
    const { succeeded, responses } = await claim.write({ request });
    // `purge()` deletes the claim of a group that it has emptied.
    const isLost = !succeeded && responses !== null && rangeAt(responses, 0).kvs[0]?.createRevision !== claim.fence;
    if (succeeded || isLost) claim.end();
    return succeeded || isLost;
  }

  /** Returns "continue" once the message is removed. */
  async function deliverMessage(kv: KeyValue): Promise<Next> {
    const messageId = messageIdOf(kv.key);
    const stored = decodeLenient(kv.key, kv.value, partition);
    const message = { key: kv.key, createRevision: kv.createRevision, messageId, stored };
    const countKey = layout.attempts(messageId);
    // Only the first message can have been held by a consumer that crashed.
    for (let isInherited = count + repeats === 0; claim.held && !mustRelease(); isInherited = false) {
      // Releasing the group waits for the transaction that guarded the previous attempt.
      if (claim.isGuarded) return "release";
      const attempt = await receiver.fetch(async (startsAtOnce) => {
        const compare = [isCreatedAt(kv.key, kv.createRevision), isAbsent(layout.paused)];
        const success = [claimCountOp(countKey, startsAtOnce)];
        const result = await claim.write({ request: { compare, success, failure: [] } });
        if (!result.succeeded) return null;
        const prior = await readPriorCount(claim, countKey, result, 0);
        return { message, count: { prior, startsAtOnce }, fence: result.revision };
      });
      // The queue is paused, or the message or the claim is gone. The next holder reads the group again.
      if (attempt === null) return "release";
      if (isInherited) endIsolation = await receiver.isolate(message, attempt.count);
      if (!claim.held) return "release";
      const { promise, resolve } = Promise.withResolvers<Settlement>();
      await receiver.deliver(attempt, resolve);
      const settlement = await ctx.race(promise);
      endIsolation?.();
      if (settlement === "removed") return "continue";
      repeats += 1;
      if (settlement !== "requeued" && settlement.retryInMs > 0) return settlement;
    }
    return "release";
  }
}
