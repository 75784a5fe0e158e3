/** Decides when a consumer scans without a wake-up: for delayed messages, expired claims and work to steal. */

import type { Store } from "../../../client/connection/store.ts";
import type { Scheduled } from "../../../environment.ts";
import type { Layout } from "../../storage/layout.ts";
import { hasManyConsumers } from "./consumer-count.ts";
import type { Partitions } from "./partitions.ts";
import { type IdleConsumer, jittered, sharedPoll } from "./shared-poll.ts";

const PROMOTION_SLACK_MS = 2;
/** Every fifth poll covers all partitions, because their owners may be busy. */
const POLLS_PER_FULL_SCAN = 5;

export class Polling {
  readonly intervalMs: number;
  readonly #store: Store;
  readonly #layout: Layout;
  readonly #partitions: Partitions;
  #jitteredMs: number;
  #polledAt: number;
  #polls = 0;
  /** Whether the last wait lasted until a poll. */
  #isIdle = false;

  constructor(store: Store, layout: Layout, partitions: Partitions, intervalMs: number) {
    this.#store = store;
    this.#layout = layout;
    this.#partitions = partitions;
    this.intervalMs = intervalMs;
    this.#jitteredMs = intervalMs;
    this.#polledAt = store.clock.now();
  }

  /**
   * Calls `wake` when a poll or delayed message is due, or when other consumers' messages may be stolen.
   * @param nextDue when the next delayed message is due, in Unix milliseconds
   */
  schedule(nextDue: number | null, wake: () => void): Scheduled {
    const wasIdle = this.#isIdle;
    this.#isIdle = false;
    this.#jitteredMs = jittered(this.#store, this.intervalMs);
    const delayMs = Math.max(1, Math.min(this.#jitteredMs, this.#untilWorkMs(nextDue)));
    // A consumer that came on duty without a scan has yet to plan the promotion.
    const { roster, firstDue } = this.#partitions;
    const due = nextDue ?? (roster.isOnDuty(this.#store.clock.now()) ? firstDue : null);
    const needsOwnTimer = (): boolean => this.#untilWorkMs(due) <= 2 * this.intervalMs;
    if (!(wasIdle || hasManyConsumers(this.#store)) || needsOwnTimer()) {
      const timer = this.#store.clock.after(delayMs, () => {
        this.#isIdle = delayMs === this.#jitteredMs;
        wake();
      });
      timer.deferrable?.(this.#deferral(nextDue));
      return timer;
    }
    const consumer: IdleConsumer = {
      layout: this.#layout,
      partitions: this.#partitions,
      needsOwnTimer,
      deferral: () => this.#deferral(nextDue),
      onPolled: () => {
        this.#polledAt = this.#store.clock.now();
      },
      onAllClaimed: () => {
        if ((this.#polls + 1) % POLLS_PER_FULL_SCAN === 0) return true;
        this.#polls += 1;
        consumer.onPolled();
        return false;
      },
      wake: () => {
        this.#isIdle = true;
        this.#polledAt = Number.NEGATIVE_INFINITY;
        wake();
      },
    };
    // The shared timer fires within this time, so a wake-up before then needs no poll of its own.
    this.#jitteredMs = 1.25 * this.intervalMs;
    return sharedPoll(this.#store, this.intervalMs).add(consumer, delayMs);
  }

  /** Polls of an unchanged store find nothing new once one of them has covered all partitions. */
  #deferral(nextDue: number | null): ReturnType<IdleConsumer["deferral"]> {
    const unchangedMs = this.#partitions.ownsAll ? 0 : 1.25 * POLLS_PER_FULL_SCAN * this.intervalMs;
    return { withinMs: this.#untilWorkMs(nextDue ?? this.#partitions.firstDue), unchangedMs };
  }

  /** The time until a delayed message is due, or until other consumers' messages may be stolen. */
  #untilWorkMs(nextDue: number | null): number {
    const { clock } = this.#store;
    const due = nextDue === null ? Infinity : nextDue - clock.wallClock() + PROMOTION_SLACK_MS;
    const grace = this.#partitions.graceLeftMs(clock.now()) ?? Infinity;
    return Math.min(due, Math.max(grace, PROMOTION_SLACK_MS));
  }

  /** Marks partitions for the next scan if the interval has passed. */
  pollIfDue(): void {
    const now = this.#store.clock.now();
    if (now - this.#polledAt < this.#jitteredMs) return;
    this.#polledAt = now;
    this.#polls += 1;
    const isFull = this.#polls % POLLS_PER_FULL_SCAN === 0;
    if (this.#partitions.roster.rank !== null) this.#partitions.pendingPoll = isFull ? "full" : "quick";
    else this.#partitions.poll(isFull ? "all" : "assigned", now);
  }
}
