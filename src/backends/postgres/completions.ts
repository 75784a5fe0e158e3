/**
 * Implements `tx.complete` and `tx.completeAll`, which complete tasks or a step if the application's SQL transaction commits.
 * `work/tasks/run/log/completions.ts` has the protocol. A call:
 *
 * 1. stages each result in the worker's memory;
 * 2. takes a lock and records each completion's key, in the application's transaction;
 * 3. stores each result through Quorate's own connections, where the task's next worker can find it;
 * 4. checks that the transaction still holds the lock, or has committed the keys.
 *
 * If any of these fails, the call makes the transaction fail. That can be too late if the application did not await the call.
 */

import { hasCode } from "../../client/context/operation-context.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import { isError } from "../../errors.ts";
import { badValue, invalidArgument } from "../../shared/arguments/check.ts";
import { areSwapped } from "../../work/handlers/batches/swapped-results.ts";
import { markNonRetryable } from "../../work/handlers/non-retryable.ts";
import {
  COMPLETE,
  type Completable,
  type CompletingTransaction,
  type StagedCompletion,
} from "../../work/tasks/run/log/completions.ts";
import { Attempt } from "../../work/tasks/worker/attempt/attempt.ts";
import { attemptOf } from "../../work/tasks/worker/attempt/handler-context.ts";
import { Binding } from "./binding.ts";
import { hexOf } from "./completion-table.ts";
import { GuardedKeys } from "./guard.ts";
import { warnIfStarved } from "./pooler-warning.ts";
import type { SqlClient } from "./sql-client.ts";
import type { PostgresStore } from "./store/postgres-store.ts";

/** See `InTransaction.complete`. */
export function complete<Result>(
  store: PostgresStore,
  client: SqlClient,
  given: unknown,
  result: Result,
): Promise<Result> {
  const call = new CompletingCall(store, "tx.complete");
  return call.run(client, result, () => {
    const context = attemptOf(given);
    if (context instanceof Attempt) return [context.complete(result, call)];
    if (COMPLETE in Object(context)) return [(context as Completable)[COMPLETE](result, call)];
    throw badValue(
      context,
      "tx.complete",
      "context",
      "give a task handler's context, or the argument of a step's function; for a batch, use tx.completeAll",
    );
  });
}

/**
 * See `InTransaction.completeAll`. A lock for each task could exhaust the server's lock table, so all share one. The results
 * are stored under their claims after it is taken: any later holder then finds either that lock or the transaction's outcome.
 */
export function completeAll(store: PostgresStore, client: SqlClient, tasks: unknown, results: unknown): Promise<void> {
  const call = new CompletingCall(store, "tx.completeAll");
  return call.run(client, undefined, () => {
    const attempts = attemptsOf(tasks);
    const refusal = results === undefined ? null : refusalOf(results, tasks as readonly object[]);
    const [first] = attempts;
    if (first === undefined && refusal !== null) throw refusal;
    if (first === undefined) return [];
    const { session, key: claimKey } = first.delivery.claim;
    if (attempts.some(({ delivery }) => delivery.claim.session.store !== session.store)) {
      throw invalidArgument("tx.completeAll: the tasks are from several clients: pass those of one batch");
    }
    call.lock = `${claimKey}.${session.id.toString(16)}.${session.nextNumber()}`;
    // Stage every task even if the call throws: a task that is not staged would count as done when the handler returns.
    const errors: unknown[] = refusal === null ? [] : [refusal];
    const accepted = refusal === null ? (results as readonly unknown[] | undefined) : undefined;
    const staged = attempts.flatMap((attempt, at) => {
      try {
        return [attempt.complete(accepted?.[at], call)];
      } catch (error) {
        errors.push(error);
        return [];
      }
    });
    if (errors.length > 0) throw errors[0];
    return staged;
  });
}

/** One call of `tx.complete` or `tx.completeAll`. */
class CompletingCall implements CompletingTransaction {
  lock: string | undefined;
  isCommitted = false;
  readonly #store: PostgresStore;
  readonly #methodName: string;
  readonly #ended = Promise.withResolvers<void>();
  readonly callEnded = this.#ended.promise;
  #transactionId: string | null = null;
  /** True once the application's SQL cannot commit without the completion: the call succeeded, or made the transaction fail. */
  #isAtomic = false;
  #isStaged = false;
  #mayHaveCommitted: Promise<boolean> | null = null;

