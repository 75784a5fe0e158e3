/**
 * Lets concurrent reads of one kind share requests. A read never joins a request that was sent before it, so it sees every
 * write that had ended when it began. Each caller keeps its own deadline and signal.
 */

import type { OperationContext } from "../../client/context/operation-context.ts";
import type { Clock } from "../../environment.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import type { InTrace } from "../../shared/tracing/in-trace.ts";

interface Bounds {
  /** The most that the reads of one request weigh together, unless it has only one. */
  readonly maxWeight: number;
  /** With 1, reads resolve in the order of their calls. */
  readonly maxInFlight: number;
}

/** Returns one result for each query, in their order. */
type ReadAll<Query, Result> = (queries: readonly Query[], ctx: OperationContext) => Promise<readonly Result[]>;

interface Read<Query, Result> extends PromiseWithResolvers<Result> {
  readonly query: Query;
  readonly weight: number;
  readonly ctx: OperationContext;
  readonly inTrace: InTrace;
}

export class SharedReads<Query, Result> {
  readonly #clock: Clock;
  readonly #bounds: Bounds;
  readonly #readAll: ReadAll<Query, Result>;
  readonly #waiting: Read<Query, Result>[] = [];
  #inFlight = 0;

  constructor(clock: Clock, bounds: Bounds, readAll: ReadAll<Query, Result>) {
    this.#clock = clock;
    this.#bounds = bounds;
    this.#readAll = readAll;
  }

  read(query: Query, ctx: OperationContext, weight = 1): Promise<Result> {
    const read = { ...Promise.withResolvers<Result>(), query, weight, ctx, inTrace: currentTrace() };
    // The other reads of this event-loop iteration can still join.
    if (this.#waiting.push(read) === 1) this.#clock.soon(() => this.#start());
    return ctx.race(read.promise);
  }

  #start(): void {
    const { maxWeight, maxInFlight } = this.#bounds;
    while (this.#waiting.length > 0 && this.#inFlight < maxInFlight) {
      let total = 0;
      const end = this.#waiting.findIndex(({ weight }, at) => (total += weight) > maxWeight && at > 0);
      const batch = this.#waiting.splice(0, end < 0 ? this.#waiting.length : end);
      const [first, ...others] = batch.filter(({ ctx }) => !ctx.isDone);
      if (first !== undefined) void this.#send(first, others);
    }
  }

  async #send(first: Read<Query, Result>, others: readonly Read<Query, Result>[]): Promise<void> {
    const batch = [first, ...others];
    const queries = batch.map(({ query }) => query);
    this.#inFlight += 1;
    try {
      const results = await first.inTrace(() => this.#readAll(queries, first.ctx));
      for (const [at, { resolve }] of batch.entries()) resolve(results[at] as Result);
    } catch (error) {
      // The request had the first caller's timeout and signal.
      first.reject(error);
      this.#waiting.unshift(...others);
    }
    this.#inFlight -= 1;
    this.#start();
  }
}
