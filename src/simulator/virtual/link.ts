import type { SeededRandom } from "../../server/consensus/random.ts";
import type { Action, Timeline } from "./timeline.ts";

/** How a way is unless something is set. Delays in virtual milliseconds. */
export interface LinkDefaults {
  readonly minDelayMs: number;
  readonly maxDelayMs: number;
}

/** Something that is on its way, until it arrives. */
export abstract class InTransit implements Action {
  readonly link: Link;
  arrival: number;

  constructor(link: Link, arrival: number) {
    this.link = link;
    this.arrival = arrival;
  }

  abstract fire(): void;

  /** It arrives earlier than it would have. */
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

/** The way from one host to another; the way back is another one. All fields may be set at any time. */
export class Link {
  minDelayMs: number;
  maxDelayMs: number;
  /** Chance that a write resets its connection instead. */
  resetRate = 0;
  readonly random: SeededRandom;
  readonly #timeline: Timeline;
  readonly #defaults: LinkDefaults;
  readonly #onUnblocked: () => void;
  #bytesPerMs = Number.POSITIVE_INFINITY;
  #blocks = 0;
  /** When the last of the bytes before has left. */
  #freeAt = 0;

  /** @param opened called when bytes that were held up may go on. */
  constructor(timeline: Timeline, random: SeededRandom, defaults: LinkDefaults, onUnblocked: () => void) {
    this.#timeline = timeline;
    this.random = random;
    this.#defaults = defaults;
    this.#onUnblocked = onUnblocked;
    this.minDelayMs = defaults.minDelayMs;
    this.maxDelayMs = defaults.maxDelayMs;
  }

  /** Below infinity the line is clogged: bytes wait for those before them, of all connections. */
  get bytesPerMs(): number {
    return this.#bytesPerMs;
  }

  set bytesPerMs(rate: number) {
    const isCleared = rate === Number.POSITIVE_INFINITY && this.#freeAt > this.#timeline.now;
    this.#bytesPerMs = rate;
    if (isCleared) this.#clearBacklog();
  }

  /** Nothing arrives: the sender's system holds it and tries again, as TCP does, for as long as it has patience. */
  get blocked(): boolean {
    return this.#blocks > 0;
  }

  set blocked(blocked: boolean) {
    const before = this.#blocks;
    this.#blocks = blocked ? Math.max(1, before) : 0;
    if (before > 0 && this.#blocks === 0) this.#onUnblocked();
  }

  /** Blocks once more: it is open again when each of these was taken back. */
  block(): void {
    this.#blocks++;
  }

  unblock(): void {
    if (this.#blocks === 1) this.blocked = false;
    else if (this.#blocks > 1) this.#blocks--;
  }

  /** As it was in the beginning. */
  heal(): void {
    this.minDelayMs = this.#defaults.minDelayMs;
    this.maxDelayMs = this.#defaults.maxDelayMs;
    this.bytesPerMs = Number.POSITIVE_INFINITY;
    this.resetRate = 0;
    this.blocked = false;
  }

  /** All that waits on the line arrives soon: it is as wide as it was. */
  #clearBacklog(): void {
    this.#freeAt = 0;
    const latest = this.#timeline.now + this.maxDelayMs;
    this.#timeline.reschedule((action) => {
      if (!(action instanceof InTransit) || action.link !== this || action.arrival <= latest) return null;
      action.expedite(latest);
      return latest;
    });
  }

  /** Sends next to nothing, and lets `action` happen so long after it has arrived. */
  send(action: Action, extraDelayMs = 0): void {
    const arrival = this.arrivalOf(0) + extraDelayMs;
    this.#timeline.schedule(arrival, new ControlPacket(this, arrival, action));
  }

  /** When bytes that leave now arrive. They take their turn on the line. */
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
