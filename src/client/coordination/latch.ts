/**
 * A countdown latch. It opens when its count reaches zero, and stays open.
 *
 *     latch/<name>//count                the remaining count, in decimal; absent until the latch is set
 *     latch/<name>//writer/<lease>       see `exactly-once-key.ts`
 *
 *     not set ──(set n)──▶ closed: n ──(count down)──▶ … ──▶ 0: open
 *
 * Guarantees: each decrement is applied exactly once, even if its response is lost or its process is paused.
 *
 * Not guaranteed: if a participant dies before it counts down, the latch stays closed. Bound `wait` with a signal or a
 * timeout.
 */

import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { OperationContext, tryOnceIfZeroTimeout } from "../context/operation-context.ts";
import { monitorWait } from "../context/stuck-waits.ts";
import { listAndWatch } from "../kv/list-and-watch.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { rangeRequest } from "../kv/requests.ts";
import { clusterContext } from "../session/cluster-context.ts";
import { clientClosed } from "../session/errors.ts";
import type { SessionSource } from "../session/session.ts";
import { parseCounterValue } from "./counter.ts";
import { mismatch, notCreated } from "./errors.ts";
import { ExactlyOnceKey } from "./exactly-once-key.ts";

/** A countdown latch that opens permanently at zero. Each decrement is applied exactly once. */
export class Latch {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #description: string;
  readonly #countKey: ExactlyOnceKey;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string) {
    this.name = name;
    this.#source = source;
    this.#description = describeNamed("latch", name);
    this.#countKey = new ExactlyOnceKey(source, namePrefix("latch", name), "count", this.#description);
  }

  /**
   * Sets the initial count, unless it is already set. Safe to call after the countdown has begun.
   * @throws QuorateError `MISMATCH` if the latch was set to a different count
   */
  async set(count: number, options?: CallOptions): Promise<void> {
    count = is.integer(1)(count, "latch.set", "count");
    options = checkOptions("latch.set", options, is.CALL);
    const initialValue = `${count}`;
    using ctx = clusterContext(this.#source.store, { ...options, label: this.#description });
    for (;;) {
      const created = await this.#countKey.compareAndSet(0, initialValue, ctx.callOptions());
      if (created !== null) return;
      const { kvs } = await ctx.race(this.#source.store.range(rangeRequest(this.#countKey.key), ctx.callOptions()));
      const [found] = kvs;
      // If the key was deleted after the compare-and-set, try again.
      if (found === undefined) continue;
      const remaining = Number(parseCounterValue(found.value, this.#description));
      // Every `countDown` increments the key's version, even if the latch is already open.
      const decrements = found.version - 1;
      const isSame = remaining > 0 ? remaining + decrements === count : decrements >= count;
      if (isSame) return;
      throw mismatch(
        this.#description,
        remaining > 0 ? `a count of ${remaining + decrements}` : `opened with a count <= ${decrements}`,
        initialValue,
      );
    }
  }

  /**
   * Returns the remaining count.
   * @throws QuorateError `NOT_CREATED` if the latch has not been set
   */
  async count(options?: ReadOptions): Promise<number> {
    options = checkOptions("latch.count", options, is.READ);
    const { value } = await this.#countKey.read(options);
    if (value === null) throw notCreated(this.#description);
    return Number(parseCounterValue(value, this.#description));
  }

  /**
   * Decrements the count and returns the remaining count. An open latch stays open.
   * @throws QuorateError `NOT_CREATED` if the latch has not been set
   */
  async countDown(options?: CallOptions): Promise<number> {
    options = checkOptions("latch.countDown", options, is.CALL);
    return await this.#countKey.update((value) => {
      if (value === null) throw notCreated(this.#description);
      const before = Number(parseCounterValue(value, this.#description));
      const remaining = Math.max(0, before - 1);
      return { value: `${remaining}`, result: remaining };
    }, options);
  }

  /** Waits until the latch opens. May be called before the latch is set. */
  async wait(options?: CallOptions): Promise<void> {
    options = checkOptions("latch.wait", options, is.CALL);
    const { store } = this.#source;
    using ctx = new OperationContext(store.clock, { ...tryOnceIfZeroTimeout(options), label: this.#description });
    const range = { key: this.#countKey.key, rangeEnd: "" };
    const subject = this.#description;
    const message = `a call waits for ${subject}, which has no count: call set() on it, or check the name's spelling`;
    let isUnset = false;
    using _monitor = monitorWait(store, subject, () =>
      isUnset ? { code: "QUORATE_LATCH_NOT_SET", subject, message } : null,
    );
    for await (const { kvs } of listAndWatch(store, range, { signal: ctx.signal })) {
      const kv = kvs.get(this.#countKey.key);
      if (kv !== undefined && parseCounterValue(kv.value, this.#description) === 0n) return;
      isUnset = kv === undefined;
      ctx.beforeBlocking();
    }
    ctx.throwIfDone();
    throw clientClosed();
  }
}
