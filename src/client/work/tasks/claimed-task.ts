/** A task that a worker has claimed: collects its history, and commits its outcome. */
import type { ByteString, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { decodeJson } from "../../kv/codec.ts";
import { deleteOp, putOp, rangeRequest } from "../../kv/requests.ts";
import type { Delivery } from "../queue/delivery.ts";
import type { FinishedRecord } from "./completion-watcher.ts";
import type { TaskReference } from "./dependencies.ts";
import { finishWrites, historyOfJob } from "./history.ts";
import { encodeLimitKey, encodeOpen, type History, type Job, type OpenRecord } from "./record.ts";
import { attemptsOf, parseCheckpoint } from "./task-codec.ts";
import { toTaskError, withFailure } from "./task-error.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Additional writes that are committed with a task's final record. */
export interface FinishOptions {
  readonly effects?: readonly RequestOp[];
  /** True if the task has no checkpoint or progress to delete. */
  readonly isClean?: boolean;
  readonly result?: ByteString | null;
}

export class ClaimedTask {
  readonly delivery: Delivery<Job>;
  readonly maxAttempts: number;
  readonly #typeContext: TaskTypeContext;
  #history: { -readonly [Name in keyof History]: History[Name] };

  constructor(typeContext: TaskTypeContext, delivery: Delivery<Job>, defaultAttempts: number) {
    this.#typeContext = typeContext;
    this.delivery = delivery;
    this.maxAttempts = attemptsOf(delivery.value) ?? defaultAttempts;
    // Copies the input before the handler can modify it.
    this.#history = historyOfJob(delivery.value, delivery.sentAt, delivery.priority);
  }

  /** The task's dependencies. Valid after `load`. */
  get after(): readonly TaskReference[] {
    return this.#history.after ?? [];
  }

  /** Reads dependencies and earlier errors, and returns the last checkpoint. Most first attempts need no request. */
  async load(): Promise<unknown> {
    const { keys } = this.#typeContext;
    const { attempt, value } = this.delivery;
    if (value.joins === true) {
      this.#history.after = ((await this.#read(keys.after(value.id))) as readonly TaskReference[] | null) ?? [];
    }
    if (attempt > 1) this.#history.errors = ((await this.#read(keys.record(value.id))) as OpenRecord | null)?.errors;
    return attempt === 1 && this.maxAttempts > 1 ? null : await this.#read(keys.checkpoint(value.id), parseCheckpoint);
  }

  recordStart(): void {
    this.#history.startedAt = this.#typeContext.store.clock.wallClock();
  }

  recordFailure(thrown: unknown): void {
    const failedAt = this.#typeContext.store.clock.wallClock();
    const { errors = [], startedAt = failedAt } = this.#history;
    const { attempt } = this.delivery;
    if (errors.at(-1)?.attempt === attempt) return;
    this.#history.errors = withFailure(errors, { attempt, startedAt, failedAt, error: toTaskError(thrown) });
  }

  /** Discards the history. Used when the store rejects a write that includes it. */
  dropHistory(): void {
    this.#history = {};
  }

  /** Schedules the next attempt, and stores the message's new location in the record so that `cancel()` can find it. */
  async retryIn(delayMs: number, reason: string): Promise<void> {
    const { id, key } = this.delivery.value;
    const { errors } = this.#history;
    await this.delivery.retryWith(delayMs, (location) => [
      putOp(this.#typeContext.keys.record(id), encodeOpen({ ...location, reason, errors }, key)),
    ]);
  }

  /** Writes the final record in the transaction that deletes the message. */
  async finish(
    record: FinishedRecord,
    { effects = [], isClean = false, result = null }: FinishOptions = {},
  ): Promise<void> {
    const { delivery } = this;
    const { store, keys, resultLeases } = this.#typeContext;
    const { id, key, queueMs, joins } = delivery.value;
    const obsoleteKeys = [keys.cancellation(id)];
    if (!isClean) obsoleteKeys.push(keys.checkpoint(id), keys.progress(id));
    if (key !== undefined) obsoleteKeys.push(keys.slot(encodeLimitKey(key), id));
    if (queueMs !== undefined) obsoleteKeys.push(keys.queueTimeout(id));
    if (joins === true) obsoleteKeys.push(keys.after(id));
    this.#history.finishedAt = store.clock.wallClock();
    const write = async (lease: LeaseId): Promise<void> => {
      const { chunks, commit } = finishWrites(keys, { id, token: delivery.token }, record, this.#history, lease);
      for (const chunk of chunks) await delivery.write([chunk]);
      await delivery.ack([
        ...commit,
        ...(result === null ? [] : [putOp(keys.result(id), result, lease)]),
        ...obsoleteKeys.map((obsoleteKey) => deleteOp(obsoleteKey)),
        ...effects,
      ]);
    };
    try {
      await write(resultLeases.tryLease() ?? (await this.#lease()));
    } catch (error) {
      if (!hasCode(error, "LEASE_NOT_FOUND") || !delivery.held) throw error;
      resultLeases.retire();
      await write(await this.#lease());
    }
  }

  async #lease(): Promise<LeaseId> {
    const { resultLeases, store } = this.#typeContext;
    using ctx = new OperationContext(store.clock, { signal: this.delivery.signal });
    return await resultLeases.lease(ctx);
  }

  async #read(key: ByteString, parse = decodeJson): Promise<unknown> {
    const kv = (await this.#typeContext.store.range(rangeRequest(key), { signal: this.delivery.signal })).kvs[0];
    return kv === undefined ? null : parse(kv.key, kv.value);
  }
}
