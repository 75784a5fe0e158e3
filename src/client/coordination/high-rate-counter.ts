/**
 * A counter for programs that add often: adds that come while one is under way are made together, by the next.
 *
 *     add add add │ add add          each column is one transaction; each add gets its own number all the same
 *
 * Keys, promises and failures are those of `counter.ts`, with which it shares its numbers. A call that is given up
 * before its transaction has begun had no effect; all adds of a transaction fail together.
 */

import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { described } from "../kv/names.ts";
import { clusterContext } from "../session/cluster-context.ts";
import type { SessionSource } from "../session/session.ts";
import { Counter, wholeNumber } from "./counter.ts";
import { outcomeUnknown } from "./errors.ts";

interface Add {
  readonly delta: bigint;
  readonly done: PromiseWithResolvers<bigint>;
  /** Gives up the transaction that it is in, when all in it do; null: it is in none yet. */
  withdraw: (() => void) | null;
}

/** A counter for frequent updates: additions made while a request is in flight are batched. Reuse the object. */
export class HighRateCounter {
  readonly name: string;
  readonly #what: string;
  readonly #counter: Counter;
  readonly #source: SessionSource;
  #waiting: Add[] = [];
  #adding = false;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string) {
    this.name = name;
    this.#what = described("counter", name);
    this.#source = source;
    this.#counter = new Counter(source, name);
  }

  get(options?: ReadOptions): Promise<bigint> {
    return this.#counter.get(options);
  }

  /** Adds an integer, which may be negative, and returns the value just after this addition. */
  async add(delta: bigint | number = 1n, options?: CallOptions): Promise<bigint> {
    options = checkOptions("highRateCounter.add", options, is.CALL);
    const add: Add = {
      delta: wholeNumber(delta, this.#what),
      done: Promise.withResolvers(),
      withdraw: null,
    };
    using ctx = clusterContext(this.#source.store, { ...options, what: this.#what });
    ctx.throwIfDone();
    this.#waiting.push(add);
    if (!this.#adding) void this.#addAll();
    try {
      return await ctx.race(add.done.promise);
    } catch (error) {
      if (add.withdraw === null) {
        this.#waiting = this.#waiting.filter((other) => other !== add);
        throw error;
      }
      add.withdraw();
      throw ctx.signal.aborted ? outcomeUnknown(this.#what, error) : error;
    }
  }

  async #addAll(): Promise<void> {
    this.#adding = true;
    // Those of the same turn go together.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const adds = this.#waiting;
      this.#waiting = [];
      const given = new AbortController();
      let wanted = adds.length;
      const withdraw = (): void => {
        wanted -= 1;
        if (wanted === 0) given.abort();
      };
      let sum = 0n;
      for (const add of adds) {
        add.withdraw = withdraw;
        sum += add.delta;
      }
      try {
        let value = (await this.#counter.add(sum, { signal: given.signal })) - sum;
        for (const { delta, done } of adds) {
          value += delta;
          done.resolve(value);
        }
      } catch (error) {
        for (const { done } of adds) done.reject(error);
      }
    }
    this.#adding = false;
  }
}
