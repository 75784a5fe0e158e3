/**
 * Fits the size of a link's requests to its network, like TCP's slow start. They begin small, so that a short connection
 * completes some, and double while they end well within their time limit. After a failure they are smaller than what failed.
 */
import type { Clock } from "../../../environment.ts";

export class Pace {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #first: number;
  readonly #most: number;
  #limit: number;
  #inFlight = 0;

  constructor(clock: Clock, timeoutMs: number, first: number, most: number) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#limit = this.#first = Math.min(first, most);
    this.#most = most;
  }

  /** The amount to have in flight. */
  get limit(): number {
    return this.#limit;
  }

  /** @param sizeOf returns the real size, if `size` is only its upper bound */
  async measure<T>(size: number, work: () => Promise<T>, sizeOf: (result: T) => number = () => size): Promise<T> {
    const [began, others] = [this.#clock.now(), this.#inFlight];
    this.#inFlight += size;
    try {
      const result = await work();
      const share = (this.#clock.now() - began) / this.#timeoutMs;
      const amount = others + sizeOf(result);
      if (share < 1 / 4) this.#limit = Math.max(this.#limit, Math.min(2 * amount, this.#most));
      // A small request may be slow because of latency, which small requests only multiply.
      else if (this.#limit < this.#first) this.#limit = Math.min(Math.ceil(1.125 * this.#limit), this.#first);
      else if (share > 1 / 2) this.#limit = Math.min(this.#limit, Math.max(this.#first, amount >> 1));
      return result;
    } catch (error) {
      this.#limit = Math.max(1, Math.min(this.#limit, this.#first, size >> 2));
      throw error;
    } finally {
      this.#inFlight -= size;
    }
  }
}