  constructor(store: PostgresStore, methodName: string) {
    this.#store = store;
    this.#methodName = methodName;
  }

  run<Result>(client: SqlClient, result: Result, stage: () => readonly StagedCompletion[]): Promise<Result> {
    const running: Promise<Result> = this.#run(client, stage).then(
      () => result,
      async (error: unknown) => {
        // A retry of the task would repeat SQL that may have committed.
        if (hasCode(error, "FAILED_PRECONDITION") && (await this.mayHaveCommitted())) markNonRetryable(error);
        // The task's outcome reports the failure. An unhandled rejection would end the process first, and repeat the SQL.
        if (this.#isStaged && !(this.#isAtomic && hasCode(error, "INVALID_ARGUMENT"))) running.catch(() => undefined);
        throw error;
      },
    );
    return running;
  }

  async #run(client: SqlClient, stage: () => readonly StagedCompletion[]): Promise<void> {
    using binding = new Binding(client);
    try {
      const staged = stage();
      const [first] = staged;
      if (first === undefined) return;
      this.#isStaged = true;
      const lock = this.lock ?? first.key;
      const claim = new GuardedKeys(this.#store, this.#methodName, [first.task]);
      await claim.lock(binding, {
        hexLock: hexOf(lock),
        hexKeys: staged.map(({ key }) => hexOf(key)).join(" "),
        onTransaction: (id) => (this.#transactionId = id),
      });
      using _warning = warnIfStarved(this.#store, this.#methodName);
      const writes = staged.map((each) => each.store());
      // Let every write end before the first error is thrown.
      await Promise.allSettled(writes);
      await Promise.all(writes);
      const { hasCommitted } = this.#store.databaseServer;
      // null means that an open transaction holds the lock, which also shows that the transaction is in this database.
      if ((await hasCommitted?.(lock, false, {})) === null) for (const each of staged) each.assertRunning();
      else if ((await hasCommitted?.(first.key, false, {})) === true) this.isCommitted = true;
      else throw await claim.notLocked(binding);
      this.#isAtomic = true;
    } catch (error) {
      this.#isAtomic = await binding.fail();
      throw error;
    } finally {
      this.#ended.resolve();
    }
  }

  async mayHaveCommitted(): Promise<boolean> {
    if (this.#isAtomic) return false;
    this.#mayHaveCommitted ??= this.#transactionStatus().then(
      (status) => status !== "aborted",
      () => true,
    );
    return await this.#mayHaveCommitted;
  }

  async #transactionStatus(): Promise<unknown> {
    using ctx = clusterContext(this.#store);
    await ctx.race(this.callEnded);
    if (this.#isAtomic) return "aborted";
    const [row] = await this.#store.database.pool.use(ctx, (connection) =>
      connection.query("SELECT pg_xact_status($1::xid8)", [this.#transactionId]),
    );
    return row?.[0];
  }
}

function attemptsOf(tasks: unknown): readonly Attempt<unknown>[] {
  const attempts = Array.isArray(tasks) ? Array.from(tasks, (task) => attemptOf(task)) : [null];
  if (attempts.every((each) => each instanceof Attempt)) return attempts;
  throw badValue(tasks, "tx.completeAll", "tasks", "give an array of the tasks that a batch handler has received");
}

function refusalOf(results: unknown, tasks: readonly object[]): Error | null {
  const count = tasks.length;
  const isValid = Array.isArray(results) && results.length === count;
  if (!isValid || results.some((each) => isError(each) || each instanceof Promise)) {
    const remedy = `give one result for each of the ${count} tasks, without errors or promises; leave failed tasks out of both arrays`;
    return badValue(results, "tx.completeAll", "results", remedy);
  }
  if (!areSwapped(tasks, results)) return null;
  return invalidArgument(
    "tx.completeAll: the results have the IDs of the tasks' inputs in another order, so each task would get another's " +
      "result: give them in the order of the tasks, or call tx.complete for each task",
  );
}
