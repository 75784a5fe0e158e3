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
const JUMP_MS = 300;
/** Allows for variation in the time that a unit of load takes. */
const LOAD_MARGIN = 1.25;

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
    const hasStopped = !isHigh && latencyMs <= last.latencyMs && sentAt >= last.sentAt + last.latencyMs;
    if (isJump || hasStopped || latencyMs <= Math.max(first.latencyMs, last.latencyMs / 2)) {
      this.#steps = [response];
      return null;
    }
    // A queue keeps the order of requests, and jitter does not.
    if (!isStep || sentAt < last.sentAt || (sentAt === last.sentAt && load < last.load)) return null;
    if (this.#steps.push(response) > this.#length + 1) this.#steps.shift();
    const [from, middle, to] = [this.#steps[0], this.#steps[this.#length / 2], this.#steps[this.#length]];
    if (!isHigh || from === undefined || middle === undefined || to === undefined) return null;
    const slopes = [slopeOf(from, middle), slopeOf(middle, to)];
    return { from, to, minSlope: Math.min(...slopes), maxSlope: Math.max(...slopes) };
  }
}

/** Whether the load has grown enough to explain a higher latency. */
export function followsLoad(before: Sample, after: Sample): boolean {
  return after.load / before.load >= Math.sqrt(after.latencyMs / before.latencyMs);
}

function slopeOf(from: Step, to: Step): number {
  return (to.latencyMs - from.latencyMs) / Math.max(1, to.sentAt - from.sentAt);
}
