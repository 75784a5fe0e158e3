/**
 * The interface of transaction participants, such as databases, stores and services. A participant joins a transaction
 * at most once, and does its part of the work in one **branch**.
 *
 *     begin ─▶ work with the handle ─▶ prepare ─ "yes" ──▶ commit, or abort     by name, from any process
 *                     │                   └──── "readOnly" ──▶ finished
 *                     └─ rollback, commitAlone                                  only by the process that began it
 *
 * Until a branch has voted yes, it belongs to the process that began it, and is rolled back if that process dies. After
 * a yes vote it is **in doubt**: it survives crashes of both sides, keeps its locks, and can be committed or aborted by
 * name from any process.
 *
 * A participant must not depend on the other participants, on the coordinator's identity, or on the reason for a
 * decision.
 */

import type { CallOptions } from "../client/connection/store.ts";
import type { DatabaseOptions } from "./isolation.ts";

/**
 * A transaction's unique name, shared by all its branches and never reused: at most 60 characters of `a`–`z`, `0`–`9`
 * and `-` (XA allows 64 bytes).
 */
export type TransactionName = string;

/** The vote of `prepare`. A `readOnly` branch changed nothing and skips the second phase. To vote no, throw. */
export type PreparedVote = "yes" | "readOnly";

/**
 * - `prepared`: the branch is in doubt, waiting for the decision
 * - `committed`, `aborted`: the outcome, if the participant records outcomes
 * - `unknown`: the branch was never prepared, or has finished and left no record
 */
export type BranchStatus = "prepared" | "committed" | "aborted" | "unknown";

/**
 * A participant (resource manager) in two-phase commit, such as a database or service.
 *
 * @typeParam Handle the API that `tx.on(participant)` returns.
 */
export interface Participant<Handle> {
  /**
   * Identifies the participant in transaction records and during recovery, so every process must use the same name for
   * the same resource. At most 60 characters of `a`–`z`, `A`–`Z`, `0`–`9`, `-`, `_`, `.` and `/`.
   */
  readonly name: string;
  /** Whether `begin` supports `options.isolation`. If not, `tx.on` rejects that option. */
  readonly supportsIsolation?: boolean;
  /**
   * The names of the handle's methods. `tx.on` returns a handle before `begin` has resolved. Without this list, that handle
   * appears to have every method until then, which misleads libraries that probe for optional ones.
   */
  readonly handleMethods?: readonly string[];
  /**
   * Starts a branch of the transaction.
   * @throws QuorateError if the participant is unreachable
   */
  begin(transaction: TransactionName, call: CallOptions, options?: DatabaseOptions): Promise<Branch<Handle>>;
  /**
   * Commits a prepared branch, and resolves once the commit is durable. Must be idempotent and work from any process.
   * Also resolves if the branch no longer exists, since only branches that were prepared are told to commit.
   */
  commit(transaction: TransactionName, call: CallOptions): Promise<void>;
  /** @internal Returns the reason if a `commit` in this process has learned that the prepared branch was rolled back. */
  lossOf?(transaction: TransactionName): string | undefined;
  /** Resolves once no branch of this name is prepared. May be called repeatedly, and before or without `prepare`. */
  abort(transaction: TransactionName, call: CallOptions): Promise<void>;
  status(transaction: TransactionName, call: CallOptions): Promise<BranchStatus>;
  /**
   * @internal Whether this participant has prepared its own branch. Needed only if `status` also reports a branch that
   * was prepared under another participant's name, which must not count as this one's vote.
   */
  hasPrepared?(transaction: TransactionName, call: CallOptions): Promise<boolean>;
  /**
   * Lists the branches that Quorate has prepared, excluding those of other transaction managers. Presumed-abort
   * recovery uses it to find branches that were prepared after their transaction was abandoned.
   */
  inDoubt(call: CallOptions): Promise<readonly TransactionName[]>;
  /** Storage for three-phase commit. A participant without it supports only two-phase commit. */
  readonly records?: TransactionRecords;
}

/**
 * One small record per three-phase transaction, stored at the participant but outside the branch: it can exist before
 * the branch is prepared and after it has finished. Records are opaque ASCII text. Every method must work from any
 * process, and `read` and `replace` must be linearizable.
 *
 * Keep the records on the same durable storage as the prepared branches.
 */
export interface TransactionRecords {
  /**
   * Checks that records can be stored, and creates the storage if necessary. Called before every three-phase
   * transaction prepares, so implementations should cache a success.
   */
  ready(call: CallOptions): Promise<void>;
  /** Resolves to the record, or null if there is none. */
  read(transaction: TransactionName, call: CallOptions): Promise<string | null>;
  /**
   * Stores `next` if the record equals `expected` (compare-and-set). An `expected` of null requires that there is no
   * record. Resolves to true once the write is durable, or to false if the record differs.
   */
  replace(transaction: TransactionName, expected: string | null, next: string, call: CallOptions): Promise<boolean>;
  /** Deletes the records that exist. The deletion need not be atomic. */
  delete(transactions: readonly TransactionName[], call: CallOptions): Promise<void>;
  /** Lists all records, by transaction. */
  list(call: CallOptions): Promise<ReadonlyMap<TransactionName, string>>;
}

/** One participant's part of a transaction, held by the process that runs the transaction. */
export interface Branch<Handle> {
  readonly handle: Handle;
  /**
   * Describes work that has or may have taken effect and that no rollback undoes, such as a write to a non-transactional
   * table. If it is set when the transaction aborts, the caller gets `PARTIALLY_COMMITTED`, not `TRANSACTION_ABORTED`.
   */
  readonly irreversibleChanges?: string | null;
  /**
   * Prepares the branch, guaranteeing that it can commit even after a crash. If it throws, the branch is either rolled
   * back or prepared and listed by `inDoubt`. The handle cannot be used afterwards.
   */
  prepare(call: CallOptions): Promise<PreparedVote>;
  /**
   * Commits in one phase, without preparing. Used when the transaction has a single participant.
   * @throws QuorateError `OUTCOME_UNKNOWN` if the response was lost
   */
  commitAlone(call: CallOptions): Promise<void>;
  /** @internal Whether the branch must be prepared even as a sole participant, because its vote may rule out the commit. */
  needsVote?(): boolean;
  /** @internal Needed only if a branch that has written nothing can vote yes, as one that locks its reads does. */
  hasWritten?(): boolean;
  /** Rolls back an unprepared branch. Never throws: a failed connection also discards the work. */
  rollback(call: CallOptions): Promise<void>;
  /**
   * Marks the branch's current state, so that a service can undo a failed call. A branch has one savepoint at a time.
   * Without this method, a branch with a failed call can only abort.
   */
  savepoint?(): Promise<Savepoint<Handle>>;
}

/** A state that a branch can return to. It ends with a successful `release`, or else with `rollback`. */
export interface Savepoint<Handle> {
  /** For the work that follows the savepoint. It should reject calls once `release` or `rollback` has been called. */
  readonly handle: Handle;
  /** Keeps that work. It should reject if calls are still in flight, because the work is then incomplete. */
  release(): Promise<void>;
  /** Undoes that work, including calls in flight, and leaves the branch usable. Rejects if it cannot. */
  rollback(call: CallOptions): Promise<void>;
  /**
   * Undoes the work after a successful `release`, for a call that the coordinator has abandoned. It is called at most once,
   * and before any other use of the branch. Without this method, the transaction aborts unless the branch is read-only.
   * @returns true if the work is undone, or false if all of it stays. After a rejection, the branch can only abort.
   */
  undo?(call: CallOptions): Promise<boolean>;
}
