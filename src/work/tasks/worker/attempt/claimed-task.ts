/** A task that a worker has claimed: loads its state, and commits its transitions. */

import { asTransfer } from "../../../../client/context/admission.ts";
import type { CallerScope } from "../../../../client/context/guesses/caller-scope.ts";
import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import type { Refusal } from "../../../../client/context/unavailable.ts";
import { decodeJson } from "../../../../client/kv/codec.ts";
import { byKey } from "../../../../client/kv/multi-read.ts";
import { comparison, getOp, rangeRequest } from "../../../../client/kv/requests.ts";
import { assert, type QuorateError } from "../../../../errors.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import { actionOf, type Facts } from "../../../handlers/attempts/life-cycle.ts";
import type { Verdict } from "../../../handlers/outages/outage.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { hiddenPartition, isHidden, visiblePartition } from "../../../storage/layout.ts";
import { cancelChildrenIn } from "../../admin/changes/cancel.ts";
import { taskCancelled } from "../../format/errors.ts";
import type { Change, Finishing, TaskEvent } from "../../format/events.ts";
import type { OptionalKey, Task } from "../../format/stage.ts";
import { groupsIn } from "../../format/steps/added-items.ts";
import { encodeCleanups, failedCleanupsIn } from "../../format/steps/cleanup-marker.ts";
import { archiveCheckpoint, isOwnCheckpoint } from "../../format/steps/kept-checkpoint.ts";
import { PATHS } from "../../format/steps/step-format.ts";
import type { Effects } from "../../format/task/effects.ts";
import { attemptsOf, cancels, decodeRecord, parseCheckpoint } from "../../format/task/format.ts";
import { notStoredOf } from "../../format/task/large-value.ts";
import {
  dueAtOf,
  encodeJson,
  type FinishedRecord,
  type Job,
  MAX_LISTED_WAITS,
  MAX_VALUE_BYTES,
  type Suspension,
  type TaskPostponement,
  type TaskReference,
} from "../../format/task/record.ts";
import type { StoredText } from "../../format/task/stored-text.ts";
import type { TaskInfo } from "../../format/task/task-info.ts";
import { reencryptCarried } from "../../run/log/carried-values.ts";
import { prepareContinuation } from "../../run/log/carry-over.ts";
import { Completions } from "../../run/log/completions.ts";
import { StepLog } from "../../run/log/step-log.ts";
import type { StepRunnerParts } from "../../run/run-parts.ts";
import { joinValue } from "../../store/outcome.ts";
import { changeOf } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { Resumer } from "../services/resumer.ts";
import type { WorkerSlot } from "../shared/run-slots.ts";
import { recordReturn } from "../shared/stalls.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";
import { readResumed } from "./cached-claim.ts";
import { awaitRunningMembers } from "./cancelled-members.ts";
import { describeExhaustion } from "./exhaustion.ts";
import { type FinishOptions, finishTask } from "./finish.ts";
import { writeNextInput } from "./next-input.ts";
import { releaseAfter } from "./released-members.ts";
import { hasRateOrPause, holdsLimitSlot, retryLimitsOf } from "./retry-limits.ts";
import { TaskJournal } from "./task-journal.ts";
import { HeldMessage } from "./task-message.ts";

/** A cancelled task may have used its attempts, and must still clean up. */
const CLEANUP_ATTEMPTS = 3;

export type Refused = Refusal & Verdict;

