/** A task that a worker has claimed: loads its state, collects its history, and keeps its record current when it is requeued. */

import type { ByteString, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import { decodeJson } from "../../../kv/codec.ts";
import { deleteOp, getOp, putOp, rangeAt, rangeRequest } from "../../../kv/requests.ts";
import type { AttemptRules } from "../../queue/attempt-count.ts";
import type { Delivery } from "../../queue/delivery.ts";
import { isHidden } from "../../queue/layout.ts";
import type { MessageLocation } from "../../queue/sender.ts";
import { cancels } from "../changes/cancel.ts";
import { encodeLimitKey } from "../state/keys.ts";
import { joinValue, notStoredOf } from "../state/large-value.ts";
import { releaseOps } from "../state/location.ts";
import type { FinishedRecord } from "../state/record.ts";
import {
  decodeRecord,
  dueAtOf,
  encodeOpen,
  type History,
  type Job,
  type OpenRecord,
  type Suspension,
} from "../state/record.ts";
import { toTaskError, withFailure } from "../state/task-error.ts";
import type { StepRunnerParts } from "../steps/run-parts.ts";
import { StepLog } from "../steps/step-log.ts";
import { suspendTask } from "../steps/suspend.ts";
import type { TaskReference } from "../store/dependencies.ts";
import { historyOfJob } from "../store/history.ts";
import { attemptsOf, parseCheckpoint } from "../store/task-codec.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { type FinishOptions, finishTask } from "./finish.ts";
import type { Resumer } from "./resumer.ts";

/** Returns how a task's attempts are recorded. `job` is null if another program stored that as a message. */
export function attemptRulesOf(job: Job | null, defaultAttempts: number): AttemptRules {
  return { lastAttempt: attemptsOf(job ?? {}) ?? defaultAttempts, hasStartDeadline: job?.queueMs !== undefined };
}

export class ClaimedTask {
  readonly delivery: Delivery<Job>;
  readonly maxAttempts: number;
  readonly #typeContext: TaskTypeContext;
  readonly #resumer: Resumer;
  /** Why the previous attempt failed. Valid after `load`. */
  #lastReason: string | undefined;
  /** Null until the task's steps are loaded or used. */
  #log: StepLog | null = null;
  #resumedAt = 0;
  /** Whether `load` has found a cancellation request. It looks only if the task has steps. */
  isCancelled = false;
  /** Null until the handler is about to start. */
  attempt: { readonly mayHaveChunks: boolean } | null = null;
  #history: { -readonly [Name in keyof History]: History[Name] };

  constructor(typeContext: TaskTypeContext, delivery: Delivery<Job>, defaultAttempts: number, resumer: Resumer) {
    this.#typeContext = typeContext;
    this.#resumer = resumer;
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

  /** The number of this attempt for the attempt limit, which starts again with each step that succeeds. */
  get attemptsUsed(): number {
    return this.delivery.attempt + 1 - (this.#log?.lastProgress ?? 1);
  }

  get isLastAttempt(): boolean {
    return this.attemptsUsed >= this.maxAttempts;
  }

  stepParts(): StepRunnerParts {
    return { typeContext: this.#typeContext, delivery: this.delivery, log: this.#stepLog, resumedAt: this.#resumedAt };
  }

  get #stepLog(): StepLog {
    const putRecord = (location: MessageLocation): RequestOp => this.#putRecord(location, this.#lastReason);
    this.#log ??= new StepLog(this.#typeContext.keys, this.delivery, putRecord);
    return this.#log;
  }

  get #hasSteps(): boolean {
    return isHidden(this.delivery.location.lane);
  }

  /** Reads dependencies, earlier errors and steps, and returns the last checkpoint. Most first attempts need no request. */
  async load(): Promise<ByteString | null> {
    const { keys } = this.#typeContext;
    const { attempt, value } = this.delivery;
    if (value.joins === true) {
      this.#history.after = ((await this.#read(keys.after(value.id))) as readonly TaskReference[] | null) ?? [];
    }
    if (this.#hasSteps) return await this.#loadWithSteps();
    if (attempt > 1) this.#useRecord((await this.#read(keys.record(value.id))) as OpenRecord | null);
    return this.mayHaveState ? await this.#checkpointAt(await this.#get(keys.checkpoint(value.id))) : null;
  }

  /** @throws QuorateError `MALFORMED` */
  async #checkpointAt(kv: KeyValue | undefined): Promise<ByteString | null> {
    if (kv === undefined) return null;
    const checkpoint = await joinValue((range) => this.delivery.claim.read(range), kv.key, kv.value);
    if (notStoredOf(checkpoint) === null) parseCheckpoint(kv.key, checkpoint);
    return checkpoint;
  }

  async #loadWithSteps(): Promise<ByteString | null> {
    const { keys } = this.#typeContext;
    const { claim, messageId, value } = this.delivery;
    const reads = [keys.record(value.id), keys.cancellation(value.id), keys.checkpoint(value.id)].map((key) =>
      getOp(key),
    );
    const [responses] = await Promise.all([claim.readAll(reads), this.#loadSteps()]);
    const [record, cancellation, checkpoint] = reads.map((_, at) => rangeAt(responses, at).kvs[0]);
    this.isCancelled = cancels(cancellation?.value, messageId);
    const open = record && decodeRecord(record.key, record.value);
    if (open?.state === "open") this.#useRecord(open);
    return await this.#checkpointAt(checkpoint);
  }

  async #loadSteps(): Promise<void> {
    try {
      await this.#stepLog.read("");
    } catch (error) {
      // An empty log would be archived in place of the stored one.
      this.#log = null;
      throw error;
    }
  }

  #useRecord(record: OpenRecord | null): void {
    this.#history.errors = record?.errors;
    this.#lastReason = record?.reason;
    if (record?.waits !== undefined) this.#resumedAt = dueAtOf(record) ?? 0;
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

  async suspend(suspension: Suspension): Promise<void> {
    const seenRevision = this.#stepLog.seenRevision ?? 0;
    const hasNotices = this.#resumer.hasNotices(this.delivery.value.id);
    await suspendTask(this.#typeContext, this.delivery, { suspension, seenRevision, hasNotices }, (fields) =>
      this.#putRecord(fields, this.#stepLog.lastProgress < this.delivery.attempt ? this.#lastReason : undefined),
    );
  }

  #putRecord(location: MessageLocation, reason: string | undefined): RequestOp {
    const { id, key, parent } = this.delivery.value;
    const fields = { ...location, ...(reason === undefined ? {} : { reason }), errors: this.#history.errors, parent };
    return putOp(this.#typeContext.keys.record(id), encodeOpen(fields, key));
  }

  /** Writes the final record in the transaction that deletes the message. */
  finish(record: FinishedRecord, options: FinishOptions = {}): Promise<void> {
    if (this.#log === null && this.#hasSteps) return this.#loadSteps().then(() => this.finish(record, options));
    const { delivery } = this;
    const hasNotices = this.#resumer.hasNotices(delivery.value.id);
    // A task without steps may have been sent messages, which a retry needs.
    const log = record.state === "failed" || hasNotices ? this.#stepLog : this.#log;
    const mayHaveChunks = this.attempt?.mayHaveChunks ?? delivery.hasRunBefore;
    const task = { typeContext: this.#typeContext, delivery, history: this.#history, log, hasNotices, mayHaveChunks };
    return finishTask(task, record, options);
  }

  async #get(key: ByteString): Promise<KeyValue | undefined> {
    return (await this.#typeContext.store.range(rangeRequest(key), { signal: this.delivery.signal })).kvs[0];
  }

  async #read(key: ByteString): Promise<unknown> {
    const kv = await this.#get(key);
    return kv === undefined ? null : decodeJson(kv.key, kv.value);
  }
}
