/**
 * Moves delayed tasks that have a limit key into their key's backlog when they are due. Each worker has one promoter,
 * and the transaction lets only one succeed. It makes no requests while no such task exists.
 */
import type { Scheduled } from "../../../environment.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { decodeKeyTime, encodeKeyTime } from "../../kv/ordered-ids.ts";
import { deleteOp, getOp, isCreatedAt, prefixEnd, putOp, rangeAt } from "../../kv/requests.ts";
import { decodeLenient } from "../queue/envelope.ts";
import { messageIdOf } from "../queue/layout.ts";
import { CheckLoop } from "./check-loop.ts";
import { fittingPrefix } from "./record.ts";
import type { TaskTypeContext } from "./type-context.ts";

const BATCH_SIZE = 32;
/** Longest timer. Timers follow the monotonic clock, so this bounds the effect of a change to the wall clock. */
const MAX_TIMER_MS = 60_000;

export class KeyedPromoter {
  readonly #typeContext: TaskTypeContext;
  readonly #loop: CheckLoop;
  #timer: Scheduled | null = null;

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
    this.#loop = new CheckLoop(typeContext, "release delayed tasks", (_, ctx) => this.#promote(ctx));
  }

  /** Schedules a check for due tasks. */
  notify(): void {
    this.#loop.notify("");
  }

  close(): void {
    this.#loop.close();
    this.#timer?.cancel();
  }

  /** Promotes one batch and returns true, or sets the timer for the next task and returns false. */
  async #promote(ctx: OperationContext): Promise<boolean> {
    const { store, keys } = this.#typeContext;
    const prefix = keys.allDelayedKeyed;
    const notDue = `${prefix}${encodeKeyTime(store.clock.wallClock() + 1)}`;
    const success = [
      getOp(prefix, { rangeEnd: notDue, limit: BATCH_SIZE }),
      getOp(notDue, { rangeEnd: prefixEnd(prefix), limit: 1, keysOnly: true }),
    ];
    const { responses } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
    const due = fittingPrefix(rangeAt(responses, 0).kvs);
    if (due.length > 0) {
      const compare = due.map(({ key, createRevision }) => isCreatedAt(key, createRevision));
      await ctx.race(store.txn({ compare, success: this.#moveOps(due), failure: [] }, ctx.callOptions()));
      return true;
    }
    this.#timer?.cancel();
    const [next] = rangeAt(responses, 1).kvs;
    if (next === undefined) return false;
    const delayMs = decodeKeyTime(next.key.slice(prefix.length)) - store.clock.wallClock();
    this.#timer = store.clock.after(delayMs < MAX_TIMER_MS ? Math.max(0, delayMs) : MAX_TIMER_MS, () => this.notify());
    return false;
  }

  #moveOps(messages: readonly KeyValue[]): RequestOp[] {
    const { keys } = this.#typeContext;
    const markers = new Set<ByteString>();
    const moves = messages.flatMap(({ key, value }) => {
      const [, limitKey = ""] = key.slice(keys.allDelayedKeyed.length).split("/");
      const { envelope } = decodeLenient(key, value, 0);
      markers.add(keys.backlogMarker(limitKey));
      return [deleteOp(key), putOp(keys.keyedMessage(limitKey, envelope.p, messageIdOf(key)), value)];
    });
    return [...moves, ...[...markers].map((marker) => putOp(marker, ""))];
  }
}
