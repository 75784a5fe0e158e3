/**
 * Delays tasks that keep their key's slot while the key is paused or its rate window is full. They cannot wait in the
 * key's backlog, where another task could overtake them.
 *
 * Each return to a worker costs several commits, so the delay is long, and this worker ends it as soon as its copy of the
 * limits allows a start, or the worker stops. After a crash, the task returns when it is due, like any delayed task.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { batchesOf } from "../../storage/bulk.ts";
import type { Change } from "../format/events.ts";
import type { StoredTask } from "../format/stage.ts";
import { encodeLimitKey } from "../format/task/keys.ts";
import { countOf } from "../limits/rate-window.ts";
import { CheckLoop } from "../store/check-loop.ts";
import { changeOf, changeTasks } from "../store/stored-task.ts";
import type { ClaimedTask } from "./attempt/claimed-task.ts";
import type { TaskWorkerParts } from "./shared/worker-parts.ts";

const MIN_DELAY_MS = 1_000;
const MAX_DELAY_MS = 30_000;
/** Keeps the tasks of keys that were paused together from returning together. */
const JITTER_MS = 10_000;
/** How often the worker looks at its copy of the limits, which takes no request. */
const CHECK_INTERVAL_MS = 500;
/** Further tasks return only when they are due. */
const MAX_WAITS = 20_000;
/** Waking reads the tasks' messages, which can be large. */
const WAKE_BATCH_SIZE = 16;
/** How long waking may delay a closing client. */
const CLOSE_TIMEOUT_MS = 2_000;

interface Wait {
  readonly limitKey: ByteString;
  readonly messageId: string;
  /** Bounds of the stored due time. Any other delay, such as an operator's, is left alone. */
  readonly minDueMs: number;
  readonly maxDueMs: number;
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
    const { messageId, value } = task.delivery;
    const limitKey = encodeLimitKey(value.key ?? "");
    const blockedMs = this.#blockedMs(limitKey);
    if (blockedMs === null) {
      // The copy is stale, or this worker does not watch the rate windows. So it would not see the wait end.
      const recheckMs = Math.min(MAX_DELAY_MS, Math.max(MIN_DELAY_MS, Math.round(overdueMs / 10)));
      return await task.release({ type: "snooze", delayMs: recheckMs, keepsSlot: true });
    }
    const startedAt = clock.wallClock();
    const longestMs = MAX_DELAY_MS - (random.uint32() % JITTER_MS);
    const delayMs = Math.min(Math.ceil(blockedMs) + MIN_DELAY_MS, longestMs, task.remainingMs);
    await task.release({ type: "snooze", delayMs, keepsSlot: true });
    if (this.#waits.size >= MAX_WAITS) return;
    const [minDueMs, maxDueMs] = [startedAt + delayMs, clock.wallClock() + delayMs];
    this.#waits.set(value.id, { limitKey, messageId, minDueMs, maxDueMs });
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
      await ctx.raceKeepingAlive(this.#end(new Map(this.#waits), ctx));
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
    for (const [id, { maxDueMs }] of this.#waits) if (maxDueMs <= now) this.#waits.delete(id);
    const ended = new Map([...this.#waits].filter(([, { limitKey }]) => this.#blockedMs(limitKey) === null));
    await this.#end(ended, ctx);
    return this.#waits.size > 0;
  }

  async #end(ended: ReadonlyMap<string, Wait>, ctx: OperationContext): Promise<void> {
    const { typeContext } = this.#parts;
    for (const ids of batchesOf([...ended.keys()], WAKE_BATCH_SIZE)) {
      for (const id of ids) if (this.#waits.get(id) === ended.get(id)) this.#waits.delete(id);
      await changeTasks(typeContext, ids, (task) => this.#wake(task, ended.get(task.id)), ctx, { withValues: true });
    }
  }

  #wake(task: StoredTask, wait: Wait | undefined): Change | null {
    const { record, position } = task;
    if (wait === undefined || position !== "delay" || record?.state !== "open") return null;
    const { messageId, dueMs = 0 } = record;
    if (messageId !== wait.messageId || dueMs < wait.minDueMs || dueMs > wait.maxDueMs) return null;
    if (task.cancellation !== undefined) return changeOf(this.#parts.typeContext, task, { type: "wakeForCleanup" });
    return changeOf(this.#parts.typeContext, task, { type: "reschedule", delayMs: 0, priority: undefined });
  }
}