export class ClaimedTask {
  readonly delivery: Delivery<Job>;
  /** Complete after `load`. */
  readonly journal: TaskJournal;
  readonly #attempts: number;
  readonly #parts: TaskWorkerParts;
  readonly #typeContext: TaskTypeContext;
  readonly #resumer: Pick<Resumer, "hasNotices">;
  /** Null until the task's steps are loaded or used. */
  #log: StepLog | null = null;
  #completions: Completions | null = null;
  #resumedAt = 0;
  /** Whether the log is that of a cached run, in which no step is between its attempts. */
  #hasCachedLog = false;
  /** Whether the worker has found a cancellation request. `load` looks only if the task has steps. It is never cleared. */
  isCancelled = false;
  /** Whether the task was cancelled when it was loaded, and has cleanup steps. The claim then serves only those. */
  isCleaningUp = false;
  /** Not set in a batch, whose handler has one scope for all its tasks. */
  callerScope: CallerScope | undefined;
  slot: WorkerSlot | undefined;
  /** Whether the handler has been called under this claim. A batch that is split calls it again. */
  hasRun = false;
  /** Set if this worker cannot run the task, or one of its steps, now. */
  refused: Refused | null = null;
  /**
   * - `shared`: its handler was called together with other tasks
   * - `thrown`: that call has thrown
   * - `split`: the task is still held, and runs again in a smaller batch
   */
  batchState: "alone" | "shared" | "thrown" | "split" = "alone";
  /** Set if the task succeeds with groups. Resolves when their members are released. */
  releasing: Promise<void> | null = null;
  /** Which of its keys the task may have. */
  readonly #mayHave: Record<OptionalKey, boolean>;
  #checkpoints = 0;
  /** Unlike `#mayHave.state`, this is cleared if `load` finds none. */
  #mayHaveCheckpoint: boolean;

