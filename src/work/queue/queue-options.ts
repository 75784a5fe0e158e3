import { type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { period } from "../../shared/arguments/times.ts";

/** Queue settings. Use the same values in every client of the queue. */
export interface QueueOptions {
  /** Number of partitions, 1 to 32; default 16. Fixed by the first client that uses the queue. */
  readonly partitions?: number;
  /** Queue length at which `send` waits or fails with `QUEUE_FULL`; default: no limit. */
  readonly maxLength?: number;
  /**
   * Minimum time for which a deduplication ID is remembered, in ms; default 5 minutes. Outside a transaction, `send`
   * keeps it for over 15 minutes longer.
   *
   * In a transaction, an ID lasts up to a quarter longer than `dedupeMs`.
   */
  readonly dedupeMs?: number;
  /** Maximum number of delivery attempts before a message is dead-lettered; default 5. */
  readonly attempts?: number;
}

export const QUEUE: Spec<QueueOptions> = {
  partitions: is.integer(1, 32),
  maxLength: is.countLimit,
  dedupeMs: period,
  attempts: is.countLimit,
};
