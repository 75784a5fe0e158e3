/**
 * Estimates how much work may be in flight without forming a long queue in sockets or at the server, where the client
 * can neither withdraw it nor send a renewal ahead of it.
 *
 * There is no limit until latency is high and has kept rising. High latency alone proves nothing: a distant server or a
 * slow disk needs more work in flight, not less. The first slow response therefore sets a baseline, and the limit is the
 * load that would take twice as long (Little's law).
 */
import type { TimeBudget } from "../../context/admission.ts";

/** A faster response shows that there is no queue. */
const SLOW_MS = 250;
export const MIN_LIMIT = 4;
/** The limit is lifted after this long without a slow response. */
const FORGET_MS = 30_000;
/** The most that a slow response adds to a permanent limit. A jump would send a burst, which may need new connections. */
const MAX_STEP = 0.5;

export interface Flight extends TimeBudget {
  readonly sentAt: number;
  /** The work in flight when this was sent, including itself. */
  readonly load: number;
}

export class AdaptiveLimit {
  /** The latency of the last response. */
  latencyMs = 0;
  /** The load of the last response. */
  #load = 0;
  readonly #samples: number;
  readonly #isAlwaysLimited: boolean;
  #limit: number;
  #baselineMs = Infinity;
  #slowAt = 0;
  #lateInARow = 0;
  /** The response that first lowered the limit in the current series of late ones. */
  #cut: { readonly at: number; readonly load: number; readonly latencyMs: number } | null = null;

  /**
   * @param samples how many consecutive responses must be late before the limit falls
   * @param initialLimit if finite, the limit is never lifted and rises only with responses, so it also bounds a burst
   */
  constructor(samples: number, initialLimit: number = Infinity) {
    this.#limit = initialLimit;
    this.#isAlwaysLimited = initialLimit !== Infinity;
    this.#samples = samples;
  }

  at(now: number): number {
    if (!this.#isAlwaysLimited && now - this.#slowAt > FORGET_MS) this.#limit = Infinity;
    return this.#limit;
  }

  /** @param meanLoad the average work in flight since `flight` was sent */
  responded(flight: Flight, now: number, meanLoad: number = flight.load): void {
    const { sentAt } = flight;
    // A permanent limit counts work of several requests, which later work delays too. At the lowest limit, any further
    // load consists of releases and probes, and must not keep the baseline from rising.
    const canFall = this.#isAlwaysLimited && this.#limit > MIN_LIMIT;
    const load = canFall ? meanLoad : flight.load;
    const timeoutMs = (flight.spentMs ?? 0) + flight.budgetMs;
    const latencyMs = Math.max(1, now - sentAt);
    const slowMs = Math.min(SLOW_MS, timeoutMs / 4);
    // A response that takes much of the timeout lowers a permanent limit at once, and does not raise the baseline.
    const isAtRisk = canFall && latencyMs > timeoutMs / 3;
    const isUnrelatedToLoad = !isAtRisk && this.#isUnrelatedToLoad(sentAt, load, latencyMs);
    this.latencyMs = latencyMs;
    this.#load = load;
    if (latencyMs < slowMs) {
      // Under a limit, the next slow response is no baseline: it follows from raising the limit.
      this.#baselineMs = this.#limit === Infinity ? Infinity : slowMs;
      this.#raise((load * 2 * slowMs) / latencyMs);
      return;
    }
    this.#slowAt = now;
    if (latencyMs < this.#baselineMs || isUnrelatedToLoad) this.#baselineMs = latencyMs;
    const baselineMs = this.#baselineMs;
    const goalMs = baselineMs + Math.min(baselineMs, Math.max(baselineMs / 4, (timeoutMs - baselineMs) / 4));
    const highest = this.#isAlwaysLimited ? this.#limit + MAX_STEP : Infinity;
    const fitting = Math.min(highest, (load * goalMs) / latencyMs);
    if (latencyMs <= goalMs) this.#raise(fitting);
    else if (isAtRisk) this.#limit = Math.max(MIN_LIMIT, Math.min(this.#limit, fitting));
    else if (++this.#lateInARow >= this.#samples) {
      this.#limit = Math.max(MIN_LIMIT, fitting);
      this.#cut ??= { at: now, load, latencyMs };
    }
  }

  /** Records work that missed its deadline. It may still occupy the link. */
  timedOut({ load }: Flight, now: number): void {
    if (load <= MIN_LIMIT || ++this.#lateInARow < this.#samples) return;
    this.#slowAt = now;
    this.#limit = Math.max(MIN_LIMIT, Math.min(this.#limit, load / 2));
  }

  #raise(limit: number): void {
    this.#limit = Math.max(this.#limit, limit);
    this.#lateInARow = 0;
    this.#cut = null;
  }

  /** Whether the response was slow with almost no load, much slower with the same load, or as slow as before with much less. */
  #isUnrelatedToLoad(sentAt: number, load: number, latencyMs: number): boolean {
    if (load <= MIN_LIMIT) return true;
    if (this.#limit === Infinity && load <= 1.2 * this.#load && latencyMs >= 1.5 * this.latencyMs) return true;
    const cut = this.#cut;
    return cut !== null && sentAt >= cut.at && load <= 0.7 * cut.load && latencyMs >= 0.9 * cut.latencyMs;
  }
}
