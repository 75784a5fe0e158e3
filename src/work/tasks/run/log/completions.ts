/**
 * Completes a task or a step in the application's SQL transaction.
 *
 *     the transaction records a key ─▶ store the result there, under the claim ─▶ commit ───▶ the result holds
 *                                                                                 rollback ─▶ it is deleted
 *
 * The holder asks the database which has happened, whatever the function returns or throws. So does every later holder,
 * before it does anything else with the task.
 */

import { fenced } from "../../../../client/session/errors.ts";
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { NonRetryableError } from "../../../handlers/non-retryable.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { describeKey, unstorable } from "../../admin/messages/key-check.ts";
import { discardResult, type SplitResult } from "../../format/steps/step-chunks.ts";
import {
  type Completion,
  chunkedBytesOf,
  decodeItem,
  encodeItem,
  PATHS,
  type Step,
  stepsIn,
} from "../../format/steps/step-format.ts";
import { checkSize, type Job, MAX_VALUE_BYTES } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { StepLog } from "./step-log.ts";

/** The method through which a backend completes the context of a step. */
export const COMPLETE: unique symbol = Symbol("complete");

export interface Completable {
  [COMPLETE](result: unknown, transaction: CompletingTransaction): StagedCompletion;
}

/** The application's transaction, as one call in it knows it. */
export interface CompletingTransaction {
  /** Set if the call completes several tasks. */
  readonly lock: ByteString | undefined;
  readonly callEnded: Promise<void>;
  /** Whether the call has seen the commit. */
  readonly isCommitted: boolean;
  /** One check of the outcome serves all tasks of the call. */
  hasCommitted?: Promise<boolean | null | undefined>;
  /** Whether the application's SQL may have committed without the completion, because it did not wait for the call. */
  mayHaveCommitted(): Promise<boolean>;
}

/** A completion that only the holder knows so far. The transaction must not commit if a method throws. */
export interface StagedCompletion {
  /** What the transaction records. */
  readonly key: ByteString;
  /** The context of the task, with which the transaction is fenced. */
  readonly task: object;
  /** Stores the result for later holders, which also checks the claim. */
  store(): Promise<void>;
  assertRunning(): void;
}

export interface StoredCompletion extends Completion {
  readonly path: ByteString;
}

interface Parts {
  readonly typeContext: TaskTypeContext;
  readonly delivery: Delivery<Job>;
  readonly log: StepLog;
}

