/** Test fixture: clients of one rate limiter, in virtual time. */

import { RateLimiter, type RateLimiterOptions } from "../rate-limiter.ts";
import { type Participant, Participants } from "./participants.ts";

export interface LimiterClient extends Participant {
  readonly limiter: RateLimiter;
  /** The number of reads and transactions that the client has sent. */
  requests: number;
}

export class Limiters extends Participants {
  limiterClient(options: RateLimiterOptions): LimiterClient {
    const participant = this.join();
    const { store, source } = participant;
    const client = { ...participant, limiter: new RateLimiter(store, "r", options, source), requests: 0 };
    const [range, txn] = [store.range.bind(store), store.txn.bind(store)];
    store.range = (...args) => {
      client.requests++;
      return range(...args);
    };
    store.txn = (...args) => {
      client.requests++;
      return txn(...args);
    };
    return client;
  }

  three(options: RateLimiterOptions): readonly [LimiterClient, LimiterClient, LimiterClient] {
    return [this.limiterClient(options), this.limiterClient(options), this.limiterClient(options)];
  }
}

/** Returns the index of each call's window if no call passes another. */
export function windowsInStrictOrder(costs: readonly number[], limit: number): number[] {
  let [window, used] = [0, 0];
  return costs.map((cost) => {
    if (used + cost > limit) [window, used] = [window + 1, 0];
    used += cost;
    return window;
  });
}

/** Returns the index of each admission's window, for a backlog that is admitted as each window begins. */
export function windowsAt(times: readonly number[], windowMs: number): number[] {
  const first = Math.min(...times);
  return times.map((time) => Math.round((time - first) / windowMs));
}
