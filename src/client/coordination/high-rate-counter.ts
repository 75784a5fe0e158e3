/**
 * A counter for clients that add frequently. Additions made while a transaction is in flight are batched into the next
 * one.
 *
 *     add add add │ add add          each group is one transaction; each addition still returns its own result
 *
 * The keys, guarantees and failure modes are those of `counter.ts`, and both kinds of counter share the value of a
 * name. A call that times out or is aborted before its transaction starts has no effect. All additions in a transaction
 * fail together.
 */

import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { describeNamed } from "../kv/names.ts";
import { clusterContext } from "../session/cluster-context.ts";
import type { SessionSource } from "../session/session.ts";
import { Counter, toBigInt } from "./counter.ts";
import { outcomeUnknown } from "./errors.ts";

interface PendingAdd {
  readonly delta: bigint;
  readonly done: PromiseWithResolvers<bigint>;
  /**
   * Withdraws this addition from its batch. The transaction is aborted once all of its additions are withdrawn. Null
   * until the addition is in a batch.
   */
  withdraw: (() => void) | null;
}

/** A counter for frequent updates: additions made while a request is in flight are batched. Reuse the object. */
export class HighRateCounter {
  readonly name: string;
  readonly #description: string;
  readonly #counter: Counter;
  readonly #source: SessionSource;
  #waiting: PendingAdd[] = [];
  #isFlushing = false;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string) {
    this.name = name;
    this.#description = describeNamed("counter", name);
    this.#source = source;
    this.#counter = new Counter(source, name);
  }

  get(options?: ReadOptions): Promise<bigint> {
    return this.#counter.get(options);
  }

  /** Adds an integer, which may be negative, and returns the value just after this addition. */
  async add(delta: bigint | number = 1n, options?: CallOptions): Promise<bigint> {
    options = checkOptions("highRateCounter.add", options, is.CALL);
    const add: PendingAdd = {
      delta: toBigInt(delta, this.#description),
      done: Promise.withResolvers(),
      withdraw: null,
    };
    using ctx = clusterContext(this.#source.store, { ...options, label: this.#description });
    ctx.throwIfDone();
    this.#waiting.push(add);
    if (!this.#isFlushing) void this.#flush();
    try {
      return await ctx.race(add.done.promise);
    } catch (error) {
      if (add.withdraw === null) {
        this.#waiting = this.#waiting.filter((other) => other !== add);
        throw error;
      }
      add.withdraw();
      throw ctx.signal.aborted ? outcomeUnknown(this.#description, error) : error;
    }
  }

  async #flush(): Promise<void> {
    this.#isFlushing = true;
    // Yield once, so that additions made synchronously after this one join the same batch.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const adds = this.#waiting;
      this.#waiting = [];
      const controller = new AbortController();
      let activeCallers = adds.length;
      const withdraw = (): void => {
        activeCallers -= 1;
        if (activeCallers === 0) controller.abort();
      };
      let sum = 0n;
      for (const add of adds) {
        add.withdraw = withdraw;
        sum += add.delta;
      }
      try {
        let value = (await this.#counter.add(sum, { signal: controller.signal })) - sum;
        for (const { delta, done } of adds) {
          value += delta;
          done.resolve(value);
        }
      } catch (error) {
        for (const { done } of adds) done.reject(error);
      }
    }
    this.#isFlushing = false;
  }
}
