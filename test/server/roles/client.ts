/** A client that records what its member denies, including in the background, and whose timers can be run early. */
import { setImmediate } from "node:timers/promises";
import { Quorate } from "../../../src/api/quorate.ts";
import type { Channel } from "../../../src/client/connection/channel.ts";
import { parseEndpoints } from "../../../src/client/connection/grpc/endpoint.ts";
import { grpcDialler } from "../../../src/client/connection/grpc/grpc-dialler.ts";
import { RemoteStore } from "../../../src/client/connection/remote/remote-store.ts";
import type { Clock } from "../../../src/environment.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";

export class RoleClient {
  readonly q: Quorate;
  readonly denials: unknown[] = [];
  readonly denied = Promise.withResolvers<void>();
  readonly #calls = new Set<Promise<unknown>>();
  readonly #timers = new Map<() => void, number>();
  #skippedMs = 0;

  constructor(endpoints: string | readonly string[], token: string) {
    const diallers = parseEndpoints(endpoints).map((endpoint) => {
      const dialler = grpcDialler(endpoint, {}, true);
      return { endpoint: dialler.endpoint, dial: async (ms: number) => this.#observe(await dialler.dial(ms), token) };
    });
    const store = new RemoteStore({ diallers, clock: this.#clock(), random: nodeRandom(), timeoutMs: 120_000 });
    this.q = new Quorate(store, { sessionTtlMs: 86_400_000 });
  }

  /** Moves the client's clock forward while no call is in flight, and waits for the calls of the timers that were due. */
  async skip(ms: number): Promise<void> {
    await this.#idle();
    this.#skippedMs += ms;
    const now = this.q.store.clock.now();
    for (const [fire, at] of this.#timers) if (at <= now) fire();
    await this.#idle();
  }

  async #idle(): Promise<void> {
    do {
      await Promise.all(this.#calls);
      // Batches are sent in a later iteration of the event loop.
      for (let n = 0; n < 3; n++) await setImmediate();
    } while (this.#calls.size > 0);
  }

  #clock(): Clock {
    const now = (): number => nodeClock.now() + this.#skippedMs;
    return {
      ...nodeClock,
      now,
      wallClock: () => nodeClock.wallClock() + this.#skippedMs,
      after: (delayMs, run) => {
        const cancel = (): void => {
          timer.cancel();
          this.#timers.delete(fire);
        };
        const fire = (): void => {
          cancel();
          run();
        };
        const timer = nodeClock.after(delayMs, fire);
        this.#timers.set(fire, now() + delayMs);
        return { cancel };
      },
    };
  }

  #observe(channel: Channel, token: string): Channel {
    const check = (outcome: unknown, subject: unknown): void => {
      if (!/permission denied/.test(String(outcome))) return;
      this.denials.push(subject);
      this.denied.resolve();
    };
    return {
      endpoint: channel.endpoint,
      onLost: (handle) => channel.onLost(handle),
      close: () => channel.close(),
      call: (method, request, options) => {
        const response = channel.call(method, request, { ...options, metadata: { ...options.metadata, token } });
        const ended = response.catch((error: unknown) => check(error, request));
        this.#calls.add(ended);
        void ended.then(() => this.#calls.delete(ended));
        return response;
      },
      open: (method, events, metadata) => {
        const observed: typeof events = {
          reply: (response) => {
            check(Object(response).cancelReason, "a watch");
            events.reply(response);
          },
          ended: (error) => {
            check(error, "a stream");
            events.ended(error);
          },
        };
        return channel.open(method, observed, { ...metadata, token });
      },
    };
  }
}
