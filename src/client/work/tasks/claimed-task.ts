/** A task that a worker has claimed: collects its history, and commits its outcome. */

import type { ByteString, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { decodeJson } from "../../kv/codec.ts";
import { deleteOp, putOp, rangeRequest } from "../../kv/requests.ts";
import type { AttemptRules } from "../queue/attempt-count.ts";
import type { Delivery } from "../queue/delivery.ts";
import type { MessageLocation } from "../queue/sender.ts";
import type { FinishedRecord } from "./completion-watcher.ts";
import type { TaskReference } from "./dependencies.ts";
import { finishWrites, historyOfJob } from "./history.ts";
import { releaseOps } from "./location.ts";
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

/** Returns how a task's attempts are recorded. `job` is null if another program stored that as a message. */
export function attemptRulesOf(job: Job | null, defaultAttempts: number): AttemptRules {
  return { lastAttempt: attemptsOf(job ?? {}) ?? defaultAttempts, hasStartDeadline: job?.queueMs !== undefined };
}

export class ClaimedTask {
  readonly delivery: Delivery<Job>;
  readonly maxAttempts: number;
  readonly #typeContext: TaskTypeContext;
  /** Why the previous attempt failed. Valid after `load`. */
  #lastReason: string | undefined;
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

  /**
   * Whether an earlier run may have left a checkpoint or progress. Workers of earlier releases hand back a task's only
   * attempt without a trace.
   */
  get mayHaveState(): boolean {
    return this.delivery.hasRunBefore || this.maxAttempts === 1;
  }

  /** Reads dependencies and earlier errors, and returns the last checkpoint. Most first attempts need no request. */
  async load(): Promise<unknown> {
    const { keys } = this.#typeContext;
    const { attempt, value } = this.delivery;
    if (value.joins === true) {
      this.#history.after = ((await this.#read(keys.after(value.id))) as readonly TaskReference[] | null) ?? [];
    }
    if (attempt > 1) {
      const record = (await this.#read(keys.record(value.id))) as OpenRecord | null;
      this.#history.errors = record?.errors;
      this.#lastReason = record?.reason;
    }
    return this.mayHaveState ? await this.#read(keys.checkpoint(value.id), parseCheckpoint) : null;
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
    await this.delivery.retryWith(delayMs, (location) => [this.#putRecord(location, reason)]);
  }

  /** Runs the task again after `delayMs` without counting this attempt. A task with a limit key frees its slot. */
  async snooze(delayMs: number): Promise<void> {
    const { delivery } = this;
    const { store, keys } = this.#typeContext;
    const { id, key } = delivery.value;
    if (key === undefined) {
      return await delivery.snoozeWith(delayMs, (location) => [this.#putRecord(location, this.#lastReason)]);
    }
    const location = { ...delivery.location, dueMs: store.clock.wallClock() + delayMs };
    await delivery.moveOut((message) => [
      deleteOp(keys.slot(encodeLimitKey(key), id)),
      this.#putRecord(location, this.#lastReason),
      ...releaseOps(this.#typeContext, { ...location, key }, message),
    ]);
  }

  #putRecord(location: MessageLocation, reason: string | undefined): RequestOp {
    const { id, key } = this.delivery.value;
    const fields = { ...location, ...(reason === undefined ? {} : { reason }), errors: this.#history.errors };
    return putOp(this.#typeContext.keys.record(id), encodeOpen(fields, key));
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
      await delivery.ackWith([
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
