/**
 * Notices when latency keeps rising. A growing queue looks like that, but so does a server that merely becomes slower.
 * A jump or a pause is a single step, and jitter falls again, so neither counts as a rise.
 */

/** Each step raises the latency by this fraction, and by `STEP_MS` or a small part of a short timeout. */
const STEP_FRACTION = 0.04;
const STEP_MS = 20;
const STEPS_PER_TIMEOUT = 64;
/** A rise does not count while the latency is below this many of the smallest steps. */
const MIN_LATENCY_STEPS = 8;
/** A step of this size is a jump, unless its load explains it. */
const JUMP_MS = 500;
/** Large requests make large steps. Four are enough once they add up to this, and have tripled the latency. */
const LARGE_RISE_MS = 750;
/** Allows for variation in the time that a unit of load takes. */
const LOAD_MARGIN = 1.25;
/** Requests on parallel connections overtake each other by less than this part of their latency. */
const OVERTAKEN_FRACTION = 1 / 4;

export interface Sample {
  /** The work that was in flight when the request was sent, including the request. */
  readonly load: number;
  readonly latencyMs: number;
}

export interface Step extends Sample {
  readonly sentAt: number;
}

export interface Rise {
  readonly from: Step;
  readonly to: Step;
  /** The latency gained per millisecond of sending, in the flatter half of the rise. It is 1 at twice the capacity. */
  readonly minSlope: number;
  /** The same in the steeper half. */
  readonly maxSlope: number;
}

export class LatencyRise {
  readonly #length: number;
  /** The latest responses that were each slower than the one before. */
  #steps: Step[] = [];
  /** When the newest request that has a response was sent. */
  #newestSentAt = -Infinity;

  /** @param length the even number of steps that make a rise */
  constructor(length: number) {
    this.#length = length;
  }

  /**
   * Records a response. Returns the rise if the response has completed or continued one.
   * @param followsTimeouts whether the requests before it timed out. They would hide a pause, so its load explains nothing.
   */
  add(response: Step, timeoutMs: number, followsTimeouts: boolean): Rise | null {
    const { sentAt, load, latencyMs } = response;
    const [first = response, last = response] = [this.#steps[0], this.#steps.at(-1)];
    const stepMs = Math.min(STEP_MS, timeoutMs / STEPS_PER_TIMEOUT);
    const isStep = latencyMs >= last.latencyMs + Math.max(stepMs, STEP_FRACTION * last.latencyMs);
    const isHigh = latencyMs >= MIN_LATENCY_STEPS * stepMs;
    const explainedMs = followsTimeouts ? 0 : (LOAD_MARGIN * last.latencyMs * load) / last.load;
    const isJump = latencyMs > Math.max(explainedMs, last.latencyMs + Math.min(JUMP_MS, timeoutMs / 4));
    // Old steps of a quiet connection would make a sudden rise look flat.
    const hasStopped = !isHigh && !isStep && sentAt >= last.sentAt + last.latencyMs;
    // A queue keeps the order of requests, and jitter does not.
    this.#newestSentAt = Math.max(this.#newestSentAt, sentAt);
    const isJitter = this.#newestSentAt - sentAt > OVERTAKEN_FRACTION * latencyMs;
    if (isJump || hasStopped || isJitter || latencyMs <= Math.max(first.latencyMs, last.latencyMs / 2)) {
      this.#steps = [response];
      return null;
    }
    if (!isStep || sentAt < last.sentAt || (sentAt === last.sentAt && load < last.load)) return null;
    if (this.#steps.push(response) > this.#length + 1) this.#steps.shift();
    const isLarge = latencyMs - first.latencyMs >= Math.max(LARGE_RISE_MS, 2 * first.latencyMs);
    const length = isLarge && this.#steps.length === 5 ? 4 : this.#length;
    const [from, middle, to] = [this.#steps[0], this.#steps[length / 2], this.#steps[length]];
    if (!isHigh || from === undefined || middle === undefined || to === undefined) return null;
    const slopes = [slopeOf(from, middle), slopeOf(middle, to)];
    return { from, to, minSlope: Math.min(...slopes), maxSlope: Math.max(...slopes) };
  }
}

function slopeOf(from: Step, to: Step): number {
  return (to.latencyMs - from.latencyMs) / Math.max(1, to.sentAt - from.sentAt);
}
