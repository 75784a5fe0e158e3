/**
 * Checks a rate limiter's progress after the faults have ended. All clients make a steady load of calls with a cost, far
 * below the limit, which a pause or a full window interrupts. Every call must be admitted, and the backlog must go while
 * the load continues.
 *
 *     measure an admission ──▶ interrupt ──▶ one call for each such duration ──▶ the backlog has gone
 */

import type { RateLimiter } from "../../../client/coordination/rate-limiter.ts";
import type { ClientIncarnation } from "../client-processes/client-process.ts";
import type { World } from "../world/world.ts";
import type { RecipeWorkload } from "./workload.ts";

/** The checker of limits ignores a name with a hyphen. */
const NAME = "steady-load";
const RATE = { limit: 10_000, windowMs: 1_000 } as const;
const SAMPLES = 4;
/** The numbers of calls before and after the end of the interruption. */
const [CALLS_HELD, CALLS_AFTER] = [30, 120];
/** A limiter that admits one call for each turn in its queue has about a hundred left. */
const MAX_BACKLOG = 25;
/** The load continues for up to this long until the backlog has gone, because some plans delay each turn's watch event. */
const MAX_RECOVERY_MS = 3_000;

export class RateRecovery {
  readonly #world: World;
  readonly #workload: RecipeWorkload;
  readonly #clients: readonly ClientIncarnation[];
  #waiting = 0;
  #isLoadOver = false;

  constructor(world: World, workload: RecipeWorkload) {
    this.#world = world;
    this.#workload = workload;
    this.#clients = workload.clients.flatMap(({ incarnation }) => incarnation ?? []);
  }

  start(): void {
    void this.#run();
  }

  /** Describes what has not finished. */
  pending(): string[] {
    return this.#isLoadOver && this.#waiting === 0 ? [] : [`${this.#waiting} calls of the steady load wait`];
  }

  async #run(): Promise<void> {
    const intervalMs = await this.#slowestAdmissionMs();
    const heldMs = CALLS_HELD * intervalMs;
    if (this.#world.plan.seed % 2 === 0) await this.#call(0, (limiter) => limiter.pause(heldMs));
    else {
      await this.#call(0, (limiter) => limiter.acquire({ cost: RATE.limit }));
      await this.#sleep(Math.max(0, RATE.windowMs - heldMs));
    }
    const { timeline } = this.#world;
    let resumedAt = Infinity;
    const isOver = (sinceMs: number): boolean =>
      sinceMs >= CALLS_AFTER * intervalMs && (this.#waiting <= MAX_BACKLOG || sinceMs >= MAX_RECOVERY_MS);
    for (let sent = 0; !isOver(timeline.now - resumedAt) && this.#world.violation === null; sent++) {
      const admission = this.#call(sent, (limiter) => limiter.acquire({ cost: 1 }));
      // A lease can end the interruption late, so the first admission marks its end.
      void admission.then(() => (resumedAt = Math.min(resumedAt, timeline.now)));
      await this.#sleep(intervalMs);
    }
    this.#world.observer.coverage.hit("rate limits: steady load");
    if (this.#waiting > MAX_BACKLOG) {
      const load = `one call in ${intervalMs.toFixed(1)} ms`;
      this.#world.violated("a limiter's rate returns", `${this.#waiting} calls still wait, at ${load}`);
    }
    this.#isLoadOver = true;
  }

  async #slowestAdmissionMs(): Promise<number> {
    const { timeline } = this.#world;
    let slowest = 0;
    await this.#call(0, (limiter) => limiter.acquire());
    for (const client of this.#clients.keys()) {
      const startedAt = timeline.now;
      for (let sample = 0; sample < SAMPLES; sample++) await this.#call(client, (limiter) => limiter.acquire());
      slowest = Math.max(slowest, (timeline.now - startedAt) / SAMPLES);
    }
    return slowest;
  }

  /** Makes a call in the process of the client that `index` selects. An error fails the run. */
  async #call(index: number, call: (limiter: RateLimiter) => Promise<void>): Promise<void> {
    const client = this.#clients[index % this.#clients.length] as ClientIncarnation;
    this.#waiting += 1;
    const { promise, resolve } = Promise.withResolvers<void>();
    client.process.enter(() => resolve(call(client.quorate.rateLimiter(NAME, RATE))));
    await promise.catch((error: unknown) => this.#workload.reportUnexpected(client, "steady load", error));
    this.#waiting -= 1;
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#world.later(ms, resolve));
  }
}
