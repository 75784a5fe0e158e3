/** The options of sending a message to a queue, and their validation. */

import type { CallOptions } from "../../../client/connection/store.ts";
import { identifier } from "../../../client/kv/names.ts";
import { invalidArgument, MISPLACED, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { delay } from "../../../shared/arguments/times.ts";
import { messageHeaders } from "../../checks/option-rules.ts";
import { type DebounceOptions, debounceOptions } from "../../storage/debounce.ts";
import { LOWEST_PRIORITY } from "../../storage/layout.ts";

/** Options of `Queue.send` and `Queue.sendAll`. */
export interface SendOptions extends CallOptions {
  /** Message group. Messages with the same key are delivered one at a time, in the order their sends completed. */
  readonly key?: string;
  /** 0 (highest) to 9; default 5. Cannot be combined with `key`. */
  readonly priority?: number;
  /**
   * Minimum delay before delivery, in ms. The due time is computed from the sender's clock and checked against the
   * consumers' clocks.
   */
  readonly delayMs?: number;
  /** Deduplication ID. For at least the queue's `dedupeMs`, further sends with this ID from any client are ignored. */
  readonly id?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** Messages with the same affinity go to the same consumer, as long as it keeps up. */
  readonly affinity?: string;
  /**
   * Delays the message, and replaces an earlier one with the same debounce key that is not due yet. Not with `id`. The
   * new message has its own ID, so `duplicate` is false. It replaces the earlier one even if the queue is full.
   */
  readonly debounce?: DebounceOptions;
}

/** The options that the owner of a queue may add. */
export interface OwnerSendOptions extends SendOptions {
  /** When the message is due, in Unix milliseconds. It replaces `delayMs`, which would count from the write. */
  readonly dueMs?: number;
  /** The time that the message reports as that of its send, in Unix milliseconds; default: now. */
  readonly sentAt?: number;
  /** Stores the message in a hidden partition; see `layout.ts`. */
  readonly isHidden?: boolean;
  /** Sends the message even if the queue has reached `maxLength`. */
  readonly ignoresMaxLength?: boolean;
  /** A further limit, on the messages under one prefix. */
  readonly part?: { readonly prefix: string; readonly description: string; readonly maxLength: number };
  /** Refuses the message if its task type is marked as encrypted; see `storage/format-version.ts`. */
  readonly isPlaintext?: boolean;
}

const USE_ID =
  "use id, which drops repeats for at least dedupeMs even after the message is processed, or submit a task with unique";

export const SEND: Spec<SendOptions> = {
  ...is.CALL,
  key: identifier,
  priority: is.integer(0, LOWEST_PRIORITY),
  delayMs: delay,
  id: identifier,
  headers: messageHeaders,
  affinity: is.orNumber(is.string),
  debounce: debounceOptions,
  [MISPLACED]: {
    deduplication: USE_ID,
    jobid: USE_ID,
    ttl: "queue messages do not expire; submit a task with queueMs instead",
    attempts: "set attempts in q.queue()",
    backoff: "set retry in queue.process()",
  },
};

export const DEFAULT_PRIORITY = 5;

/**
 * Whether a send to a full queue waits instead of failing with `QUEUE_FULL`. It waits only if the caller passed a
 * timeout or signal; the client's default timeout does not count.
 */
export function waitsForCapacity({ timeoutMs, signal }: CallOptions): boolean {
  return timeoutMs !== undefined || signal !== undefined;
}

export function checkedPriority({ priority = DEFAULT_PRIORITY, key }: SendOptions): number {
  if (key !== undefined && priority !== DEFAULT_PRIORITY) {
    throw invalidArgument(
      `priority cannot be combined with key ${JSON.stringify(key)}: a message group is delivered in order; remove one option`,
    );
  }
  return priority;
}
