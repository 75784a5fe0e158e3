/**
 * Takes a task back to a step. A call repeats one round: it reads the task, and makes the next write on condition
 * that nothing has changed. The stored ID says whether it is done, which also resolves lost responses and concurrent calls.
 */

import { Backoff } from "../../../../client/connection/backoff.ts";
import { isResponseLost } from "../../../../client/connection/no-space.ts";
import type { CallOptions } from "../../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { identifier } from "../../../../client/kv/names.ts";
import { comparison, prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import { clusterContext } from "../../../../client/session/cluster-context.ts";
import { isRefusal, outcomeUnknown } from "../../../../client/session/errors.ts";
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { badValue, checkOptions, type Spec, STRICT } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { ByteString, Compare, KeyValue } from "../../../../shared/wire/kv.ts";
import { attemptCountOf } from "../../../queue/store/attempt-count.ts";
import { withAdvice } from "../../format/advice.ts";
import { taskUnknown } from "../../format/errors.ts";
import type { Change } from "../../format/events.ts";
import { interrupt, lock, restart, type Unfinished } from "../../format/rewind-transitions.ts";
import {
  decodeLock,
  fitsOneTransaction,
  type RewindWork,
  rewindIdPath,
  stepOps,
} from "../../format/steps/rewind-format.ts";
import { type Completion, decodeItem, PATHS, type StepData, totalsOf } from "../../format/steps/step-format.ts";
import { openArchive } from "../../store/steps/archive-reader.ts";
import { readerFor, readSteps } from "../../store/steps/read-steps.ts";
import { commit, readTasks } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { FindTask } from "../messages/mailbox.ts";
import { readFailed, readFailedSteps, requireInput } from "./failed-task.ts";
import { reopen } from "./reopen.ts";
import { retakeKey } from "./retake-key.ts";
import { requireChildren } from "./retried-children.ts";
import { type DryRun, dryRunResult, requireExpected } from "./rewind-expectation.ts";
import { completeRewind, REWIND_GRACE_MS, stageRewind } from "./rewind-journal.ts";
import { planRewind, type RewindChoices, type RewindPlan } from "./rewind-plan.ts";
import { stepSelector } from "./step-selector.ts";

/** Options of `TaskHandle.rewind`. Unknown options are rejected. */
export interface TaskRewindOptions extends RewindChoices, CallOptions {
  /**
   * Also rewinds a task that has failed, which reopens it as `retry()` does; default false.
   *
   * The step or child whose error failed the task runs again, even in a branch that is not rewound. There it keeps its
   * key. `steps` lists it. If such a child cannot be replaced, the call throws `FAILED_PRECONDITION`. `deadlineMs`
   * starts again, and a full queue gives `QUEUE_FULL`.
   */
  readonly includeFailed?: boolean;
  /** Returns what the call would do, and writes nothing. */
  readonly dryRun?: boolean;
  /** The result of a dry run. The rewind is refused if it would now affect other steps, messages or children. */
  readonly expected?: TaskRewindResult;
}

/** The result of `TaskHandle.rewind`. Its lists are empty unless the outcome is `rewound`. */
export interface TaskRewindResult extends DryRun {
  /**
   * `duplicate` means that the task has had a rewind with this `id`. A task that is `finished` or `cancelling` is
   * unchanged.
   *
   * `finished` includes a failed task without `includeFailed`, and one whose result an SQL transaction has committed.
   */
  readonly outcome: "rewound" | "duplicate" | "finished" | "cancelling";
}

const CALL = "task.rewind";
/** Strict, because a misspelled `dryRun` or `id` would repeat steps. */
const REWIND: Spec<TaskRewindOptions> = {
  ...is.CALL,
  from: stepSelector,
  messages: is.oneOf("keep", "discard"),
  sleeps: is.oneOf("restart", "keep"),
  id: identifier,
  includeFailed: is.exactBoolean,
  dryRun: is.exactBoolean,
  expected: dryRunResult,
  [STRICT]: true,
};
/** After this many plans that the task has outrun, it is stopped before its steps are read. */
const MAX_OUTRUN_PLANS = 2;
/** A task that keeps changing must not delay the error for a wrong name. */
const MAX_REFUSALS = 5;
/** Limits the delay of an interrupted task to 51 minutes. */
const MAX_DOUBLINGS = 10;

export async function rewindTask(
  typeContext: TaskTypeContext,
  id: string,
  given: TaskRewindOptions,
  findTask: FindTask,
): Promise<TaskRewindResult> {
  const options = checkOptions<TaskRewindOptions>(CALL, given, REWIND);
  if (options.from === undefined) throw badValue(undefined, CALL, "from", "give the first step to repeat");
  if (options.messages === undefined) {
    throw badValue(undefined, CALL, "messages", 'give "keep" to deliver them again, or "discard" to wait for new ones');
  }
  using ctx = clusterContext(typeContext.store, options);
  const rewind = new Rewind(typeContext, id, options, ctx);
  return await findTask(ctx, () => rewind.run());
}

class Rewind {
  readonly #typeContext: TaskTypeContext;
  readonly #id: string;
  readonly #root: ByteString;
  readonly #idPath: ByteString;
  readonly #options: TaskRewindOptions;
  readonly #ctx: OperationContext;
  /** The tries that may have committed, by token. */
  readonly #tries = new Map<ByteString, TaskRewindResult>();
  /** Tells the task from a later one with its ID. */
  #createRevision: number | undefined;
  #outrunPlans = 0;
  #refusals = 0;
  #endedClaims = 0;
  #readMs = 0;
  #lastLock = { modRevision: 0, seenAt: 0 };

  constructor(typeContext: TaskTypeContext, id: string, options: TaskRewindOptions, ctx: OperationContext) {
    this.#typeContext = typeContext;
    this.#id = id;
    this.#root = typeContext.keys.steps(id);
    this.#idPath = rewindIdPath(options.id ?? this.#newToken());
    this.#options = options;
    this.#ctx = ctx;
  }

  async run(): Promise<TaskRewindResult> {
    const backoff = new Backoff(this.#typeContext.store.random, 2, 200);
    for (let isFirst = true; ; isFirst = false) {
      try {
        if (!isFirst) await this.#ctx.sleep(backoff.next());
        const result = await this.#round();
        if (result !== null) return result;
      } catch (error) {
        if (isResponseLost(error) && !this.#ctx.isDone) continue;
        throw this.#tries.size === 0 || hasCode(error, "INVALID_ARGUMENT")
          ? error
          : outcomeUnknown("the rewind", error);
      }
    }
  }

  /** Returns null if the task must be read again. */
  async #round(): Promise<TaskRewindResult | null> {
    const [typeContext, id, ctx] = [this.#typeContext, this.#id, this.#ctx];
    const { store, keys } = typeContext;
    const [task] = await readTasks(typeContext, [id], true, ctx);
    this.#createRevision ??= task?.recordKv.createRevision;
    if (task === undefined || task.recordKv.createRevision !== this.#createRevision) throw taskUnknown(id);
    const { record, recordKv } = task;
    if (record.state !== "open") {
      using archive = await openArchive(typeContext, id, recordKv, record, ctx);
      const token = archive && (await archive.get(this.#idPath, ctx));
      if (token !== undefined) return token === null ? null : this.#resultOf(token);
      const reopens = record.state === "failed" && this.#options.includeFailed === true;
      return reopens ? await this.#rewindFailed(recordKv) : unchanged("finished");
    }
    const found = await readKeys(store, [keys.rewinding(id), this.#root + this.#idPath], ctx);
    const [locked, token] = [found.get(keys.rewinding(id)), found.get(this.#root + this.#idPath)?.value];
    if (locked !== undefined && !(this.#options.dryRun && token)) await this.#onLocked(locked);
    if (token !== undefined) return this.#resultOf(token);
    if (locked !== undefined) return null;
    if (task.cancellation !== undefined) return unchanged("cancelling");
    return await this.#plan({ ...task, record });
  }

  async #rewindFailed({ modRevision }: KeyValue): Promise<TaskRewindResult | null> {
    const [typeContext, ctx, token] = [this.#typeContext, this.#ctx, this.#newToken()];
    const task = await readFailed(typeContext, this.#id, ctx);
    if (typeof task === "string" || task.stored.recordKv.modRevision !== modRevision) return null;
    if (task.history.isCancelled === true) return unchanged("cancelling");
    requireInput(task);
    if ((await retakeKey(typeContext, task, ctx)) === null) return null;
    const steps = await readFailedSteps(typeContext, task, ctx);
    if (steps === null) return null;
    const isCompleted = await this.#isCompleted(steps.data);
    if (isCompleted !== false) return isCompleted && unchanged("finished");
    // A crash in its last attempt may have hidden a step.
    const context = { late: steps.late, mayBeRunning: true, token, now: typeContext.store.clock.wallClock() };
    const { data, children: orphans, required, report } = planRewind(this.#id, steps.data, this.#options, context);
    requireExpected(this.#id, this.#options.expected, report);
    await requireChildren(typeContext, this.#id, required, ctx);
    const result = { outcome: "rewound", ...report } as const;
    if (this.#options.dryRun) return result;
    const { timeoutMs, signal } = this.#options;
    const call = { ...(timeoutMs !== undefined && { timeoutMs }), ...(signal && { signal }) };
    const reopening = { data: data.set(this.#idPath, token), orphans, name: [token] };
    return (await this.#try(token, result, reopen(typeContext, task, reopening, call, ctx))) ? result : null;
  }

  /** Remembers a write for as long as it may have committed. */
  async #try(token: ByteString, result: TaskRewindResult, writing: Promise<boolean>): Promise<boolean> {
    this.#tries.set(token, result);
    const isWritten = await writing.catch((error: unknown) => {
      if (isRefusal(error) || hasCode(error, "QUEUE_FULL", "FAILED_PRECONDITION")) this.#tries.delete(token);
      throw error;
    });
    if (!isWritten) this.#tries.delete(token);
    return isWritten;
  }

  async #plan(task: Unfinished): Promise<TaskRewindResult | null> {
    if (this.#outrunPlans >= MAX_OUTRUN_PLANS) return await this.#interrupt(task);
    const { data, isCurrent } = await this.#readSteps();
    const isCompleted = await this.#isCompleted(data);
    if (isCompleted !== false) return isCompleted && unchanged("finished");
    const [token, now] = [this.#newToken(), this.#typeContext.store.clock.wallClock()];
    const mayBeRunning = task.position !== "delay" || task.record.waits === undefined;
    const [{ expected }, running] = [this.#options, mayBeRunning && { mayBeRunning }];
    let plan: RewindPlan;
    try {
      plan = planRewind(this.#id, data, this.#options, { late: null, mayBeRunning, token, now });
      requireExpected(this.#id, expected, { ...plan.report, ...running });
    } catch (error) {
      // The steps are also missing if the task has just finished, or another call with this ID has discarded them.
      if (++this.#refusals < MAX_REFUSALS && (await this.#hasMoved(task.recordKv))) return null;
      throw error;
    }
    const result = { outcome: "rewound", ...plan.report } as const;
    if (this.#options.dryRun) return { ...result, ...running };
    this.#outrunPlans += 1;
    // An attempt that has stored a step meanwhile is not ended for a rewind that would then be refused.
    return await (task.position === "claimed"
      ? this.#interrupt(task, expected && isCurrent)
      : this.#apply(task, isCurrent, plan, token, result));
  }

  async #apply(
    task: Unfinished,
    isCurrent: Compare,
    work: RewindWork,
    token: ByteString,
    result: TaskRewindResult,
  ): Promise<TaskRewindResult | null> {
    const [typeContext, idPath] = [this.#typeContext, this.#idPath];
    const isAtomic = fitsOneTransaction(work);
    const now = typeContext.store.clock.wallClock();
    const change = isAtomic
      ? restart(typeContext, task, now, stepOps(this.#root, [...work.writes, [idPath, token]]))
      : lock(typeContext, task, token);
    const writing = this.#commit(change, isCurrent);
    if (!(await this.#try(token, result, writing))) return null;
    if (isAtomic) return result;
    await stageRewind(typeContext, { id: this.#id, idPath, token }, work, this.#ctx);
    return null;
  }

  /** If this client stops now, the task continues after the delay as if its worker had handed it back. */
  async #interrupt(task: Unfinished, condition?: Compare): Promise<null> {
    const { store, layout } = this.#typeContext;
    const [count] = (await readKeys(store, [layout.attempts(task.record.messageId)], this.#ctx)).values();
    // Workers whose clocks are ahead of this client's claim the task again at once, until the delay exceeds the difference.
    const graceMs = REWIND_GRACE_MS * 2 ** Math.min(this.#endedClaims, MAX_DOUBLINGS);
    const dueMs = store.clock.wallClock() + graceMs + Math.ceil(2 * this.#readMs);
    if (await this.#commit(interrupt(this.#typeContext, task, attemptCountOf(count), dueMs), condition)) {
      this.#outrunPlans = 0;
      if (task.position === "claimed") this.#endedClaims += 1;
    }
    return null;
  }

  /** Completes a committed rewind, and gives up one that this call has left or that is abandoned. */
  async #onLocked(kv: KeyValue): Promise<void> {
    const now = this.#typeContext.store.clock.now();
    if (kv.modRevision !== this.#lastLock.modRevision) this.#lastLock = { modRevision: kv.modRevision, seenAt: now };
    const isAbandoned = now - this.#lastLock.seenAt >= REWIND_GRACE_MS;
    const { phase, token } = decodeLock(kv);
    if (this.#options.dryRun) {
      if (!isAbandoned) return;
      const problem = `an interrupted rewind has locked the task ${this.#id}`;
      const message = `${CALL}: ${problem}: repeat that call without dryRun, or start a worker`;
      throw withAdvice(
        new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message),
        () => `${problem}: repeat that rewind, which a dry run cannot complete, or start a worker`,
      );
    }
    if (phase === "applying" || isAbandoned || this.#tries.has(token)) {
      await completeRewind(this.#typeContext, this.#id, kv, this.#ctx);
    }
  }

  /** A message that arrives from now on counts as sent after the rewind, so a stream of messages cannot delay it. */
  async #readSteps(): Promise<{ readonly data: StepData; readonly isCurrent: Compare }> {
    const [{ store }, root, ctx] = [this.#typeContext, this.#root, this.#ctx];
    const startedAt = store.clock.now();
    const { kvs, header } = await ctx.race(store.range(rangeRequest(root + PATHS.totals), ctx.callOptions()));
    const { data } = await readSteps(readerFor(this.#typeContext, ctx), root);
    const totals = kvs[0]?.value;
    if (totals === undefined) data.delete(PATHS.totals);
    else data.set(PATHS.totals, totals);
    const sent = totalsOf(totals).messages;
    for (const path of data.keys()) {
      if (path.startsWith(PATHS.allMessages) && PATHS.numberOf(path) >= sent) data.delete(path);
    }
    this.#readMs = store.clock.now() - startedAt;
    // A worker may claim the task, store a step and crash, which changes none of the task's other keys.
    const [from, to] = [prefixEnd(root + PATHS.incoming), root + PATHS.largeResults];
    return { data, isCurrent: comparison(from, { modRevision: header.revision + 1 }, "<", to) };
  }

  /** Whether an SQL transaction has committed the task's result. Null while it is open. */
  async #isCompleted(data: StepData): Promise<boolean | null> {
    const server = this.#typeContext.store.databaseServer;
    const hasCommitted = async (key: ByteString): Promise<boolean | null | undefined> =>
      await server?.hasCommitted?.(key, !this.#options.dryRun, this.#ctx.callOptions());
    for (const [path, stored] of data) {
      if (!path.startsWith(PATHS.completions)) continue;
      const { step, lock: shared, isCommitted } = decodeItem<Completion>(path, stored);
      if (step !== undefined) continue;
      if (shared !== undefined && (await hasCommitted(shared)) === null) return null;
      const state = isCommitted ?? (await hasCommitted(this.#root + path));
      if (state === true || state === null) return state;
    }
    return false;
  }

  async #hasMoved({ key, modRevision }: KeyValue): Promise<boolean> {
    return (await readKeys(this.#typeContext.store, [key], this.#ctx)).get(key)?.modRevision !== modRevision;
  }

  #commit(change: Change, condition: Compare | undefined): Promise<boolean> {
    const compare = condition === undefined ? change.compare : [...change.compare, condition];
    return commit(this.#typeContext, [{ ...change, compare }], this.#ctx);
  }

  #resultOf(token: ByteString): TaskRewindResult {
    return this.#tries.get(token) ?? unchanged("duplicate");
  }

  #newToken(): ByteString {
    return `r${this.#typeContext.store.random.uint64().toString(36)}`;
  }
}

function unchanged(outcome: TaskRewindResult["outcome"]): TaskRewindResult {
  return { outcome, steps: [], messages: [], children: [] };
}
