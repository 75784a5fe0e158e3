/** The options that the batch handlers of tasks, queues and topics share. */
import type { Clock } from "../../../environment.ts";
import { invalidArgument, MISPLACED, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { shutdownPolicy } from "../../checks/option-rules.ts";
import type { ShutdownPolicy } from "../attempts/life-cycle.ts";

/** Options of `workBatch` and `processBatch`. */
export interface BatchOptions {
  /**
   * Maximum number of items in a batch, up to 1,000; default 100.
   *
   * A retried item shares a batch only with other retried items. It runs alone in its last attempt, and for tasks and
   * queues also if its retry has no delay or is of a message with a key. Payloads over 64 KiB count in units of 256
   * KiB, and a worker loads at most 64 MiB of them. Further ones wait for a later batch.
   */
  readonly size?: number;
  /** How long an item waits for its batch to fill, up to an hour; default 100 ms. */
  readonly maxWaitMs?: number;
  /** Maximum number of concurrent batches; default 1. Together they can have up to 10,000 items. */
  readonly concurrency?: number;
  /**
   * Lets items with `attempts: 1` share a batch; default false, so that each runs alone. If the handler then throws,
   * times out or crashes, all items of its batch fail, and a crash can also fail batches that were about to start.
   */
  readonly sharedStarts?: boolean;
  /** Drains this client's earlier workers or processors of the same source, such as one that a hot reload left running. */
  readonly replace?: boolean;
  /** What a shutdown does to a running attempt. By default, that depends on whether the handler has read its signal. */
  readonly onShutdown?: ShutdownPolicy;
}

export interface BatchSettings extends Required<Omit<BatchOptions, "replace" | "onShutdown">> {
  /** How many items the consumer may hold. */
  readonly capacity: number;
  /** How much longer an overdue batch waits for items that are being fetched from a backlog. */
  readonly refillMs: number;
  /** Such as `queue "mail"`. */
  readonly source: string;
  readonly clock: Clock;
}

const MAX_CAPACITY = 10_000;
const MAX_REFILL_MS = 1_000;
const MAX_WAIT_MS = 3_600_000;

export const BATCH: Spec<BatchOptions> = {
  size: is.integer(1, 1_000),
  maxWaitMs: is.numeric(`0 to ${MAX_WAIT_MS} milliseconds`, (ms) => ms >= 0 && ms <= MAX_WAIT_MS),
  concurrency: is.integer(1, 1_000),
  sharedStarts: is.boolean,
  replace: is.boolean,
  onShutdown: shutdownPolicy,
  [MISPLACED]: {
    batchsize: "use size",
    prefetch: "set size and concurrency",
    attempts: "set attempts in the options of the task type, queue or consumer group",
  },
};

/** @throws QuorateError `INVALID_ARGUMENT` if the options contradict each other */
export function batchSettings(
  options: BatchOptions & { readonly visibilityMs?: number },
  { source, clock, attempts }: Pick<BatchSettings, "source" | "clock"> & { readonly attempts: number },
): BatchSettings {
  const { size = 100, maxWaitMs = 100, concurrency = 1, sharedStarts = false, visibilityMs } = options;
  const capacity = size * concurrency;
  if (capacity > MAX_CAPACITY) {
    throw invalidArgument(
      `${source}: size ${size} times concurrency ${concurrency} exceeds ${MAX_CAPACITY} items: lower one of them, and add workers`,
    );
  }
  if (visibilityMs !== undefined && maxWaitMs >= visibilityMs) {
    throw invalidArgument(
      `${source}: with maxWaitMs ${maxWaitMs} and visibilityMs ${visibilityMs}, messages would expire before their batch starts: lower maxWaitMs`,
    );
  }
  if (attempts === 1 && !sharedStarts && size > 1) {
    logOf(clock).warnOnce(
      `${source} has attempts: 1, so its batch handler gets one item at a time; allow more attempts, or pass { sharedStarts: true } if one item may fail its whole batch`,
      "QUORATE_BATCH",
    );
  }
  // The items must not expire during that wait.
  const refillMs = Math.min(MAX_REFILL_MS, ((visibilityMs ?? Number.POSITIVE_INFINITY) - maxWaitMs) / 4);
  return { size, maxWaitMs, refillMs, concurrency, sharedStarts, capacity, source, clock };
}
