/**
 * The network of a simulated cluster. Messages are dropped, duplicated, delayed and reordered according to
 * `NetworkFaults`. Links can be cut in one or both directions.
 */
import type { MemberId } from "../../../environment.ts";
import type { InspectedMessage } from "../inspect.ts";
import type { SeededRandom } from "../random.ts";

export interface NetworkFaults {
  lossRate: number;
  duplicateRate: number;
  /** Each message's delay is drawn uniformly between `minDelayMs` and `maxDelayMs`, which can reorder messages. */
  minDelayMs: number;
  maxDelayMs: number;
}

export class SimNetwork implements NetworkFaults {
  lossRate = 0;
  duplicateRate = 0;
  minDelayMs = 1;
  maxDelayMs = 1;
  /** The links that are cut, one direction each, as `from>to`. */
  readonly cutLinks: Set<string> = new Set();
  /**
   * Called before a message is sent, unless the engine's inspector could not parse it. Return false to drop the
   * message.
   */
  filter: (from: MemberId, to: MemberId, message: InspectedMessage, bytes: Uint8Array) => boolean = () => true;
  /** Returns an extra delay in ms for a message, which is added to the random delay. */
  extraDelayMs: (from: MemberId, to: MemberId, message: InspectedMessage) => number = () => 0;
  readonly #random: SeededRandom;
  readonly #schedule: (ms: number, run: () => void) => void;

  constructor(random: SeededRandom, schedule: (ms: number, run: () => void) => void) {
    this.#random = random;
    this.#schedule = schedule;
  }

  isCut(from: MemberId, to: MemberId): boolean {
    return this.cutLinks.has(`${from}>${to}`);
  }

  cutOneWay(from: MemberId, to: MemberId): void {
    this.cutLinks.add(`${from}>${to}`);
  }

  cutBetween(a: MemberId, b: MemberId): void {
    this.cutOneWay(a, b);
    this.cutOneWay(b, a);
  }

  /**
   * Sends a message, which is lost if the link is cut when it is due to arrive. `message` is null if the inspector
   * could not parse `bytes`.
   */
  send(from: MemberId, to: MemberId, message: InspectedMessage | null, bytes: Uint8Array, deliver: () => void): void {
    if (message !== null && !this.filter(from, to, message, bytes)) return;
    const extraMs = message === null ? 0 : this.extraDelayMs(from, to, message);
    const random = this.#random;
    const copies = random.bernoulli(this.duplicateRate) ? 2 : 1;
    for (let i = 0; i < copies; i++) {
      if (random.bernoulli(this.lossRate)) continue;
      this.#schedule(random.between(this.minDelayMs, this.maxDelayMs) + extraMs, () => {
        if (!this.isCut(from, to)) deliver();
      });
    }
  }
}
