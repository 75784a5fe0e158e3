/** Decides when a consumer scans without a wake-up: for delayed messages, expired claims and work to steal. */
import type { Deferral } from "../../../environment.ts";
import type { Store } from "../../connection/store.ts";
import type { Partitions } from "./partitions.ts";

const PROMOTION_SLACK_MS = 2;
/** Every fifth poll covers all partitions, because their owners may be busy. */
const POLLS_PER_FULL_SCAN = 5;

export class Polling {
  readonly intervalMs: number;
  readonly #store: Store;
  readonly #partitions: Partitions;
  #jitteredMs: number;
  #polledAt = 0;
  #polls = 0;

  constructor(store: Store, partitions: Partitions, intervalMs: number) {
    this.#store = store;
    this.#partitions = partitions;
    this.intervalMs = intervalMs;
    this.#jitteredMs = intervalMs;
  }

  /** @param nextDue when the next delayed message is due, in Unix milliseconds */
  nextDelayMs(nextDue: number | null): number {
    this.#jitteredMs = this.intervalMs * (0.75 + this.#store.random.uint32() / 2 ** 33);
    return Math.max(1, Math.min(this.#jitteredMs, this.#untilWorkMs(nextDue)));
  }

  /** Polls of an unchanged store find nothing new once one of them has covered all partitions. */
  deferral(nextDue: number | null): Deferral {
    const unchangedMs = this.#partitions.ownsAll ? 0 : 1.25 * POLLS_PER_FULL_SCAN * this.intervalMs;
    return { withinMs: this.#untilWorkMs(nextDue), unchangedMs };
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
    if (this.#polls % POLLS_PER_FULL_SCAN === 0) this.#partitions.wakeAll(now);
    else this.#partitions.wakeAssigned(now);
  }
}
