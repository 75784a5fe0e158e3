/**
 * Moves delayed tasks that have a limit key into their key's backlog when they are due. Each worker has one promoter,
 * and the transaction lets only one succeed. It makes no requests while no such task exists.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { readNamed } from "../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../client/kv/names.ts";
import { decodeKeyTime, encodeKeyTime } from "../../../client/kv/ordered-ids.ts";
import { getOp, prefixEnd, rangeRequest } from "../../../client/kv/requests.ts";
import type { Scheduled } from "../../../environment.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { decodeLenient } from "../../queue/store/envelope.ts";
import { messageIdOf } from "../../storage/layout.ts";
import type { Change } from "../format/events.ts";
import { taskAt } from "../format/stage.ts";
import { fieldsOf, locationOf } from "../format/task/format.ts";
import type { Signal } from "../format/task/keys.ts";
import { fittingPrefix } from "../format/task/record.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { Section, Service } from "../store/service.ts";
import { changeOf, commit } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

const BATCH_SIZE = 32;
/** Longest timer. Timers follow the monotonic clock, so this bounds the effect of a change to the wall clock. */
const MAX_TIMER_MS = 60_000;
/** How far a check looks ahead, at least. */
const HORIZON_MS = 1_000;
/** The pause after a check. Without it, every worker would make a request for each submission. */
const CHECK_INTERVAL_MS = 50;

export class KeyedPromoter implements Service {
  readonly section: Section = "limits";
  readonly #typeContext: TaskTypeContext;
  readonly #loop: CheckLoop;
  #isSuspended = false;
  #timer: { readonly scheduled: Scheduled; readonly dueMs: number } | null = null;

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
    this.#loop = new CheckLoop(typeContext, "release delayed tasks", (_, ctx) => this.#promote(ctx));
  }

  onEvent({ type }: Signal): void {
    if (type === "delay") this.#notify();
  }

  /** Schedules a check for due tasks. */
  #notify(): void {
    this.#isSuspended = false;
    this.#loop.notify("");
  }

  /** Makes no more checks until the next event. */
  suspend(): void {
    this.#isSuspended = true;
    this.#timer?.scheduled.cancel();
    this.#timer = null;
  }

  close(): void {
    this.#loop.close();
    this.#timer?.scheduled.cancel();
  }

  /** Promotes one batch and returns true, or sets the timer for the next task and returns false. */
  async #promote(ctx: OperationContext): Promise<boolean> {
    if (this.#isSuspended) return false;
    const { store, keys } = this.#typeContext;
    const notDue = this.#keyAt(store.clock.wallClock() + 1);
    // A range read takes time for every key in the range, whatever its limit, so later tasks are left out.
    const horizon = this.#keyAt(Math.max(this.#timer?.dueMs ?? 0, store.clock.wallClock() + HORIZON_MS));
    const reads = {
      dueNow: getOp(keys.allDelayedKeyed, { rangeEnd: notDue, limit: BATCH_SIZE, maxCount: 0 }),
      dueSoon: getOp(notDue, { rangeEnd: horizon, limit: 1, keysOnly: true, maxCount: 0 }),
    };
    const { dueNow, dueSoon } = await readNamed(store, reads, ctx);
    const { kvs, more } = dueNow;
    const due = fittingPrefix(kvs);
    if (due.length > 0) {
      await commit(
        this.#typeContext,
        due.flatMap((message) => this.#promotion(message) ?? []),
        ctx,
      );
      if (more || due.length < kvs.length) return true;
    } else {
      const next = dueSoon.kvs[0] ?? (this.#timer === null ? await this.#firstFrom(horizon, ctx) : undefined);
      if (next !== undefined) this.#setTimer(decodeKeyTime(next.key.slice(keys.allDelayedKeyed.length)));
    }
    await ctx.sleep(CHECK_INTERVAL_MS);
    return due.length > 0;
  }

  #keyAt(timeMs: number): ByteString {
    return `${this.#typeContext.keys.allDelayedKeyed}${encodeKeyTime(timeMs)}`;
  }

  async #firstFrom(from: ByteString, ctx: OperationContext): Promise<KeyValue | undefined> {
    const { store, keys } = this.#typeContext;
    const request = rangeRequest(from, { rangeEnd: prefixEnd(keys.allDelayedKeyed), limit: 1, keysOnly: true });
    return (await ctx.race(store.range(request, ctx.callOptions()))).kvs[0];
  }

  #setTimer(dueMs: number): void {
    if (this.#isSuspended) return;
    const { clock } = this.#typeContext.store;
    const untilDueMs = dueMs - clock.wallClock();
    const delayMs = untilDueMs < MAX_TIMER_MS ? Math.max(0, untilDueMs) : MAX_TIMER_MS;
    this.#timer?.scheduled.cancel();
    const scheduled = clock.after(delayMs, () => {
      this.#timer = null;
      this.#notify();
    });
    const timer = { scheduled, dueMs: clock.wallClock() + delayMs };
    scheduled.deferrable?.({ unchangedMs: 0, withinMs: untilDueMs, onDeferred: (ms) => (timer.dueMs += ms) });
    this.#timer = timer;
  }

  #promotion(message: KeyValue): Change | null {
    const { key, value } = message;
    const [, limitKey = ""] = key.slice(this.#typeContext.keys.allDelayedKeyed.length).split("/");
    const { partition, priority } = fieldsOf(decodeLenient(key, value, 0).envelope);
    const location = locationOf({ partition, priority, messageId: messageIdOf(key) }, textOfPart(limitKey));
    // The move does not involve the task's ID.
    return changeOf(this.#typeContext, taskAt("", "delay", location, { message }), { type: "promote" });
  }
}
