/**
 * Works through a line that was claimed: one message after the other, in their order, until it is empty or it has had its
 * share.
 *
 *     claimed ─▶ read ─▶ begin ─▶ delivered ─▶ gone ─▶ next …      empty: claim and mark go, if it is still empty then
 *                          ▲          └─ retry: after a while ┐
 *                          └──────────────────────────────────┘
 */

import type { KeyValue } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { deleteOp, getOp, isAbsent, isCreatedAt, prefixRange, putOp, rangeRequest } from "../../kv/requests.ts";
import { attemptCountOf, type ClaimedGroup, countAttemptOp, readPriorAttempts } from "./claimer.ts";
import type { Settlement, StoredMessage } from "./delivery.ts";
import { decodeLenient } from "./envelope.ts";
import { type Layout, messageIdOf } from "./layout.ts";

const PAGE_SIZE = 16;
/** Messages until others' lines get their turn. */
const MAX_MESSAGES_PER_CLAIM = 64;

/** One that is its line's first, and begun. */
export interface GroupAttempt {
  readonly message: StoredMessage;
  /** How often before. */
  readonly priorAttempts: number;
  /** Greater than that of each attempt before. */
  readonly fence: number;
}

/** Who takes the messages of a line. */
export interface GroupReceiver {
  /** Delivers one message; `ended` is called with what became of it. */
  deliver(attempt: GroupAttempt, ended: (ended: Settlement) => void): Promise<void>;
  /** Whether nobody here takes messages any more. */
  isClosing(): boolean;
  /** The line waits for the next attempt at a message: others may have its room until then. */
  park(): void;
  /** It goes on. Returns whether there is room for it; else it is given back. */
  tryUnpark(): boolean;
  /** Delays a last attempt as `last-attempts.ts` describes, and returns what ends its slot. Null for earlier attempts. */
  isolate(priorAttempts: number): Promise<(() => void) | null>;
}

/** Resolves when the line is given back, or was lost. */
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
      const kvs = await ctx.race(claim.read(rangeRequest(key, { rangeEnd, limit: PAGE_SIZE })));
      for (const kv of kvs) {
        // What is behind one that stays must not come before it.
        if (receiver.isClosing() || count >= MAX_MESSAGES_PER_CLAIM || !(await deliverUntilRemoved(kv))) return;
        count += 1;
      }
      if (receiver.isClosing() || count >= MAX_MESSAGES_PER_CLAIM) return;
      if (kvs.length < PAGE_SIZE && (await releaseIfEmpty())) return;
    }
  } finally {
    endIsolation?.();
    // However it ends: nobody else would let it go as long as the session lives.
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

  /** False: it stays, since nobody here takes it. */
  async function deliverUntilRemoved(kv: KeyValue): Promise<boolean> {
    const messageId = messageIdOf(kv.key);
    const stored = decodeLenient(kv.key, kv.value, partition);
    const message = { key: kv.key, createRevision: kv.createRevision, messageId, stored };
    // Only the first message can have been in a consumer that crashed. Its attempt is not counted until that is checked.
    for (let isUnchecked = count === 0; claim.held && !receiver.isClosing(); isUnchecked = false) {
      const noPriorAttempts = isUnchecked ? [isAbsent(layout.attempts(messageId))] : [];
      const result = await claim.write({
        request: {
          compare: [isCreatedAt(kv.key, kv.createRevision), isAbsent(layout.paused), ...noPriorAttempts],
          success: [countAttemptOp(layout.attempts(messageId))],
          failure: [],
        },
      });
      if (!result.succeeded) {
        // The queue is paused, or the message or the claim is gone. The next holder reads the group again.
        if (!isUnchecked) return false;
        const [attemptsKv] = await claim.read(rangeRequest(layout.attempts(messageId)));
        endIsolation = await receiver.isolate(attemptCountOf(attemptsKv));
        continue;
      }
      const { priorAttempts, hasExplicitCount } = await readPriorAttempts(claim, layout, messageId, result, 0);
      let fence = result.revision;
      if (hasExplicitCount) {
        const putCount = putOp(layout.attempts(messageId), `${priorAttempts + 1}`);
        fence = (await claim.write({ request: { compare: [], success: [putCount], failure: [] } })).revision;
      }
      const { promise, resolve } = Promise.withResolvers<Settlement>();
      await receiver.deliver({ message, priorAttempts, fence }, resolve);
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
