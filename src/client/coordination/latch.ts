/**
 * A latch: opens when it was counted down to zero, and stays open.
 *
 *     latch/<name>//count                what is left, in decimal; none: it was not set
 *     latch/<name>//writer/<lease>       see `exactly-once-key.ts`
 *
 *     not set ──(set n)──▶ closed: n ──(count down)──▶ … ──▶ 0: open
 *
 * Promises: each count-down counts exactly once, also when its answer is lost, and however often its program was paused.
 *
 * Does not promise: that one who dies is counted: then it stays closed. Waits have a signal and a time.
 */

import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { OperationContext, tryOnceIfZeroTimeout } from "../context/operation-context.ts";
import { follow } from "../kv/list-and-watch.ts";
import { described, namePrefix } from "../kv/names.ts";
import { rangeRequest } from "../kv/requests.ts";
import { clusterContext } from "../session/cluster-context.ts";
import { closedSharing } from "../session/errors.ts";
import type { SessionSource } from "../session/session.ts";
import { numberOf } from "./counter.ts";
import { mismatch, notCreated } from "./errors.ts";
import { Register } from "./exactly-once-key.ts";

/** A countdown latch that opens permanently at zero. Each decrement is applied exactly once. */
export class Latch {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #what: string;
  readonly #register: Register;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string) {
    this.name = name;
    this.#source = source;
    this.#what = described("latch", name);
    this.#register = new Register(source, namePrefix("latch", name), "count", this.#what);
  }

  /**
   * Sets the initial count, unless it is already set. Safe to call after the countdown has begun.
   * @throws QuorateError `MISMATCH` if the latch was set to a different count
   */
  async set(count: number, options?: CallOptions): Promise<void> {
    count = is.integer(1)(count, "latch.set", "count");
    options = checkOptions("latch.set", options, is.CALL);
    const wanted = `${count}`;
    using ctx = clusterContext(this.#source.store, { ...options, what: this.#what });
    for (;;) {
      const created = await this.#register.compareAndSet(0, wanted, ctx.callOptions());
      if (created !== null) return;
      const { kvs } = await ctx.race(this.#source.store.range(rangeRequest(this.#register.key), ctx.callOptions()));
      const [found] = kvs;
      // Deleted just now.
      if (found === undefined) continue;
      const left = Number(numberOf(found.value, this.#what));
      // Each count-down has made a version, also those of one that was open.
      const downs = found.version - 1;
      const isSame = left > 0 ? left + downs === count : downs >= count;
      if (isSame) return;
      throw mismatch(this.#what, left > 0 ? `a count of ${left + downs}` : `opened with a count <= ${downs}`, wanted);
    }
  }

  /** Returns the remaining count. @throws QuorateError `NOT_CREATED` if the latch has not been set */
  async count(options?: ReadOptions): Promise<number> {
    options = checkOptions("latch.count", options, is.READ);
    const { value } = await this.#register.read(options);
    if (value === null) throw notCreated(this.#what);
    return Number(numberOf(value, this.#what));
  }

  /**
   * Decrements the count and returns the remainder. An open latch stays open.
   * @throws QuorateError `NOT_CREATED` if the latch has not been set
   */
  async countDown(options?: CallOptions): Promise<number> {
    options = checkOptions("latch.countDown", options, is.CALL);
    return await this.#register.change((value) => {
      if (value === null) throw notCreated(this.#what);
      const before = Number(numberOf(value, this.#what));
      const left = Math.max(0, before - 1);
      return { value: `${left}`, result: left };
    }, options);
  }

  /** Waits until the latch opens. May be called before it is set. */
  async wait(options?: CallOptions): Promise<void> {
    options = checkOptions("latch.wait", options, is.CALL);
    const { store } = this.#source;
    using ctx = new OperationContext(store.clock, { ...tryOnceIfZeroTimeout(options), what: this.#what });
    const range = { key: this.#register.key, rangeEnd: "" };
    for await (const { kvs } of follow(store, range, { signal: ctx.signal })) {
      const kv = kvs.get(this.#register.key);
      if (kv !== undefined && numberOf(kv.value, this.#what) === 0n) return;
      ctx.beforeBlocking();
    }
    ctx.throwIfDone();
    throw closedSharing();
  }
}
