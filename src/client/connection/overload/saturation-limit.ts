/**
 * The limit on the work in flight to a server that is known to be saturated. It never rests: it falls while latency is
 * high and follows the load, because then more work only waits in a queue. Otherwise it rises, because more completes.
 */
import type { Sample, Step } from "./latency-rise.ts";

export const MIN_LIMIT = 4;
/** A longer queue would end a session with the default TTL. */
export const DANGER_MS = 5_500;
const RISE = 1.5;
const FALL = 0.75;
/** Replaces `FALL` once responses take `AT_RISK` of their timeout, or of `DANGER_MS`. */
const STEEP_FALL = 0.5;
const AT_RISK = 2 / 3;
/** A load is only worth its latency if it completes this much more than the next lower one. */
const GAIN = 1.15;
/** A request shows the effect of the limit if its load was this close to it. */
const FULL = 0.9;

/** How a sender uses its connection. */
export interface Sender {
  /** How many responses or timeouts it takes to rule out chance. */
  readonly samples: number;
  /** The part of a round trip after a change that shows nothing, because its requests were sent together. */
  readonly settling: number;
  /** The latency up to which a queue does no harm. */
  readonly targetMs: (timeoutMs: number) => number;
}

/** Each call has its own requests, and may need several. */
export const PIPELINE: Sender = { samples: 6, settling: 0.5, targetMs: (timeoutMs) => Math.min(400, timeoutMs / 6) };
/** A request carries many calls. The link is idle between requests, so larger ones use it better. */
export const BATCHES: Sender = { samples: 2, settling: 0, targetMs: (timeoutMs) => Math.min(1_200, timeoutMs / 5) };

export class SaturationLimit {
  value: number;
  /** The latency of recent requests at the limit. */
  latencyMs: number;
  readonly #sender: Sender;
  #changedAt: number;
  /** The mean of the responses that led to the current value. */
  #previous: Sample;
  #beforePrevious: Sample;
  #responses = { count: 0, load: 0, latencyMs: 0 };
  #timeoutsInARow = 0;

  /**
   * @param saturated a load and its latency when the server had a queue
   * @param latencyMs the latency to start with
   */
  constructor(sender: Sender, saturated: Sample, latencyMs: number, now: number) {
    this.#sender = sender;
    this.#previous = this.#beforePrevious = saturated;
    this.#changedAt = now;
    this.latencyMs = latencyMs;
    this.value = Math.max(MIN_LIMIT, (saturated.load * latencyMs) / saturated.latencyMs);
  }

  responded({ sentAt, load, latencyMs }: Step, timeoutMs: number, now: number): void {
    this.#timeoutsInARow = 0;
    if (sentAt < this.#changedAt + this.#sender.settling * latencyMs || load < FULL * this.value) return;
    const responses = this.#responses;
    responses.load += load;
    responses.latencyMs += latencyMs;
    if (++responses.count < this.#sender.samples) return;
    const current = { load: responses.load / responses.count, latencyMs: responses.latencyMs / responses.count };
    const headroom = this.#sender.targetMs(timeoutMs) / current.latencyMs;
    const fall = current.latencyMs > AT_RISK * Math.min(timeoutMs, DANGER_MS) ? STEEP_FALL : FALL;
    // Noise can hide the effect of one rise, but rarely of two.
    const hasRisenTwice = current.load > RISE * this.#beforePrevious.load;
    const hasQueue =
      gainOf(this.#previous, current) < GAIN || (hasRisenTwice && gainOf(this.#beforePrevious, current) < RISE);
    this.#change(headroom < 1 && hasQueue ? fall : Math.max(RISE, headroom), now);
    [this.#beforePrevious, this.#previous] = [this.#previous, current];
    this.latencyMs = current.latencyMs;
  }

  timedOut(sentAt: number, now: number): void {
    if (sentAt >= this.#changedAt && ++this.#timeoutsInARow >= this.#sender.samples) this.#change(STEEP_FALL, now);
  }

  #change(factor: number, now: number): void {
    this.value = Math.max(MIN_LIMIT, factor * this.value);
    this.#changedAt = now;
    this.#responses = { count: 0, load: 0, latencyMs: 0 };
    this.#timeoutsInARow = 0;
  }
}

/** How many times as much the higher of two loads has completed, by Little's law. Nearly equal loads set no bound. */
function gainOf(a: Sample, b: Sample): number {
  const [low, high] = a.load < b.load ? [a, b] : [b, a];
  return high.load < GAIN * low.load ? Infinity : high.load / high.latencyMs / (low.load / low.latencyMs);
}
