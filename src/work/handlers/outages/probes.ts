/**
 * Paces the claims of a worker during one outage. It has one probe at a time, except in a wide search.
 *
 *     wait ──backoff──▶ probe the first task ──refused, for the first time──▶ wait
 *                         ▲            └───────refused again──▶ search: probe tasks that were not tried yet
 *                         └──────────────────backoff────────────────┘
 *
 * Each round begins with the first task, so a recovered worker continues in order. If that task was refused before, no other
 * worker has taken it, and it may be the only one that cannot run.
 */

import type { Refusal } from "../../../client/context/unavailable.ts";
import type { Clock, Random, Scheduled } from "../../../environment.ts";
import type { Throttle } from "./throttle.ts";

const FIRST_BACKOFF_MS = 250;
export const MAX_BACKOFF_MS = 10_000;
/** After a probe that has held back a key, the backoff is this many times as long, up to the maximum. */
const HELD_FACTOR = 15;
const MAX_HELD_BACKOFF_MS = 45_000;
const MAX_RETRY_AFTER_MS = 60_000;
/** A worker that finds nothing to probe for this long takes partitions again, or the others would get every new task first. */
const IDLE_MS = 1_000;
/** The most tasks that a round searches if the handler has blamed the worker, or other workers are claiming. */
const MAX_SEARCH = 8;
/** Otherwise the tasks that have been tried double with each round, between these numbers. */
const FIRST_TRIED = 512;
const MAX_TRIED = 4_096;
/** What each later round adds. */
const LATE_SEARCH = 64;

export interface ProbesOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** The messages that have been refused since the last success. */
  readonly refused: ReadonlySet<string>;
  readonly isAlone: () => boolean;
  readonly setThrottle: (throttle: Throttle) => void;
}

function concernsAll({ scope, affects }: Refusal): boolean {
  return scope === "worker" && affects === undefined;
}

export class Probes {
  /** The length of the current round. */
  backoffMs = 0;
  readonly #options: ProbesOptions;
  #phase: "wait" | "first" | "search" = "wait";
  #isRunning = false;
  #rounds = 0;
  #searches = 0;
  #searchesLeft = 0;
  /** Whether the search uses all handlers, because other tasks may be able to run, and no other worker would find them. */
  #isWide = false;
  /** Whether the search began at the refusal of one endpoint or key. It then stops at tasks that it must not search past. */
  #isPartial = false;
  /** Null once the next round is due. */
  #roundTimer: Scheduled | null = null;
  #idleTimer: Scheduled | null = null;

  constructor(options: ProbesOptions) {
    this.#options = options;
  }

  /** Returns true if a run that begins now is the probe. Report its end with `onRefused`, `next` or `close`. */
  take(): boolean {
    if (this.#phase === "wait" || this.#isRunning) return false;
    this.#isRunning = true;
    this.#idleTimer?.cancel();
    return true;
  }

  /**
   * Also starts the first round.
   * @param heldMs how long the probe has kept the tasks of its key from healthy workers
   */
  onRefused(refusal: Refusal, isRepeated: boolean, heldMs: number): void {
    if (this.#phase === "search") this.#countSearch(refusal);
    else {
      const searches = isRepeated || (refusal.affects !== undefined && this.#options.isAlone());
      this.#searchesLeft = searches ? this.#nextSearchSize(refusal) : 0;
      this.#scheduleRound(refusal, Math.min(MAX_HELD_BACKOFF_MS, HELD_FACTOR * heldMs));
    }
    this.next();
  }

  /** Counts the refusal of a run that is not the probe. */
  onOtherRefused(refusal: Refusal): void {
    if (this.#phase !== "search" || !this.#isWide) return;
    this.#countSearch(refusal);
    if (this.#searchesLeft <= 0 && !this.#isRunning) this.next();
  }

  /** Continues after a probe that has shown nothing about the worker. */
  next(): void {
    this.#isRunning = false;
    this.#phase = this.#roundTimer === null ? "first" : this.#searchesLeft > 0 ? "search" : "wait";
    this.#permit(false);
  }

  close(): void {
    this.#roundTimer?.cancel();
    this.#idleTimer?.cancel();
  }

  #countSearch(refusal: Refusal): void {
    this.#searchesLeft -= 1;
    if (this.#isPartial && concernsAll(refusal)) this.#searchesLeft = Math.min(this.#searchesLeft, MAX_SEARCH);
  }

  #nextSearchSize(refusal: Refusal): number {
    const earlier = this.#searches++;
    const { isAlone, refused } = this.#options;
    this.#isPartial = refusal.affects !== undefined;
    this.#isWide = !concernsAll(refusal) && isAlone();
    if (!this.#isWide) return Math.min(MAX_SEARCH, 2 ** earlier);
    return Math.max(LATE_SEARCH, Math.min(MAX_TRIED, FIRST_TRIED * 2 ** earlier) - refused.size);
  }

  #scheduleRound({ scope, retryAfterMs }: Refusal, minMs: number): void {
    const { random } = this.#options;
    const jitter = random.uint32() / 2 ** 32 / 4;
    const backoffMs = Math.max(minMs, Math.min(MAX_BACKOFF_MS, FIRST_BACKOFF_MS * 2 ** this.#rounds++));
    this.backoffMs = Math.ceil(
      scope === "worker" && retryAfterMs !== undefined
        ? Math.min(MAX_RETRY_AFTER_MS, Math.max(FIRST_BACKOFF_MS, retryAfterMs) * (1 + jitter))
        : backoffMs * (1 - jitter),
    );
    this.#awaitRound();
  }

  #awaitRound(): void {
    const searchesLeft = this.#searchesLeft;
    this.#roundTimer = this.#options.clock.after(this.backoffMs, () => {
      // One of the tasks that a wide search has prefetched would be taken for the first task.
      if (this.#phase === "search" && this.#isWide && this.#searchesLeft < searchesLeft) return this.#awaitRound();
      this.#roundTimer = null;
      if (!this.#isRunning) this.next();
    });
  }

  #permit(isIdle: boolean): void {
    const { clock, refused, setThrottle } = this.#options;
    const phase = this.#phase;
    this.#idleTimer?.cancel();
    if (phase === "wait") return setThrottle({ claims: "none", ownsPartitions: false });
    // The timer also replaces a claim that was lost before it reached a handler.
    this.#idleTimer = clock.after(isIdle ? MAX_BACKOFF_MS : IDLE_MS, () => this.#permit(true));
    if (phase === "first") setThrottle({ claims: "one", ownsPartitions: isIdle });
    else setThrottle({ claims: this.#isWide ? "all" : "one", ownsPartitions: false, passedOver: refused });
  }
}
