/**
 * Delays a client's writes until it has given up on them and written again, as a paused member or proxy does. The call
 * times out, and its request reaches the cluster just before or after one of the client's later writes.
 */

import type { Channel, ChannelCall } from "../../../client/connection/channel.ts";
import type { SeededRandom } from "../../../server/consensus/random.ts";
import type { Method } from "../../../shared/wire/methods.ts";

const BEFORE_PROBABILITY = 0.1;
const AFTER_PROBABILITY = 0.4;
const DELIVERY_TIMEOUT_MS = 5_000;

export class LateRequests {
  /** The fraction of writes that are delayed. */
  share = 0;
  readonly #random: SeededRandom;
  #delayed: ((channel: Channel) => Promise<unknown>)[] = [];

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  /** Returns whether the write is delayed. The caller then reports a timeout instead of sending it. */
  delays<Request>(method: Method<Request, unknown>, request: Request, { metadata = {} }: ChannelCall): boolean {
    if (this.share === 0 || !this.#random.bernoulli(this.share)) return false;
    this.#delayed.push((channel) => channel.call(method, request, { timeoutMs: DELIVERY_TIMEOUT_MS, metadata }));
    return true;
  }

  /** Sends some of the delayed requests, whose responses reach no caller. */
  deliver(channel: Channel, when: "before a write" | "after a write"): void {
    const probability = when === "before a write" ? BEFORE_PROBABILITY : AFTER_PROBABILITY;
    this.#delayed = this.#delayed.filter((send) => {
      if (!this.#random.bernoulli(probability)) return true;
      send(channel).catch(() => undefined);
      return false;
    });
  }
}