  constructor(parts: TaskWorkerParts, delivery: Delivery<Job>, resumer: Pick<Resumer, "hasNotices">) {
    this.#parts = parts;
    this.#typeContext = parts.typeContext;
    this.#resumer = resumer;
    this.delivery = delivery;
    this.#attempts = attemptsOf(delivery.value) ?? parts.attempts;
    const { hasRunBefore, value, stored } = delivery;
    this.#mayHave = {
      state: hasRunBefore,
      checkpointChunks: hasRunBefore,
      startTime: hasRunBefore,
      inputChunks: stored.stored.envelope.c !== undefined,
      deadline: value.queueMs !== undefined,
      dependencies: value.joins === true,
    };
    this.#mayHaveCheckpoint = hasRunBefore;
    this.journal = new TaskJournal(parts, delivery);
  }

  /** The task's dependencies. Valid after `load`. */
  get after(): readonly TaskReference[] {
    return this.journal.history.after ?? [];
  }

  /** The task as `transition` needs it. */
  get task(): Task {
    return this.#taskWith(this.journal.lastReason);
  }

  #taskWith(reason: StoredText | undefined): Task {
    const { value, stored, fence, hasRunBefore } = this.delivery;
    const { messageId } = stored;
    const { l: partition, p: priority } = stored.stored.envelope;
    const { key, parent, unique, labels } = value;
    const { errors } = this.journal.history;
    const record = {
      state: "open",
      priority,
      messageId,
      partition: visiblePartition(partition),
      hasSteps: isHidden(partition),
      key,
      reason,
      postponed: this.journal.postponed,
      errors,
      parent,
      unique,
      labels,
    } as const;
    const message = new HeldMessage(stored);
    const holder = { fence, hasRunBefore, mayHave: this.#mayHave };
    return { id: value.id, position: "held", record, message, unchanged: [], holder };
  }

  #changeOf(event: TaskEvent, task: Task = this.task): Change {
    const change = changeOf(this.#typeContext, task, event);
    assert(change !== null, `the event ${event.type} does not apply to a task that is held`);
    return change;
  }

  /** The number of this attempt for the attempt limit, which starts again with each step that succeeds. */
  get attemptsUsed(): number {
    return this.delivery.attempt + 1 - (this.#log?.lastProgress ?? 1);
  }

  get maxAttempts(): number {
    return this.#attempts + (this.isCleaningUp ? CLEANUP_ATTEMPTS : 0);
  }

  get info(): TaskInfo {
    const { value, priority, sentAt } = this.delivery;
    // JSON has no Infinity, so a submission stores the largest integer instead.
    const maxAttempts = this.#attempts < Number.MAX_SAFE_INTEGER ? this.#attempts : Number.POSITIVE_INFINITY;
    const info = { key: value.key ?? null, labels: { ...value.labels }, priority, submittedAt: sentAt, maxAttempts };
    return value.scheduledAt === undefined ? info : { ...info, scheduledAt: value.scheduledAt };
  }

  /** Why a task that has no attempt left fails. Valid after `load`. */
  get exhaustion(): string {
    return describeExhaustion(this.journal.history.errors ?? [], this.delivery.attempt - 1, this.maxAttempts);
  }

  marker(path: ByteString): ByteString | undefined {
    return this.#log?.data.get(path);
  }

  get hasCleanups(): boolean {
    return this.marker(PATHS.cleanups) !== undefined;
  }

  /** Words the failure of a cancelled task. */
  describeFailedCleanup(reason: string): string {
    const [first, ...others] = failedCleanupsIn(this.#log?.data ?? new Map());
    const steps = others.length === 0 ? "" : ` and ${others.length} more`;
    return `it was cancelled, but ${first ? JSON.stringify(first.name) + steps : "its cleanup"} failed: ${reason}`;
  }

  get hasStoredSteps(): boolean {
    return this.#log !== null && this.#log.loaded.length > 0;
  }

  get keepsSlot(): boolean {
    const { concurrency, holdWhileWaiting = false } = this.#parts.overrides.limitsOf(this.delivery.value.key);
    return holdWhileWaiting && concurrency !== undefined;
  }

  /**
   * Whether a wait may keep the claim. A limit must see the task leave and start again. A crash meanwhile costs an attempt,
   * and the task's child may cause one in each of its own. So a task risks only its first, and only if it has another.
   */
  get mayStay(): boolean {
    const [parts, { isSuspect, value }] = [this.#parts, this.delivery];
    if (this.slot === undefined || isSuspect || this.attemptsUsed > 1 || this.#attempts === 1) return false;
    return !holdsLimitSlot(parts, value.key) && !hasRateOrPause(parts, value.key);
  }

  /** With `retryWithinLimits`, when the earliest backoff of the task's steps ends. Valid after `load`. */
  get retryDueAt(): number | undefined {
    if (this.#parts.steps.retryWithinLimits !== true || this.#hasCachedLog) return undefined;
    const times = (this.#log?.loaded ?? []).flatMap(({ kind, state, failures = 0, dueAt }) =>
      kind === "step" && state === "waiting" && failures > 0 && dueAt !== undefined ? [dueAt] : [],
    );
    return times.length === 0 ? undefined : Math.min(...times);
  }

  get #deadlineAt(): number {
    const startedAt = this.isCleaningUp ? undefined : this.marker(PATHS.firstStart);
    return startedAt === undefined ? Number.POSITIVE_INFINITY : Math.ceil(Number(startedAt) + this.#parts.deadlineMs);
  }

  /** The time until the task's `deadlineMs` ends. */
  get remainingMs(): number {
    const deadlineAt = this.#deadlineAt;
    if (deadlineAt === Number.POSITIVE_INFINITY) return deadlineAt;
    return Math.max(0, deadlineAt - Math.max(this.#typeContext.store.clock.wallClock(), this.#resumedAt));
  }

  /** Writes what must precede the handler. Returns a promise only if there is something. */
  prepare(): Promise<void> | undefined {
    if (this.journal.takeChanges()) return this.#saveRecord().then(() => this.prepare());
    if (this.isCleaningUp) return this.#cancelChildren();
    if (this.#parts.deadlineMs === Number.POSITIVE_INFINITY || this.marker(PATHS.firstStart) !== undefined)
      return undefined;
    return this.#stepLog.put(new Map([[PATHS.firstStart, String(this.#typeContext.store.clock.wallClock())]]));
  }

  async #saveRecord(): Promise<void> {
    await this.delivery.write(this.#changeOf({ type: "recordErrors" }).success);
  }

  async #cancelChildren(): Promise<void> {
    using ctx = new OperationContext(this.#typeContext.store.clock, { signal: this.delivery.signal });
    await cancelChildrenIn(this.#typeContext, this.#stepLog.data, ctx);
    await awaitRunningMembers(this.#typeContext, this.#stepLog.data, () => this.#parts.consumer.closing, ctx);
  }

  get onShutdown(): Facts["onShutdown"] {
    const { onShutdown } = this.#parts;
    return onShutdown === "default" && this.#attempts === 1 ? "finish" : onShutdown;
  }

  /** The size of the input and the steps. */
  get storedBytes(): number {
    let bytes = this.journal.history.input?.length ?? 0;
    for (const value of this.#stepLog.data.values()) bytes += value.length;
    return bytes;
  }

  factsWith(isAbortable: boolean, hasWorkLeft = false): Facts {
    const { onShutdown } = this;
    const isLast = this.attemptsUsed >= this.maxAttempts;
    return {
      source: "task",
      onShutdown,
      hasStarted: this.hasRun,
      isLast,
      isAbortable,
      hasWorkLeft,
      isInBatch: this.batchState !== "alone",
    };
  }

  get completions(): Completions {
    this.#completions ??= new Completions({
      typeContext: this.#typeContext,
      delivery: this.delivery,
      log: this.#stepLog,
    });
    return this.#completions;
  }

  /** Whether a result depends on an SQL transaction of the application. */
  get hasCompletions(): boolean {
    return this.#log !== null && !this.completions.isEmpty;
  }

  stepParts(): StepRunnerParts {
    const { typeContext, overrides } = this.#parts;
    const { key } = this.delivery.value;
    const heldKey = this.keepsSlot && overrides.limitsOf(key).concurrency === 1 ? key : undefined;
    return {
      typeContext,
      heldKey,
      policy: { steps: this.#parts.steps, attempts: this.#attempts, retry: this.#parts.retry },
      slot: this.slot,
      holdsLimitSlot: () => holdsLimitSlot(this.#parts, key),
      retryLimits: retryLimitsOf(this.#parts, key),
      completions: this.completions,
      delivery: this.delivery,
      log: this.#stepLog,
      resumedAt: this.#resumedAt,
      onStepFailed: this.#parts.onStepFailed,
      onStepDone: this.#parts.onStepDone,
      onStoreError: (reason) => this.onStoreError(reason),
    };
  }

  get #stepLog(): StepLog {
    this.#log ??= new StepLog(this.#typeContext, this.delivery, (operations) => this.#writeSteps(operations));
    return this.#log;
  }

  #writeSteps(operations: readonly RequestOp[]): Promise<void> {
    const mayLoseKey = this.delivery.value.unique?.until === "finished" && !this.hasCleanups;
    return mayLoseKey ? this.#writeBeforeCleanups(operations) : this.#commitSteps(operations);
  }

  /**
   * A cancellation has freed the unique key of a task without cleanup steps. If this worker has not seen it yet, the task
   * must neither get one, which could undo the work of its successor, nor start the step that it would undo.
   */
  async #writeBeforeCleanups(operations: readonly RequestOp[]): Promise<void> {
    const { keys } = this.#typeContext;
    const { claim, messageId, value } = this.delivery;
    const key = keys.steps(value.id) + PATHS.cleanups;
    const marker = operations.find((op) => op.type === "put" && op.request.key === key);
    if (marker === undefined) return await this.#commitSteps(operations);
    const isCancelled = comparison(keys.cancellation(value.id), { value: messageId });
    const guarded: RequestOp = { type: "txn", request: { compare: [isCancelled], success: [], failure: [marker] } };
    await this.#commitSteps(operations.with(operations.indexOf(marker), guarded));
    if ((await claim.read(rangeRequest(key))).length === 0) throw taskCancelled(value.id);
  }

  async #commitSteps(operations: readonly RequestOp[]): Promise<void> {
    const { delivery } = this;
    if (this.#hasSteps) return operations.length === 0 ? undefined : await delivery.write(operations);
    const { success } = this.#changeOf({ type: "beginSteps" });
    await delivery.writeMove(hiddenPartition(delivery.stored.stored.envelope.l), [...success, ...operations]);
  }

  get #hasSteps(): boolean {
    return isHidden(this.delivery.stored.stored.envelope.l);
  }

  /** Reads dependencies, earlier errors and steps, and returns the last checkpoint. Most first attempts need no request, and get no promise. */
  load(): Promise<ByteString | null> | undefined {
    const { attempt, value } = this.delivery;
    const mayHaveRun = attempt > 1 || this.#attempts === 1 || this.#mayHave.state || this.#hasSteps;
    return mayHaveRun || value.joins === true ? this.#load() : undefined;
  }

  /** Like `load`, with the steps of a cached run. Returns false, and has loaded nothing, if the task must be replayed. */
  async loadFrom(last: ClaimedTask, { waits }: Suspension): Promise<boolean> {
    const log = last.#stepLog;
    const resumed = await readResumed(this.#typeContext.keys, this.delivery, { delivery: last.delivery, log, waits });
    if (resumed === null) return false;
    log.continueUnder(this.delivery, (operations) => this.#writeSteps(operations));
    await log.read(PATHS.mailbox, resumed.mailbox);
    this.#log = log;
    this.#hasCachedLog = true;
    this.#mayHaveCheckpoint = last.#mayHaveCheckpoint;
    this.journal.history.after = last.journal.history.after;
    this.#useRecord(resumed.record);
    return true;
  }

  async #load(): Promise<ByteString | null> {
    const { keys } = this.#typeContext;
    const { attempt, value } = this.delivery;
    if (value.joins === true) {
      this.journal.history.after = ((await this.#read(keys.after(value.id))) as readonly TaskReference[] | null) ?? [];
    }
    if (this.#attempts === 1 && (await this.#parts.hasUntracedState())) this.#mayHave.state = true;
    if (this.#hasSteps) return await this.#loadWithSteps();
    if (attempt > 1) this.#useRecord(await this.#get(keys.record(value.id)));
    return this.#mayHave.state ? await this.#checkpointAt(await this.#get(keys.checkpoint(value.id))) : null;
  }

  /** @throws QuorateError `MALFORMED` */
  async #checkpointAt(kv: KeyValue | undefined): Promise<ByteString | null> {
    this.#mayHaveCheckpoint = kv !== undefined;
    if (kv === undefined) return null;
    const checkpoint = await joinValue((range) => this.delivery.claim.read(range), kv.key, kv.value);
    if (notStoredOf(checkpoint) === null) parseCheckpoint(kv.key, checkpoint);
    return checkpoint;
  }

  async #loadWithSteps(): Promise<ByteString | null> {
    const { keys } = this.#typeContext;
    const { claim, messageId, value } = this.delivery;
    const [record, cancellation, checkpoint] = [
      keys.record(value.id),
      keys.cancellation(value.id),
      keys.checkpoint(value.id),
    ];
    const reads = [record, cancellation, checkpoint].map((key) => getOp(key));
    const [found] = await Promise.all([claim.readAll(reads).then(byKey), this.#loadSteps()]);
    this.isCancelled = cancels(found.get(cancellation)?.value, messageId);
    this.#useRecord(found.get(record));
    return await this.#checkpointAt(found.get(checkpoint));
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

  #useRecord(kv: Pick<KeyValue, "key" | "value"> | undefined): void {
    const record = kv && decodeRecord(kv.key, kv.value);
    if (record?.state !== "open") return;
    this.journal.load(record);
    if (record.waits !== undefined) this.#resumedAt = dueAtOf(record) ?? 0;
  }

  recordStart(): void {
    this.hasRun = true;
    this.journal.recordStart();
  }

  /** Stores when the running attempt started, in the background. */
  storeStartTime(): void {
    const { delivery } = this;
    this.#mayHave.startTime = true;
    const event = {
      type: "recordStart",
      at: this.journal.history.startedAt ?? 0,
      lease: delivery.claim.session.id,
    } as const;
    delivery.writeLate(this.#changeOf(event).success);
  }

  /** Returns the requests that store a checkpoint or a progress value, in order. */
  savingOps(type: "checkpoint" | "progress", value: ByteString): readonly (readonly RequestOp[])[] {
    this.#mayHave.state = true;
    this.#mayHaveCheckpoint ||= type === "checkpoint";
    this.#mayHave.checkpointChunks ||= value.length > MAX_VALUE_BYTES;
    const { chunks = [], success } = this.#changeOf({ type, value, number: this.#checkpoints++ });
    return [...chunks.map((chunk) => [chunk]), success];
  }

  /** Ends the claim, and leaves the task unfinished. */
  async release(
    event: Extract<TaskEvent, { readonly type: "retry" | "snooze" | "defer" }>,
    reason?: StoredText,
  ): Promise<void> {
    if (event.type !== "defer") event = { ...event, delayMs: Math.min(event.delayMs, this.remainingMs) };
    if (event.type === "snooze") event = { keepsSlot: this.keepsSlot, ...event };
    await this.delivery.settleWith(this.#changeOf(event, this.#taskWith(reason ?? this.journal.lastReason)));
  }

  /**
   * Delays a task that cannot be finished. Neither its deadline nor a cancellation brings it back earlier. It uses an attempt
   * only if its handler has run, so that work is neither repeated without end nor skipped. A cancelled task repeats none.
   */
  async setAside(reason: TaskPostponement, delayMs: number): Promise<void> {
    this.journal.restore();
    this.recordPostponement(reason, true);
    const isCounted = this.hasRun && !this.isCancelled;
    const event: TaskEvent = isCounted ? { type: "retry", delayMs } : { type: "snooze", delayMs, keepsSlot: true };
    await this.delivery.settleWith(this.#changeOf(event));
  }

  /** Counts a postponement, and adds it to the record that the next transition writes. */
  recordPostponement(reason: TaskPostponement, isCleanup: boolean = this.isCleaningUp): void {
    // If all steps are older than this worker, a deploy has changed their path. Otherwise a newer worker may have stored them.
    const isByDeploy =
      reason.code === "CHANGED_PATH" &&
      this.#log?.loaded.every(({ startedAt }) => startedAt <= this.#parts.startedAt) === true;
    this.journal.recordPostponement(reason, isCleanup, isByDeploy);
  }

  /** Ends the claim as if the task had not run: it keeps its place, its slot and its waiting time. */
  async returnToPlace(): Promise<void> {
    await this.delivery.settleWith(this.#changeOf({ type: "release", isCounted: false, savesRecord: true }));
  }

  /** Ends the claim, and leaves the task where it is. A `reason` aborts a running handler. */
  async handBack(isCounted = false, reason?: QuorateError): Promise<void> {
    await this.delivery.releaseWith(this.#changeOf({ type: "release", isCounted, hasRun: this.hasRun }), reason);
  }

  /** Leaves the task to another attempt. Does nothing if it is already being settled, and never rejects. */
  async onStoreError(reason?: QuorateError, cause: unknown = reason): Promise<void> {
    if (this.delivery.held) recordReturn(this.#typeContext, this.delivery, cause);
    const action = actionOf("storeError", this.factsWith(false));
    assert(action === "release" || action === "redeliver", "after a failed request, only the claim may be changed");
    await this.handBack(action === "redeliver", reason).catch(() => undefined);
  }

  /** @param input in its stored form */
  async continueWith(input: unknown, { operations: effects, bytes }: Effects): Promise<void> {
    const { delivery, keepsSlot } = this;
    const log = this.#stepLog;
    await log.write();
    await reencryptCarried(this.#typeContext, delivery, log);
    const carried = new Map(await prepareContinuation(log, delivery.messageId));
    // A cancellation before the next run has registered its cleanup steps must not skip them.
    if (this.hasCleanups) carried.set(PATHS.cleanups, encodeCleanups({ count: 0 }));
    const job = { ...delivery.value, input, run: `${delivery.messageId}-${delivery.fence.toString(36)}` };
    const isLarge = encodeJson(input).length + bytes > MAX_VALUE_BYTES;
    this.#mayHave.inputChunks ||= isLarge;
    const staged = isLarge ? await writeNextInput(this.#typeContext.layout, delivery, job) : undefined;
    await delivery.settleWith(this.#changeOf({ type: "continue", job, staged, carried, effects, keepsSlot }));
  }

  async suspend(
    { dueMs, waits, isRetry = false, isDue = false }: Suspension,
    keepsSlot: boolean = this.keepsSlot,
  ): Promise<void> {
    const { delivery, isCleaningUp } = this;
    keepsSlot ||= isRetry && this.#parts.overrides.limitsOf(delivery.value.key).concurrency !== undefined;
    const suspension = { dueMs: Math.min(dueMs, this.#deadlineAt), waits };
    const log = this.#stepLog;
    // With this many waits any notice resumes the task, even one for an outcome that the run has read ahead of the watch.
    const hasNotices = this.#resumer.hasNotices(delivery.value.id) || waits.length === MAX_LISTED_WAITS;
    const task = this.#taskWith(log.lastProgress < delivery.attempt ? this.journal.lastReason : undefined);
    const event = {
      type: "suspend",
      suspension,
      seenRevision: log.seenRevision ?? 0,
      hasNotices,
      keepsSlot,
      isCleaningUp,
      isDue,
    } as const;
    await delivery.settleWith(this.#changeOf(event, task));
  }

  /** Writes the final record in the transaction that deletes the message. See `finishTask`. */
  finish(record: FinishedRecord, options: FinishOptions = {}): Promise<boolean> {
    if (this.#log === null && this.#hasSteps) return this.#loadSteps().then(() => this.finish(record, options));
    if (record.state !== "failed" || !this.#mayHaveCheckpoint || this.isCancelled) return this.#finish(record, options);
    return this.#keepCheckpoint().then(() => this.#finish(record, options));
  }

  /** Adds the last checkpoint to the archive, for a retry. */
  async #keepCheckpoint(): Promise<void> {
    const { keys, type } = this.#typeContext;
    const { data } = this.#stepLog;
    if (isOwnCheckpoint(type, data)) return;
    try {
      const checkpoint = await this.#checkpointAt(await this.#get(keys.checkpoint(this.delivery.value.id)));
      if (checkpoint === null || checkpoint === "null") return;
      archiveCheckpoint(data, checkpoint, this.delivery.fence);
      this.journal.history.hasCheckpoint = true;
    } catch (error) {
      // The task has probably failed because of this, and no retry could use it.
      if (!hasCode(error, "MALFORMED")) throw error;
    }
  }

  #finish(record: FinishedRecord, options: FinishOptions): Promise<boolean> {
    const { delivery } = this;
    const hasNotices = this.#resumer.hasNotices(delivery.value.id);
    // A task without steps may have been sent messages, which a retry or a failed delivery needs.
    const needsMailbox = record.state === "failed" || this.#typeContext.state.hasSendingMarker === true;
    const log = needsMailbox || hasNotices ? this.#stepLog : this.#log;
    this.journal.history.finishedAt = this.#typeContext.store.clock.wallClock();
    if (record.state === "failed" && this.isCancelled) this.journal.history.isCancelled = true;
    // An earlier call may have found a cancellation request.
    if (this.isCancelled) this.journal.history.hasCheckpoint = undefined;
    const plan = (event: Finishing): Change => this.#changeOf(event);
    const task = {
      typeContext: this.#typeContext,
      delivery,
      history: this.journal.history,
      failure: this.journal.failure,
      log,
      hasNotices,
      plan,
    };
    const groups = record.state === "done" && log !== null ? groupsIn(log.data.keys()) : null;
    const finishing = finishTask(task, record, options);
    if (groups !== null && groups.length > 0)
      this.releasing = releaseAfter(finishing, this.#parts, groups, delivery.claim.session.signal);
    return finishing;
  }

  async #get(key: ByteString): Promise<KeyValue | undefined> {
    return (await this.#typeContext.store.range(rangeRequest(key), asTransfer({ signal: this.delivery.signal })))
      .kvs[0];
  }

  async #read(key: ByteString): Promise<unknown> {
    const kv = await this.#get(key);
    return kv === undefined ? null : decodeJson(kv.key, kv.value);
  }
}
