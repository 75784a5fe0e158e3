/**
 * Batches the additions to a counter that are made while a transaction is in flight into the next one.
 *
 *     add add add │ add add          each group is one transaction; each addition still returns its own result
 *
 * A call that times out or is aborted before its batch is sent has no effect. All additions in a batch fail together.
 */

import type { Clock } from "../../environment.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import type { InTrace } from "../../shared/tracing/in-trace.ts";
import { BatchCaller, type Caller, stillWanted, WithdrawnError } from "../context/caller.ts";
import { OperationContext } from "../context/operation-context.ts";
import type { CounterLayout } from "./counter-options.ts";
import { outcomeUnknown } from "./errors.ts";

/** Adds `sum` and returns the value just before. `layout` is the last one that an addition of the batch asked for. */
type AddBatch = (sum: bigint, ctx: OperationContext, layout: CounterLayout | undefined) => Promise<bigint>;

interface PendingAdd {
  readonly inTrace: InTrace;
  readonly delta: bigint;
  readonly caller: Caller;
  readonly layout: CounterLayout | undefined;
  readonly done: PromiseWithResolvers<bigint>;
  /** Null until the addition is in a batch. The batch is cancelled once all of its callers have given up. */
  batch: { readonly ctx: OperationContext; callers: number } | null;
}

export class CounterBatcher {
  readonly #clock: Clock;
  readonly #description: string;
  readonly #addBatch: AddBatch;
  #waiting: PendingAdd[] = [];
  #isFlushing = false;

  constructor(clock: Clock, description: string, addBatch: AddBatch) {
    this.#clock = clock;
    this.#description = description;
    this.#addBatch = addBatch;
  }

  /** Returns the value just before this addition. */
  async add(delta: bigint, ctx: OperationContext, layout?: CounterLayout): Promise<bigint> {
    ctx.throwIfDone();
    const add: PendingAdd = {
      delta,
      caller: ctx,
      layout,
      done: Promise.withResolvers(),
      batch: null,
      inTrace: currentTrace(),
    };
    this.#waiting.push(add);
    if (!this.#isFlushing) void this.#flush();
    try {
      return await ctx.race(add.done.promise);
    } catch (error) {
      if (add.batch === null) {
        this.#waiting = this.#waiting.filter((other) => other !== add);
        throw error;
      }
      if (!ctx.isDone) throw error;
      const unknown = outcomeUnknown(this.#description, error);
      if (--add.batch.callers === 0) add.batch.ctx.cancel(unknown);
      throw unknown;
    }
  }

  async #flush(): Promise<void> {
    this.#isFlushing = true;
    // Yield once, so that additions made synchronously after this one join the same batch.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      let adds = this.#waiting;
      this.#waiting = [];
      while (adds[0] !== undefined) adds = await adds[0].inTrace(() => this.#send(adds));
    }
    this.#isFlushing = false;
  }

  /** Returns the additions to send again, because the caller of another one gave up before the batch was applied. */
  async #send(adds: readonly PendingAdd[]): Promise<PendingAdd[]> {
    const batch = { ctx: new OperationContext(this.#clock, { label: this.#description }), callers: adds.length };
    batch.ctx.caller = new BatchCaller(adds);
    batch.ctx.isPatient = true;
    let sum = 0n;
    let layout: CounterLayout | undefined;
    for (const add of adds) {
      add.batch = batch;
      sum += add.delta;
      layout = add.layout ?? layout;
    }
    try {
      let value = await this.#addBatch(sum, batch.ctx, layout);
      for (const { delta, done } of adds) {
        done.resolve(value);
        value += delta;
      }
    } catch (error) {
      if (error instanceof WithdrawnError) return stillWanted(adds, ({ done }, reason) => done.reject(reason));
      for (const { done } of adds) done.reject(error);
    }
    return [];
  }
}