export class Completions {
  /** Gets the effects of a step whose transaction has committed, but which its run has not stored. */
  onLateStep: ((effects: Completion["effects"]) => void) | null = null;
  readonly #parts: Parts;
  /** The completions of each step, by its path, and those of the task under the empty string. At most one of a set is stored. */
  readonly #pending = new Map<ByteString, Set<StoredCompletion>>();
  /** Those of this holder's completions. */
  readonly #transactions = new WeakMap<StoredCompletion, CompletingTransaction>();
  #count = 0;
  #isClosed = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    for (const [path, stored] of parts.log.data) {
      if (!path.startsWith(PATHS.completions)) continue;
      const completion = { ...decodeItem<Completion>(path, stored), path };
      this.#pending.set(targetOf(completion.step), new Set([completion]));
    }
  }

  get isEmpty(): boolean {
    return this.#pending.size === 0;
  }

  /** Whether each completion is that of a step which is stored since. */
  get isResolved(): boolean {
    const isStored = ({ step, path }: StoredCompletion): boolean =>
      step !== undefined && !this.#parts.log.data.has(path);
    return [...this.#pending.values()].every((completions) => [...completions].every(isStored));
  }

  has(step?: Step): boolean {
    return !this.isEmpty && this.#pending.has(targetOf(step));
  }

  #of(step: Step | undefined): StoredCompletion[] {
    return [...(this.#pending.get(targetOf(step)) ?? [])];
  }

  /**
   * Does not wait, so that the caller can send its statement before the application sends another.
   * @param hasEnded whether the function has ended, so that its completion may have been resolved without this call
   */
  stage(
    given: Omit<Completion, "attempt"> & { readonly attempt?: number },
    task: object,
    hasEnded: () => boolean,
    transaction: CompletingTransaction,
  ): StagedCompletion {
    const { typeContext, delivery, log } = this.#parts;
    const { step } = given;
    const assertRunning = (): void => {
      if (this.#isClosed || hasEnded()) throw fenced(describe(step));
    };
    const completion = { ...given, attempt: given.attempt ?? delivery.attempt, lock: transaction.lock };
    let chunks: SplitResult["writes"] = [];
    if (step !== undefined && given.value !== "" && encodeItem(completion).length > MAX_VALUE_BYTES) {
      ({ head: completion.value, writes: chunks } = log.split(given.value));
    }
    const encoded = encodeItem(completion);
    checkSize(encoded.length, `tx.complete: the result of ${describe(step)}, with its effects,`);
    assertRunning();
    const earlier = this.#of(step);
    if (earlier.some((each) => this.#transactions.get(each) === transaction)) throw alreadyCompleted(step);
    const path = `${PATHS.completions}${delivery.fence}.${++this.#count}`;
    const staged = { ...completion, path };
    this.#pending.set(targetOf(step), new Set([...earlier, staged]));
    this.#transactions.set(staged, transaction);
    const store = async (): Promise<void> => {
      for (const each of earlier) {
        await this.#transactions.get(each)?.callEnded;
        if ((await this.#resolve(each, false)) !== false) throw alreadyCompleted(step);
      }
      const [refused] = await unstorable(typeContext.store, given.effects);
      if (refused !== undefined) throw invalidArgument(`tx.complete: ${describeKey(typeContext.store, refused)}`);
      assertRunning();
      log.putAhead(chunks);
      await log.put(new Map([[path, encoded]]));
    };
    return { key: typeContext.keys.steps(delivery.value.id) + path, task, store, assertRunning };
  }

  /** Returns the completion of a step if its transaction has committed. The caller deletes it when it stores the step. */
  async resolve(step: Step | undefined): Promise<StoredCompletion | null> {
    for (const completion of this.#of(step)) {
      if ((await this.#resolve(completion, true)) !== true) continue;
      // The task may be archived before the result is stored, and be retried when the database has forgotten the commit.
      const { log } = this.#parts;
      await log.flush();
      if (step === undefined || log.data.has(completion.path)) {
        log.data.set(completion.path, encodeItem({ ...completion, isCommitted: true }));
      }
      return completion;
    }
    return null;
  }

  /** Call it when a function returns. The result gives the function's error, if `resolve` then finds no commit. */
  onReturn(step?: Step): () => Promise<Error> {
    const transactions = this.#of(step).flatMap((each) => this.#transactions.get(each) ?? []);
    return async () => {
      for (const each of transactions) if (await each.mayHaveCommitted()) return notAwaited(step);
      return notCommitted(step);
    };
  }

  /** Refuses further completions. */
  close(): void {
    this.#isClosed = true;
  }

  /** Stores the steps that have committed, and returns the task's own completion if that has. No step may be running. */
  async resolveAll(): Promise<Completion | null> {
    const { log, typeContext } = this.#parts;
    await log.flush();
    for (const [target, completions] of this.#pending) {
      if (target === targetOf(undefined)) continue;
      const step = [...completions].find(({ path }) => log.data.has(path))?.step;
      const committed = step === undefined ? null : await this.resolve(step);
      if (step !== undefined && committed !== null) {
        const { path, value, effects, attempt } = committed;
        const finished =
          1 + stepsIn(log.data).reduce((last, each) => Math.max(last, each.finished ?? each.started), step.started);
        const finishedAt = typeContext.store.clock.wallClock();
        await log.write({
          step: { ...step, state: "done", value, effects, attempt, finished, finishedAt },
          consumed: [path],
        });
        this.onLateStep?.(effects);
      }
      this.#pending.delete(target);
    }
    return await this.resolve(undefined);
  }

  /** Returns whether the transaction has committed, or null if it is open. Deletes the completion after a rollback. */
  async #resolve(completion: StoredCompletion, waits: boolean): Promise<boolean | null> {
    const { log } = this.#parts;
    const transaction = this.#transactions.get(completion);
    if (completion.isCommitted === true || transaction?.isCommitted === true) return true;
    const shared = waits && completion.lock !== undefined ? transaction : undefined;
    const checking = shared?.hasCommitted ?? this.#hasCommitted(completion, waits);
    if (shared !== undefined) shared.hasCommitted = checking;
    const isCommitted = await checking;
    if (isCommitted === true || isCommitted === null) return isCommitted;
    const target = targetOf(completion.step);
    const pending = this.#pending.get(target);
    if (pending?.delete(completion) !== true) return false;
    if (pending.size === 0) this.#pending.delete(target);
    const chunks = chunkedBytesOf(completion.value) > 0 ? discardResult(completion.value) : [];
    await log.put(new Map([[completion.path, null], ...chunks]));
    return false;
  }

  /** Returns undefined if a backup has brought the task to another kind of store. */
  async #hasCommitted({ path, lock }: StoredCompletion, waits: boolean): Promise<boolean | null | undefined> {
    const { typeContext, delivery } = this.#parts;
    const [server, call] = [typeContext.store.databaseServer, { signal: delivery.signal }];
    if (lock !== undefined && (await server?.hasCommitted?.(lock, waits, call)) === null) return null;
    const isCommitted = await server?.hasCommitted?.(typeContext.keys.steps(delivery.value.id) + path, waits, call);
    // The database forgets the commit once a later holder has finished this task. The other tasks must not take that for a rollback.
    if (lock !== undefined && isCommitted === false) await delivery.assertClaimed();
    return isCommitted;
  }
}

/** The error of a function that has returned although its transaction did not commit. */
function notCommitted(step?: Step): QuorateError {
  const message = `${describe(step)} has returned, but the transaction of its tx.complete() did not commit: await that call and then COMMIT, which rolls back if a statement has failed`;
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message);
}

function notAwaited(step: Step | undefined): Error {
  return new NonRetryableError(
    `${describe(step)} is not completed, but its SQL may have committed, so it is not retried: tx.complete() ` +
      "ran outside a transaction, or that ended during the call; run BEGIN first, and await the call before COMMIT",
  );
}

function alreadyCompleted(step: Step | undefined): QuorateError {
  return invalidArgument(
    `tx.complete: another call has completed ${describe(step)}, or its transaction is still open; call it again only after a rollback`,
  );
}

function targetOf(step: Step | undefined): ByteString {
  return step === undefined ? "" : PATHS.step(step);
}

function describe(step: Step | undefined): string {
  return step === undefined ? "the task" : `the step ${JSON.stringify(step.name)}`;
}
