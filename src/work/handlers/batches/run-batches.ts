/**
 * Forms batches from a consumer's buffer, and runs them. Each item keeps its own claim and attempt count.
 *
 *     buffer ──full, or `maxWaitMs` has passed──▶ handler ──returns──▶ each item is settled
 *                                                  ▲    └────throws──▶ two halves, within the same attempt
 *                                                  └───────────────────────┘
 *
 * Items stay in the buffer until their batch starts, so a pause or a drain releases them like any prefetched message.
 * A half that is released keeps its size (`batch-limit.ts`).
 *
 * The items that arrive while a small batch runs are overdue when it ends, and its own are not settled yet. In a backlog they
 * wait for that capacity to be refilled. Otherwise two partial batches would alternate for as long as the backlog lasts.
 */

import type { ReceiveBuffer } from "../receive-buffer.ts";
import type { SharedSlots } from "../shared-limit.ts";
import type { BatchSettings } from "./options.ts";

export interface Batchable {
  readonly held: boolean;
  /** Needed with a shared limit. */
  readonly messageId?: string;
  readonly attempt: number;
  readonly isLastAttempt: boolean;
  /** Whether its previous run may have crashed or stalled a consumer. */
  readonly isSuspect: boolean;
  /** The size of the largest batch that it may join in this attempt. */
  readonly batchLimit: number;
  limitBatch(size: number): void;
  /** Restarts the visibility timeout. Its expiry uses no attempt while the item waits for another part of its batch. */
  setWaiting?(isWaiting: boolean): void;
}

/**
 * Resolves when the buffer is closed and no handler is running.
 * @param run calls the handler, and returns the items that must run again in smaller batches
 */
export async function runBatches<Item extends Batchable>(
  buffer: ReceiveBuffer<Item>,
  settings: BatchSettings,
  run: (batch: readonly Item[]) => Promise<readonly Item[]>,
): Promise<void> {
  const loop = batchLoop(buffer, settings, run);
  await Promise.all(Array.from({ length: settings.concurrency }, () => loop(() => false)));
}

/**
 * Returns the loop that each concurrent handler runs. It ends when the buffer closes, or `retire` returns true between batches.
 * @param prune may remove items from the buffer, whenever a batch looks at it
 */
export function batchLoop<Item extends Batchable>(
  buffer: ReceiveBuffer<Item>,
  settings: BatchSettings,
  run: (batch: readonly Item[]) => Promise<readonly Item[]>,
  slots?: SharedSlots,
  prune?: () => void,
): (retire: () => boolean) => Promise<void> {
  if (slots !== undefined)
    slots.onBatchDue = (): void => {
      if (buffer.size > 0) buffer.wakeAll();
    };
  // One batch is formed at a time, so that free handlers do not divide the items among them.
  let forming: Promise<readonly Item[]> = Promise.resolve([]);
  const loop = async (retire: () => boolean): Promise<void> => {
    for (;;) {
      forming = forming.then(() => nextBatch(buffer, settings, retire, slots, prune));
      const whole = await forming;
      if (whole.length === 0) return;
      const parts = [whole];
      try {
        for (let part = parts.pop(); part !== undefined; part = parts.pop()) {
          for (const item of part) item.setWaiting?.(false);
          const again = await run(part);
          const middle = again.length >> 1;
          for (const half of [again.slice(middle), again.slice(0, middle)]) {
            for (const item of half) item.limitBatch(half.length);
            if (half.length > 0) parts.push(half);
          }
          for (const item of parts.flat()) item.setWaiting?.(true);
        }
      } finally {
        slots?.end();
      }
    }
  };
  // Starts the consumer at once, so that a client that closes finds it.
  buffer.peek();
  return loop;
}

/** Returns no items once the buffer is closed. */
async function nextBatch<Item extends Batchable>(
  buffer: ReceiveBuffer<Item>,
  { size, maxWaitMs, refillMs, sharedStarts, clock }: BatchSettings,
  retire: () => boolean,
  slots: SharedSlots | undefined,
  prune: (() => void) | undefined,
): Promise<readonly Item[]> {
  const runsAlone = (item: Item): boolean => (item.isLastAttempt ? item.attempt > 1 || !sharedStarts : item.isSuspect);
  const freeAt = clock.now();
  let dueAt = Number.NEGATIVE_INFINITY;
  for (;;) {
    if (retire()) return [];
    prune?.();
    const items = buffer.peek();
    const [first] = items;
    if (first === undefined) {
      buffer.throwIfFailed();
      if (buffer.isClosed) return [];
      await buffer.untilChanged();
      continue;
    }
    const limit = Math.min(size, first.batchLimit);
    // A window outlasts the items that opened it, or a task that is replaced again and again would never run.
    if (buffer.filledAt >= dueAt) dueAt = buffer.filledAt + maxWaitMs;
    const startAt = buffer.hasBacklog ? Math.max(dueAt, freeAt) + refillMs : dueAt;
    const waitMs = items.length >= limit || slots?.isWanted === true ? 0 : startAt - clock.now();
    let batch: readonly Item[];
    if (waitMs <= 0 && !runsAlone(first)) {
      // Retries and halves stay apart from new items, so that a poison item does not disturb a new batch each time.
      const isRetry = first.attempt > 1;
      const isAlike = (item: Item): boolean => item.attempt > 1 === isRetry && item.batchLimit === first.batchLimit;
      batch = items.filter((item) => !runsAlone(item) && isAlike(item)).slice(0, limit);
    } else batch = items.filter(runsAlone).slice(0, 1);
    if (batch.length > 0 && slots?.tryStart(batch) !== false) return buffer.take(batch);
    await buffer.untilChanged(batch.length > 0 ? undefined : waitMs);
  }
}
