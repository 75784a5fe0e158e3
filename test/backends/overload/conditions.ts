/** Draws the conditions of a server that has capacity to spare, and the calls that a client makes meanwhile. */
import { SeededRandom } from "../../../src/server/consensus/random.ts";

export const KINDS = ["constant", "rising", "jumping", "jitter", "pause", "busy loop", "burst", "idle"] as const;
export type Kind = (typeof KINDS)[number];

export interface Bounds {
  readonly kinds: readonly Kind[];
  /** The number of phases. Default: each kind once. */
  readonly phases?: number;
  readonly maxPhaseMs: number;
  readonly maxLatencyMs: number;
  readonly maxPerSecond: number;
  readonly maxBurst: number;
  readonly timeoutsMs: readonly number[];
}

export interface Call {
  readonly at: number;
  readonly timeoutMs: number;
  readonly kind: Kind;
}

/** The first `count` seeds, or those of `QUORATE_SEEDS=start:count`. */
export function seeds(count: number): number[] {
  const [start, length] = process.env["QUORATE_SEEDS"]?.split(":").map(Number) ?? [1, count];
  return Array.from({ length }, (_, index) => start + index);
}

/** All times are milliseconds since the start. */
export class Conditions {
  readonly calls: Call[] = [];
  /** The times in which the client's event loop is blocked. */
  readonly stalls: { readonly at: number; readonly ms: number }[] = [];
  readonly description: string;
  readonly #random: SeededRandom;
  /** For each millisecond, the response to a request that is sent then. */
  readonly #responses: { readonly at: number; readonly jitterMs: number; readonly latestAt: number }[] = [];
  #latencyMs: number;

  constructor(seed: number, bounds: Bounds) {
    const random = new SeededRandom(seed);
    this.#random = random;
    this.#latencyMs = this.#drawLatency(bounds);
    const pick = <T>(values: readonly T[]): T => values[random.below(values.length)] as T;
    const timeoutsMs = Array.from({ length: pick([1, 1, 2, 3]) }, () => pick(bounds.timeoutsMs));
    const gapMs = 1000 / random.between(Math.ceil(bounds.maxPerSecond / 8), bounds.maxPerSecond);
    const isRegular = random.bernoulli(0.5);
    const unused = [...bounds.kinds];
    const texts = [
      `seed ${seed}: a call every ${Math.round(gapMs)} ms, timeouts ${timeoutsMs.join()}, ${this.#latencyMs} ms`,
    ];
    for (let phase = 0; phase < (bounds.phases ?? bounds.kinds.length); phase++) {
      const kind = bounds.phases === undefined ? unused.splice(random.below(unused.length), 1)[0] : pick(unused);
      const [start, ms] = [
        this.#responses.length,
        Math.round(random.between(bounds.maxPhaseMs / 4, bounds.maxPhaseMs)),
      ];
      texts.push(`at ${start} ${kind} ${this.#addPhase(kind, start, ms, bounds)}`.trim());
      const add = (at: number) => this.calls.push({ at: Math.floor(at), timeoutMs: pick(timeoutsMs), kind });
      if (kind === "burst") for (let n = random.between(bounds.maxBurst / 2, bounds.maxBurst); n > 0; n--) add(start);
      for (let at = start; kind !== "idle" && at < start + ms;) {
        add(at);
        at += isRegular ? gapMs : -gapMs * Math.log(1 - random.fraction());
      }
    }
    this.description = texts.join("; ");
  }

  /** When the response to a request arrives. With jitter, it may overtake earlier ones. */
  respond(sentAt: number): number {
    const { at, jitterMs } = this.#responseTo(sentAt);
    return at + jitterMs * this.#random.fraction();
  }

  /**
   * The longest time that a call of so many consecutive requests takes, if each is simply sent.
   * @param overheadMs the time before each request and after each response that these conditions do not cover
   */
  plainMs(calledAt: number, requests: number, overheadMs = 0): number {
    const later = (time: number) => this.#afterStall(this.#afterStall(time) + overheadMs);
    let time = calledAt;
    for (let n = 0; n < requests; n++) time = later(this.#responseTo(later(time)).latestAt);
    return time - calledAt;
  }

  describeLoss(lost: readonly Call[]): string {
    return `${lost.length} calls failed from ${lost[0].at} ms on (${lost[0].kind}) with ${this.description}`;
  }

  #afterStall(time: number): number {
    const stall = this.stalls.find(({ at, ms }) => at <= time && time < at + ms);
    return stall === undefined ? time : stall.at + stall.ms;
  }

  #responseTo(sentAt: number) {
    while (this.#responses.length <= sentAt) this.#add(this.#latencyMs);
    return this.#responses[Math.floor(sentAt)];
  }

  #add(latencyMs: number, jitterMs = 0): void {
    const previous = this.#responses.at(-1) ?? { at: 0, latestAt: 0 };
    const at = Math.max(previous.at, this.#responses.length + latencyMs);
    this.#responses.push({ at, jitterMs, latestAt: Math.max(previous.latestAt, at + jitterMs) });
  }

  #drawLatency({ maxLatencyMs }: Bounds): number {
    return 2 + Math.round(maxLatencyMs * this.#random.fraction() ** 3);
  }

  /** Returns the details of the phase. */
  #addPhase(kind: Kind, start: number, ms: number, bounds: Bounds): string {
    const random = this.#random;
    const fromMs = this.#latencyMs;
    if (kind === "jumping") this.#latencyMs = this.#drawLatency(bounds);
    if (kind === "rising")
      this.#latencyMs += Math.round(random.fraction() * Math.min(ms, bounds.maxLatencyMs - fromMs));
    const jitterMs = kind === "jitter" ? this.#drawLatency(bounds) / 2 : 0;
    const pauseMs = kind === "pause" ? Math.round(random.between(ms / 4, ms)) : 0;
    for (let passed = 0; passed < ms; passed++) {
      const latencyMs = kind === "rising" ? fromMs + ((this.#latencyMs - fromMs) * passed) / ms : this.#latencyMs;
      this.#add(latencyMs + Math.max(0, pauseMs - passed), jitterMs);
    }
    for (let at = start; kind === "busy loop" && at < start + 0.8 * ms; at += random.between(5, 200)) {
      this.stalls.push({ at, ms: random.between(20, Math.floor(ms / 6)) });
      at += this.stalls.at(-1).ms;
    }
    if (this.#latencyMs !== fromMs) return `to ${this.#latencyMs} ms`;
    return jitterMs + pauseMs > 0 ? `of ${jitterMs + pauseMs} ms` : "";
  }
}
