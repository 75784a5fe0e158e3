/**
 * A worker's copy of its type's overrides, kept current by the watch of the control keys. It may be stale, so admission
 * compares it with the store. It also ends pauses, by deleting them: workers whose clocks differ would otherwise pass a
 * task back and forth between the queue and the backlog.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { malformed } from "../../../client/kv/errors.ts";
import { deleteOp } from "../../../client/kv/requests.ts";
import type { Scheduled } from "../../../environment.ts";
import type { ByteString, Compare, KeyValue } from "../../../shared/wire/kv.ts";
import { encodeLimitKey, type Signal } from "../format/task/keys.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { KeyLimits } from "../store/options/options.ts";
import { decodeOverride, isReadable } from "../store/options/override-format.ts";
import type { Section, Service } from "../store/service.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { type EffectiveLimits, isOverrideUnchanged, withOverride } from "./overrides.ts";

/** Timers follow the monotonic clock, so this bounds the effect of a change to the wall clock. */
const MAX_TIMER_MS = 60_000;

/** A key's limits, and the comparisons for a write that relies on them. */
export interface LimitsSnapshot {
  readonly limits: EffectiveLimits;
  readonly unchanged: readonly Compare[];
}

export class OverrideView implements Service {
  readonly section: Section = "overrides";
  /** False while the control keys are being listed, when any key may have an override. */
  isComplete = false;
  /** Called when a key is paused, but not when its pause is extended. */
  onPause: (() => void) | undefined;
  /** Called when the worker has claimed a task of a paused key. */
  onPausedTask: (() => void) | undefined;
  readonly #typeContext: TaskTypeContext;
  readonly #defaults: KeyLimits;
  readonly #loop: CheckLoop;
  readonly #stored = new Map<ByteString, readonly KeyValue[]>();
  readonly #paused = new Set<ByteString>();
  readonly #timers = new Map<ByteString, Scheduled>();

  constructor(typeContext: TaskTypeContext, defaults: KeyLimits) {
    this.#typeContext = typeContext;
    this.#defaults = defaults;
    this.#loop = new CheckLoop(typeContext, "apply the limits of a key", (key, ctx) => this.#endPause(key, ctx));
  }

  get isEmpty(): boolean {
    return this.#stored.size === 0;
  }

  get hasPause(): boolean {
    return this.#paused.size > 0;
  }

  fieldsOf(limitKey: ByteString): readonly KeyValue[] {
    return this.#stored.get(limitKey) ?? [];
  }

  /** Returns the limits of a task that was submitted with `key`. */
  limitsOf(key: string | undefined): EffectiveLimits {
    if (key === undefined || this.isEmpty) return this.#defaults;
    return this.limitsAt(encodeLimitKey(key));
  }

  limitsAt(limitKey: ByteString): EffectiveLimits {
    const kvs = this.#stored.get(limitKey);
    return kvs === undefined ? this.#defaults : withOverride(this.#defaults, kvs);
  }

  snapshot(limitKey: ByteString): LimitsSnapshot {
    const kvs = this.fieldsOf(limitKey);
    const unchanged = isOverrideUnchanged(this.#typeContext.keys.override(limitKey), kvs);
    return { limits: withOverride(this.#defaults, kvs), unchanged };
  }

  onScanned(): void {
    this.isComplete = true;
  }

  onEvent(signal: Signal, kv: KeyValue, exists: boolean): void {
    if (signal.type !== "override") return;
    const limitKey = signal.part;
    const kvs = [...this.fieldsOf(limitKey).filter(({ key }) => key !== kv.key), ...(exists ? [kv] : [])];
    if (kvs.length === 0) this.#stored.delete(limitKey);
    else this.#stored.set(limitKey, kvs);
    if (exists && !isReadable(kv)) this.#loop.warn(malformed(kv.key), "it is ignored until setLimits() replaces it");
    if (decodeOverride(kvs).pausedUntil === undefined) this.#paused.delete(limitKey);
    else if (!this.#paused.has(limitKey)) {
      this.#paused.add(limitKey);
      this.onPause?.();
    }
    this.#loop.notify(limitKey);
  }

  /** Forgets the overrides, before they are read again. */
  reset(): void {
    this.isComplete = false;
    this.#stored.clear();
    this.#paused.clear();
    this.#cancelTimers();
  }

  close(): void {
    this.#loop.close();
    this.#cancelTimers();
  }

  #cancelTimers(): void {
    for (const timer of this.#timers.values()) timer.cancel();
    this.#timers.clear();
  }

  async #endPause(limitKey: ByteString, ctx: OperationContext): Promise<boolean> {
    const { store, keys } = this.#typeContext;
    this.#timers.get(limitKey)?.cancel();
    this.#timers.delete(limitKey);
    const { pausedUntil } = decodeOverride(this.fieldsOf(limitKey));
    if (pausedUntil === undefined) return false;
    const leftMs = pausedUntil - store.clock.wallClock();
    if (leftMs > 0) {
      const timer = store.clock.after(Math.min(Math.ceil(leftMs), MAX_TIMER_MS), () => this.#loop.notify(limitKey));
      timer.deferrable?.({ unchangedMs: 0, withinMs: leftMs });
      this.#timers.set(limitKey, timer);
      return false;
    }
    // If the override has changed, its event causes another check.
    const success = [deleteOp(`${keys.override(limitKey)}pausedUntil`)];
    await ctx.race(store.txn({ compare: this.snapshot(limitKey).unchanged, success, failure: [] }, ctx.callOptions()));
    return false;
  }
}
