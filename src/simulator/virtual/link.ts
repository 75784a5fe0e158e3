import type { SeededRandom } from "../../server/consensus/random.ts";
import type { Action, Timeline } from "./timeline.ts";

/** The default delays of a link, in virtual milliseconds. */
export interface LinkDefaults {
  readonly minDelayMs: number;
  readonly maxDelayMs: number;
}

/** A packet or other event that is in transit on a link. */
export abstract class InTransit implements Action {
  readonly link: Link;
  arrival: number;

  constructor(link: Link, arrival: number) {
    this.link = link;
    this.arrival = arrival;
  }

  abstract fire(): void;

  /** Records an earlier arrival time. The caller reschedules the event. */
  expedite(arrival: number): void {
    this.arrival = arrival;
  }
}

class ControlPacket extends InTransit {
  readonly #action: Action;

  constructor(link: Link, arrival: number, action: Action) {
    super(link, arrival);
    this.#action = action;
  }

  fire(): void {
    this.#action.fire();
  }
}

/**
 * A one-way link from one host to another; the reverse direction is a separate link. All settings may be changed at any
 * time.
 */
export class Link {
  minDelayMs: number;
  maxDelayMs: number;
  /** The probability that a write resets its connection instead of sending data. */
  resetRate = 0;
  readonly random: SeededRandom;
  readonly #timeline: Timeline;
  readonly #defaults: LinkDefaults;
  readonly #onUnblocked: () => void;
  #bytesPerMs = Number.POSITIVE_INFINITY;
  #blocks = 0;
  /** The time at which all bytes queued on the link will have been transmitted. */
  #freeAt = 0;

  /** @param onUnblocked Called when the link is unblocked, so that held packets can be retransmitted. */
  constructor(timeline: Timeline, random: SeededRandom, defaults: LinkDefaults, onUnblocked: () => void) {
    this.#timeline = timeline;
    this.random = random;
    this.#defaults = defaults;
    this.#onUnblocked = onUnblocked;
    this.minDelayMs = defaults.minDelayMs;
    this.maxDelayMs = defaults.maxDelayMs;
  }

  /** The bandwidth, which all connections on the link share. If it is finite, bytes queue behind those sent earlier. */
  get bytesPerMs(): number {
    return this.#bytesPerMs;
  }

  set bytesPerMs(rate: number) {
    const isCleared = rate === Number.POSITIVE_INFINITY && this.#freeAt > this.#timeline.now;
    this.#bytesPerMs = rate;
    if (isCleared) this.#clearBacklog();
  }

  /**
   * True while the link delivers nothing. As in TCP, the sender's kernel keeps the data and retransmits it until it
   * times out.
   */
  get blocked(): boolean {
    return this.#blocks > 0;
  }

  set blocked(blocked: boolean) {
    const before = this.#blocks;
    this.#blocks = blocked ? Math.max(1, before) : 0;
    if (before > 0 && this.#blocks === 0) this.#onUnblocked();
  }

  /** Blocks the link. Blocks nest: the link reopens once each has been matched by an `unblock`. */
  block(): void {
    this.#blocks++;
  }

  unblock(): void {
    if (this.#blocks === 1) this.blocked = false;
    else if (this.#blocks > 1) this.#blocks--;
  }

  /** Restores the default settings and removes all blocks. */
  heal(): void {
    this.minDelayMs = this.#defaults.minDelayMs;
    this.maxDelayMs = this.#defaults.maxDelayMs;
    this.bytesPerMs = Number.POSITIVE_INFINITY;
    this.resetRate = 0;
    this.blocked = false;
  }

  /** Clears the backlog when the bandwidth limit is lifted: everything in transit arrives within `maxDelayMs`. */
  #clearBacklog(): void {
    this.#freeAt = 0;
    const latest = this.#timeline.now + this.maxDelayMs;
    this.#timeline.reschedule((action) => {
      if (!(action instanceof InTransit) || action.link !== this || action.arrival <= latest) return null;
      action.expedite(latest);
      return latest;
    });
  }

  /** Sends a packet of negligible size. `action` fires when the packet has arrived and `extraDelayMs` have passed. */
  send(action: Action, extraDelayMs = 0): void {
    const arrival = this.arrivalOf(0) + extraDelayMs;
    this.#timeline.schedule(arrival, new ControlPacket(this, arrival, action));
  }

  /** Reserves bandwidth for `bytes` bytes sent now, and returns their arrival time. */
  arrivalOf(bytes: number): number {
    let departure = this.#timeline.now;
    if (this.bytesPerMs !== Number.POSITIVE_INFINITY) {
      departure = Math.max(departure, this.#freeAt) + bytes / this.bytesPerMs;
      this.#freeAt = departure;
    }
    const { minDelayMs, maxDelayMs } = this;
    return departure + (maxDelayMs > minDelayMs ? this.random.between(minDelayMs, maxDelayMs) : minDelayMs);
  }
}
