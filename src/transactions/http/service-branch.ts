/**
 * One branch at a service. It decides whether the branch may still commit after a call has failed, or after the
 * transaction's deadline, and undoes the calls that the coordinator has abandoned. The caller runs its asynchronous
 * methods one at a time.
 */

import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode } from "../../errors.ts";
import { deadlockIn } from "../branch-errors.ts";
import { partiallyCommitted } from "../errors.ts";
import type { Branch, PreparedVote, Savepoint, TransactionName } from "../participant.ts";
import { callAbandoned, callNotUndone, commitTooLate } from "./errors.ts";

export interface ServiceBranchOptions {
  readonly transaction: TransactionName;
  /** When the transaction times out, on the clock of `performance.now()`. Infinity if the coordinator has not said. */
  readonly deadline: number;
}

/** The undo gets its own timeout, because the call may have failed by using up the request's. */
const UNDO = { timeoutMs: 10_000 };
const NO_SAVEPOINTS =
  "the participant has no savepoints; give its branches a savepoint() method, or return a refusal as the call's result";

export class ServiceBranch<Handle> {
  readonly #branch: Branch<Handle>;
  readonly #options: ServiceBranchOptions;
  /** Why the branch can only abort. */
  #refusal: Error | null = null;
  /** The calls that the coordinator has abandoned. Created on first use, because ended branches stay in memory for minutes. */
  #abandoned: Set<number> | null = null;
  /** The calls that have succeeded and are not undone. */
  readonly #kept: number[] = [];
  /** The latest call, if it has succeeded. A branch has one savepoint, so no other call can be undone. */
  #latest: { readonly number: number; readonly savepoint: Savepoint<Handle> | undefined } | null = null;

  constructor(branch: Branch<Handle>, options: ServiceBranchOptions) {
    this.#branch = branch;
    this.#options = options;
  }

  /** From now on these calls do not start. The next request undoes the latest call if it is one of them. */
  abandon(numbers: readonly number[]): void {
    this.#abandoned ??= new Set();
    for (const number of numbers) this.#abandoned.add(number);
  }

  /** Returns those of the abandoned calls that leave nothing in the branch. Call it after the request that named them. */
  undone(numbers: readonly number[]): readonly number[] {
    const kept = this.#branch.hasWritten?.() === false ? [] : this.#kept;
    return numbers.filter((number) => this.#abandoned?.has(number) === true && !kept.includes(number));
  }

  async call<T>(number: number, work: (handle: Handle) => Promise<T>): Promise<T> {
    if (this.#abandoned?.has(number) === true) throw callAbandoned(this.#options.transaction, number);
    await this.#settleLatest();
    if (this.#refusal !== null) throw this.#refusal;
    const savepoint = await this.#branch.savepoint?.();
    try {
      const result = await work((savepoint ?? this.#branch).handle);
      await savepoint?.release();
      this.#kept.push(number);
      this.#latest = { number, savepoint };
      return result;
    } catch (thrown) {
      const error = deadlockIn(thrown, this.#options.transaction) ?? thrown;
      this.#refusal = await this.#undo(savepoint, error);
      throw error;
    }
  }

  async prepare(call: CallOptions): Promise<PreparedVote> {
    await this.#settleLatest();
    await this.#admitCommit(call);
    return await this.#branch.prepare(call);
  }

  /**
   * After the deadline, the coordinator has reported an unknown outcome, and the application may have checked the data.
   * A vote needs no such check, because only the coordinator's decision commits it.
   */
  async commitAlone(call: CallOptions): Promise<void> {
    await this.#settleLatest();
    const remainingMs = Math.ceil(this.#options.deadline - performance.now());
    if (remainingMs <= 0) this.#refusal ??= commitTooLate(this.#options.transaction, -remainingMs);
    await this.#admitCommit(call);
    const isLimited = remainingMs < (call.timeoutMs ?? Number.POSITIVE_INFINITY);
    await this.#branch.commitAlone(isLimited ? { ...call, timeoutMs: remainingMs } : call);
  }

  rollback(call: CallOptions): Promise<void> {
    this.#latest = null;
    return this.#branch.rollback(call);
  }

  /**
   * Undoes the latest call if it is abandoned, and otherwise keeps it for good. A call that cannot be undone whole is kept
   * too, and the coordinator aborts unless the branch has written nothing.
   */
  async #settleLatest(): Promise<void> {
    const latest = this.#latest;
    this.#latest = null;
    if (latest === null || this.#abandoned?.has(latest.number) !== true) return;
    const failure = `the coordinator abandoned call ${latest.number}`;
    try {
      if ((await latest.savepoint?.undo?.(UNDO)) === true) this.#kept.pop();
    } catch (problem) {
      this.#refusal = callNotUndone(this.#options.transaction, failure, problem);
    }
    const { irreversibleChanges } = this.#branch;
    if (irreversibleChanges) this.#refusal = partiallyCommitted(irreversibleChanges, new Error(failure));
  }

  /** Returns null if the call is undone, and otherwise the error for the branch's later requests. */
  async #undo(savepoint: Savepoint<Handle> | undefined, failure: unknown): Promise<Error | null> {
    const problem = await (savepoint?.rollback(UNDO).then(
      () => null,
      (error: unknown) => error ?? "unknown",
    ) ?? NO_SAVEPOINTS);
    const { irreversibleChanges } = this.#branch;
    if (irreversibleChanges) return partiallyCommitted(irreversibleChanges, failure);
    if (problem === null) return null;
    // A deadlock can end a database's whole transaction. It stays a conflict, so that `attempts` retries it.
    return hasCode(failure, "CONFLICT") ? failure : callNotUndone(this.#options.transaction, failure, problem);
  }

  async #admitCommit(call: CallOptions): Promise<void> {
    if (this.#refusal === null) return;
    await this.#branch.rollback(call);
    throw this.#refusal;
  }
}
