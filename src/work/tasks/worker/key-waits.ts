/**
 * Delays tasks that keep their key's slot while the key is paused or its rate window is full. They cannot wait in the
 * key's backlog, where another task could overtake them.
 *
 * Each return to a worker costs several commits, so the delay is long, and this worker ends it as soon as its copy of the
 * limits allows a start, or the worker stops. In case the worker has crashed, `setLimits` also ends it when it ends a pause.
 * An earlier release does not, so the task still returns every few minutes.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { batchesOf } from "../../storage/bulk.ts";
import { isPermanentError } from "../format/errors.ts";
import { encodeLimitKey } from "../format/task/keys.ts";
import { countOf } from "../limits/rate-window.ts";
import { WAKE_BATCH_SIZE, wakeHolders } from "../limits/waiting-holders.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { ClaimedTask } from "./attempt/claimed-task.ts";
import type { TaskWorkerParts } from "./shared/worker-parts.ts";

const MIN_DELAY_MS = 1_000;
const MAX_DELAY_MS = 30_000;
const MAX_PAUSED_DELAY_MS = 600_000;
/** A random part of the longest delay is left out, so that keys that were paused together do not return together. */
const JITTER = 1 / 3;
/** How often the worker looks at its copy of the limits, which takes no request. */
const CHECK_INTERVAL_MS = 500;
/** Further tasks return only when they are due, after a short delay. */
const MAX_WAITS = 20_000;
/** How long waking may delay a closing client. */
const CLOSE_TIMEOUT_MS = 2_000;

interface Wait {
  readonly limitKey: ByteString;
  readonly dueMs: number;
}

export class KeyWaits {
  readonly #parts: TaskWorkerParts;
  readonly #loop: CheckLoop;
  /** By task ID. */
  readonly #waits = new Map<string, Wait>();

  constructor(parts: TaskWorkerParts) {
    this.#parts = parts;
    this.#loop = new CheckLoop(parts.typeContext, "resume tasks that wait for their key", (_, ctx) => this.#check(ctx));
  }

  /** Ends the claim of a task whose start was denied, and leaves it its slot. */
  async delay(task: ClaimedTask, overdueMs = 0): Promise<void> {
    const { clock, random } = this.#parts.typeContext.store;
    const { value } = task.delivery;
    const limitKey = encodeLimitKey(value.key ?? "");
    const blockedMs = this.#blockedMs(limitKey);
    if (blockedMs === null) {
      // The copy is stale, or this worker does not watch the rate windows. So it would not see the wait end.
      const recheckMs = Math.min(MAX_DELAY_MS, Math.max(MIN_DELAY_MS, Math.round(overdueMs / 10)));
      return await task.release({ type: "snooze", delayMs: recheckMs, keepsSlot: true });
    }
    const isPaused = this.#parts.overrides.limitsAt(limitKey).pausedUntil !== undefined;
    const maxMs = isPaused && this.#waits.size < MAX_WAITS ? MAX_PAUSED_DELAY_MS : MAX_DELAY_MS;
    const longestMs = maxMs - (random.uint32() % (JITTER * maxMs));
    const delayMs = Math.min(Math.ceil(blockedMs) + MIN_DELAY_MS, longestMs, task.remainingMs);
    await task.release({ type: "snooze", delayMs, keepsSlot: true, waitsForKey: true });
    if (this.#waits.size >= MAX_WAITS) return;
    this.#waits.set(value.id, { limitKey, dueMs: clock.wallClock() + delayMs });
    this.#loop.notify("");
  }

  close(): void {
    this.#loop.close();
  }

  /** Ends all delays when the worker stops, so that another worker watches their keys. Never rejects. */
  async wakeAll(): Promise<void> {
    const { clock, state } = this.#parts.typeContext.store;
    if (this.#waits.size === 0 || state.is !== "connected") return;
    using ctx = new OperationContext(clock, { timeoutMs: CLOSE_TIMEOUT_MS });
    try {
      await ctx.raceKeepingAlive(this.#end([...this.#waits], ctx));
    } catch {
      // The remaining tasks return when they are due.
    }
  }

  /** Returns the longest that the key's pause or full window can last, or null if this worker knows of neither. */
  #blockedMs(limitKey: ByteString): number | null {
    const { overrides, usage, typeContext } = this.#parts;
    const { pausedUntil, rate } = overrides.limitsAt(limitKey);
    if (pausedUntil !== undefined) return Math.max(0, pausedUntil - typeContext.store.clock.wallClock());
    return rate !== undefined && countOf({ kv: usage.window(limitKey) }) >= rate.limit ? rate.windowMs : null;
  }

  async #check(ctx: OperationContext): Promise<boolean> {
    const { typeContext } = this.#parts;
    await ctx.sleep(CHECK_INTERVAL_MS, { background: true });
    const now = typeContext.store.clock.wallClock();
    for (const [id, { dueMs }] of this.#waits) if (dueMs <= now) this.#waits.delete(id);
    const ended = [...this.#waits].filter(([, { limitKey }]) => this.#blockedMs(limitKey) === null);
    await this.#end(ended, ctx);
    return this.#waits.size > 0;
  }

  /** Keeps the waits that a passing error has not ended, because they may be due only in minutes. */
  async #end(ended: readonly (readonly [id: string, Wait])[], ctx: OperationContext): Promise<void> {
    for (const batch of batchesOf(ended, WAKE_BATCH_SIZE)) {
      for (const [id, wait] of batch) if (this.#waits.get(id) === wait) this.#waits.delete(id);
      try {
        await wakeHolders(
          this.#parts.typeContext,
          batch.map(([id]) => id),
          ctx,
        );
      } catch (error) {
        if (!isPermanentError(error)) for (const [id, wait] of batch) this.#waits.set(id, this.#waits.get(id) ?? wait);
        throw error;
      }
    }
  }
}
