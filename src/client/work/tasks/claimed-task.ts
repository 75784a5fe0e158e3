/** A task that a worker has claimed: collects its history, and commits its outcome. */
import type { ByteString, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { decodeJson } from "../../kv/codec.ts";
import { deleteOp, putOp, rangeRequest } from "../../kv/requests.ts";
import type { Delivery } from "../queue/delivery.ts";
import type { EndedRecord } from "./completion-watcher.ts";
import type { TaskReference } from "./dependencies.ts";
import { finishWrites, historyOfJob } from "./history.ts";
import { encodeOpen, type History, type Job, limitPart, type OpenRecord } from "./record.ts";
import { toTaskError, withFailure } from "./task-error.ts";
import type { TaskPlace } from "./type-context.ts";

/** Additional writes that are committed with a task's final record. */
export interface Ending {
  readonly effects?: readonly RequestOp[];
  /** The task has neither a checkpoint nor progress to delete. */
  readonly isClean?: boolean;
  readonly result?: ByteString | null;
}

export class ClaimedTask {
  readonly delivery: Delivery<Job>;
  readonly maxAttempts: number;
  readonly #place: TaskPlace;
  #history: { -readonly [Name in keyof History]: History[Name] };

  constructor(place: TaskPlace, delivery: Delivery<Job>, defaultAttempts: number) {
    this.#place = place;
    this.delivery = delivery;
    this.maxAttempts = delivery.value.attempts ?? defaultAttempts;
    // Copies the input before the handler can modify it.
    this.#history = historyOfJob(delivery.value, delivery.sentAt, delivery.priority);
  }

  /** Its dependencies, after `load`. */
  get after(): readonly TaskReference[] {
    return this.#history.after ?? [];
  }

  /** Reads dependencies and earlier errors, and returns the last checkpoint. Most first attempts need no request. */
  async load(): Promise<unknown> {
    const { keys } = this.#place;
    const { attempt, value } = this.delivery;
    if (value.joins === true) {
      this.#history.after = ((await this.#read(keys.after(value.id))) as readonly TaskReference[] | null) ?? [];
    }
    if (attempt > 1) this.#history.errors = ((await this.#read(keys.record(value.id))) as OpenRecord | null)?.errors;
    return attempt === 1 && this.maxAttempts > 1 ? null : await this.#read(keys.checkpoint(value.id));
  }

  recordStart(): void {
    this.#history.startedAt = this.#place.store.clock.wallClock();
  }

  recordFailure(thrown: unknown): void {
    const failedAt = this.#place.store.clock.wallClock();
    const { errors = [], startedAt = failedAt } = this.#history;
    const { attempt } = this.delivery;
    if (errors.at(-1)?.attempt === attempt) return;
    this.#history.errors = withFailure(errors, { attempt, startedAt, failedAt, error: toTaskError(thrown) });
  }

  /** For a store that rejects the write with the history. */
  dropHistory(): void {
    this.#history = {};
  }

  /** Schedules the next attempt. The record gives `cancel()` the message's new location. */
  async retryIn(delayMs: number, reason: string): Promise<void> {
    const { id, key } = this.delivery.value;
    const { errors } = this.#history;
    await this.delivery.retryWith(delayMs, (until) => [
      putOp(this.#place.keys.record(id), encodeOpen({ ...until, reason, errors }, key)),
    ]);
  }

  /** Writes the final record in the transaction that deletes the message. */
  async finish(record: EndedRecord, { effects = [], isClean = false, result = null }: Ending = {}): Promise<void> {
    const { delivery } = this;
    const { store, keys, kept } = this.#place;
    const { id, key, queueMs, joins } = delivery.value;
    const left = [keys.cancellation(id)];
    if (!isClean) left.push(keys.checkpoint(id), keys.progress(id));
    if (key !== undefined) left.push(keys.slot(limitPart(key), id));
    if (queueMs !== undefined) left.push(keys.ticket(id));
    if (joins === true) left.push(keys.after(id));
    this.#history.finishedAt = store.clock.wallClock();
    const write = async (lease: LeaseId): Promise<void> => {
      const { chunks, commit } = finishWrites(keys, { id, token: delivery.token }, record, this.#history, lease);
      for (const chunk of chunks) await delivery.write([chunk]);
      await delivery.ack([
        ...commit,
        ...(result === null ? [] : [putOp(keys.result(id), result, lease)]),
        ...left.map((at) => deleteOp(at)),
        ...effects,
      ]);
    };
    try {
      await write(kept.current ?? (await this.#lease()));
    } catch (error) {
      if (!hasCode(error, "LEASE_NOT_FOUND") || !delivery.held) throw error;
      kept.retire();
      await write(await this.#lease());
    }
  }

  async #lease(): Promise<LeaseId> {
    const { kept, store } = this.#place;
    using ctx = new OperationContext(store.clock, { signal: this.delivery.signal });
    return await kept.lease(ctx);
  }

  async #read(at: ByteString): Promise<unknown> {
    const kv = (await this.#place.store.range(rangeRequest(at), { signal: this.delivery.signal })).kvs[0];
    return kv === undefined ? null : decodeJson(kv.key, kv.value);
  }
}
