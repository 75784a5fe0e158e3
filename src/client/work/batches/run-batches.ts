/**
 * Forms batches from a consumer's buffer, and runs them. Each item keeps its own claim and attempt count.
 *
 *     buffer ──full, or `maxWaitMs` has passed──▶ handler ──returns──▶ each item is settled
 *                                                  ▲    └────throws──▶ two halves, within the same attempt
 *                                                  └───────────────────────┘
 *
 * Items stay in the buffer until their batch starts, so a pause or a drain releases them like any prefetched message.
 */

import { builtIn } from "../added-members.ts";
import type { ReceiveBuffer } from "../receive-buffer.ts";
import type { BatchSettings } from "./options.ts";

export interface Batchable {
  readonly held: boolean;
  readonly attempt: number;
  readonly isLastAttempt: boolean;
  /** Whether its previous run may have crashed or stalled a consumer. */
  readonly isSuspect: boolean;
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
  // One batch is formed at a time, so that free handlers do not divide the items among them.
  let forming: Promise<readonly Item[]> = Promise.resolve([]);
  const loop = async (): Promise<void> => {
    for (;;) {
      forming = forming.then(() => nextBatch(buffer, settings));
      const whole = await forming;
      if (whole.length === 0) return;
      const parts = [whole];
      for (let part = parts.pop(); part !== undefined; part = parts.pop()) {
        for (const item of part) builtIn(item, "setWaiting")?.call(item, false);
        const again = await run(part);
        const middle = again.length >> 1;
        parts.push(...[again.slice(middle), again.slice(0, middle)].filter(({ length }) => length > 0));
        for (const item of parts.flat()) builtIn(item, "setWaiting")?.call(item, true);
      }
    }
  };
  // Starts the consumer at once, so that a client that closes finds it.
  buffer.peek();
  await Promise.all(Array.from({ length: settings.concurrency }, loop));
}

/** Returns no items once the buffer is closed. */
async function nextBatch<Item extends Batchable>(
  buffer: ReceiveBuffer<Item>,
  { size, maxWaitMs, sharedStarts, clock }: BatchSettings,
): Promise<readonly Item[]> {
  const runsAlone = (item: Item): boolean => (item.isLastAttempt ? item.attempt > 1 || !sharedStarts : item.isSuspect);
  for (;;) {
    const items = buffer.peek();
    const [first] = items;
    if (first === undefined) {
      buffer.throwIfFailed();
      if (buffer.isClosed) return [];
      await buffer.untilChanged();
      continue;
    }
    const waitMs = items.length >= size ? 0 : buffer.filledAt + maxWaitMs - clock.now();
    if (waitMs <= 0 && !runsAlone(first)) {
      // Retries stay apart from first attempts, so that a poison item does not disturb a new batch each time.
      const isRetry = first.attempt > 1;
      return buffer.take(items.filter((item) => !runsAlone(item) && item.attempt > 1 === isRetry).slice(0, size));
    }
    const single = items.find(runsAlone);
    if (single !== undefined) return buffer.take([single]);
    await buffer.untilChanged(waitMs);
  }
}
