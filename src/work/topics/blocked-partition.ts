/** Reports a partition that is not read further, because an unfinished message has made its consumer reach a limit. */

import type { Clock } from "../../environment.ts";
import { logOf } from "../../shared/arguments/warning.ts";

/** The oldest unfinished message of a partition. */
export interface Blocker {
  readonly key: string | undefined;
  /** Its public offset, if known. */
  readonly offset: string | undefined;
}

const MIN_INTERVAL_MS = 60_000;
const MAX_KEY_LENGTH = 200;

/** Warns about one partition: at most once a minute, and not twice in a row about one key. */
export class BlockedPartition {
  readonly #description: string;
  #subject = "";
  #warnedAt = Number.NEGATIVE_INFINITY;

  constructor(description: string) {
    this.#description = description;
  }

  /** @param limit describes the limit that was reached */
  report(clock: Clock, { key, offset }: Blocker, limit: string): void {
    const now = clock.now();
    const subject = key === undefined ? `message ${offset}` : `key ${JSON.stringify(key.slice(0, MAX_KEY_LENGTH))}`;
    if (subject === this.#subject || now - this.#warnedAt < MIN_INTERVAL_MS) return;
    [this.#subject, this.#warnedAt] = [subject, now];
    logOf(clock).warn(
      `${this.#description} is blocked by the unfinished ${subject}: ${limit}, so later messages of all keys wait. ` +
        "Acknowledge or reject the message, shorten its retry or snooze delay, or move work that waits long to a queue",
      "QUORATE_PARTITION_BLOCKED",
    );
  }
}
