/** Records completions in the user's transactions, and finds out whether those have committed. */
import { isError } from "../../../errors.ts";
import { badValue, invalidArgument } from "../../../shared/arguments/check.ts";
import { Backoff } from "../../connection/backoff.ts";
import type { CallOptions } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { warnIfLasting } from "../../work/retried-errors.ts";
import { COMPLETE, type Completable, type RecordCompletion } from "../../work/tasks/steps/completions.ts";
import { Attempt } from "../../work/tasks/worker/attempt.ts";
import { attemptOf } from "../../work/tasks/worker/handler-context.ts";
import type { Statement } from "./connection/database.ts";
import { failingTransaction, guard } from "./guard.ts";
import { COMPLETION, COMPLETIONS_PER_SWEEP } from "./sql/v3/completions.ts";
import type { SqlClient } from "./sql-client.ts";
import { guardedKey } from "./store/guards.ts";
import type { PostgresStore } from "./store/postgres-store.ts";

const STATE: Statement = { name: "completion_state", isProcedure: true, isWrite: false };
const SWEEP: Statement = { name: "sweep_completions", isProcedure: true, isWrite: false };
const SWEEP_INTERVAL_MS = 5_000;

/** See `InTransaction.complete`. */
export function complete(store: PostgresStore, client: SqlClient, context: unknown, result: unknown): Promise<void> {
  const record: RecordCompletion = async (key, task) => {
    await guard(store, client, [task]);
    await insert(store, client, key, [key]);
  };
  context = attemptOf(context);
  return failingTransaction(store, client, async () => {
    if (context instanceof Attempt) return await context.complete(result, record);
    if (COMPLETE in Object(context)) return await (context as Completable)[COMPLETE](result, record);
    throw badValue(
      context,
      "tx.complete",
      "context",
      "give a task handler's context, or the argument of a step's function; for a batch, use tx.completeAll",
    );
  });
}

/**
 * See `InTransaction.completeAll`. A lock for each task could exhaust the server's lock table, so all share one. The claims
 * are checked after it is taken: any later holder then finds either that lock or the transaction's outcome.
 */
export function completeAll(store: PostgresStore, client: SqlClient, tasks: unknown, results: unknown): Promise<void> {
  return failingTransaction(store, client, async () => {
    const attempts = attemptsOf(tasks);
    if (results !== undefined) checkResults(results, attempts.length);
    const [first] = attempts;
    if (first === undefined) return;
    const { session, key: claimKey } = first.delivery.claim;
    if (attempts.some(({ delivery }) => delivery.claim.session.store !== session.store)) {
      throw invalidArgument("tx.completeAll: the tasks are from several clients: pass those of one batch");
    }
    const shared = { lock: `${claimKey}.${session.id.toString(16)}.${session.nextNumber()}` };
    const keys: string[] = [];
    const stored = Promise.withResolvers<void>();
    const recorded = stored.promise.then(async () => {
      await guard(store, client, [first]);
      await insert(store, client, shared.lock, keys);
      await Promise.all(attempts.map(({ delivery }) => delivery.assertClaimed()));
    });
    const record: RecordCompletion = (key) => {
      if (keys.push(key) === attempts.length) stored.resolve();
      return recorded;
    };
    const completions = attempts.map((attempt, at) => attempt.complete(results?.[at], record, shared));
    const all = Promise.all(completions);
    await Promise.allSettled([all.catch(stored.reject), recorded, ...completions]);
    await all;
  });
}

function attemptsOf(tasks: unknown): readonly Attempt<unknown>[] {
  const attempts = Array.isArray(tasks) ? Array.from(tasks, (task) => attemptOf(task)) : [null];
  if (attempts.every((each) => each instanceof Attempt)) return attempts;
  throw badValue(tasks, "tx.completeAll", "tasks", "give an array of the tasks that a batch handler has received");
}

function checkResults(results: unknown, count: number): asserts results is readonly unknown[] {
  if (
    Array.isArray(results) &&
    results.length === count &&
    !results.some((each) => isError(each) || each instanceof Promise)
  )
    return;
  const remedy = `give one result for each of the ${count} tasks, without errors or promises; leave failed tasks out of both arrays`;
  throw badValue(results, "tx.completeAll", "results", remedy);
}

async function insert(store: PostgresStore, client: SqlClient, lock: string, keys: readonly string[]): Promise<void> {
  await client.query(`SELECT ${store.database.schema.id}.complete($1, $2)`, [hexOf(lock), keys.map(hexOf).join(" ")]);
}

export class CompletionTable {
  readonly #store: PostgresStore;
  #isSweeping = false;
  #hasNewRows = false;

  constructor(store: PostgresStore) {
    this.#store = store;
  }

  /** See `DatabaseServer.hasCommitted`. It ends a transaction that stays open for `guardTimeoutMs`. */
  readonly hasCommitted = async (key: string, waits: boolean, options: CallOptions): Promise<boolean | null> => {
    const { clock, random, lifetime, guards } = this.#store;
    using ctx = new OperationContext(clock, options, lifetime);
    for (const backoff = new Backoff(random, 5, 200); ; await ctx.sleep(backoff.next())) {
      const state = (await this.#store.call("check of a completion", STATE, [hexOf(key)], options)).body.int();
      if (state === COMPLETION.committed) void this.#sweep();
      if (state !== COMPLETION.open) return state === COMPLETION.committed;
      if (!waits) return null;
      await guards.onRefused(guardedKey(key, 0), 0, ctx);
    }
  };

  /** Deletes the rows of stored results, also those of other clients. It begins at once, so that short-lived workers take part. */
  async #sweep(): Promise<void> {
    this.#hasNewRows = true;
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    using idle = new OperationContext(this.#store.clock, {}, this.#store.lifetime);
    try {
      for (;;) {
        const { body } = await this.#store.call("deletion of completions", SWEEP, []);
        if (body.int() === COMPLETIONS_PER_SWEEP) continue;
        if (!this.#hasNewRows) return;
        this.#hasNewRows = false;
        await idle.sleep(SWEEP_INTERVAL_MS, { background: true });
      }
    } catch (error) {
      warnIfLasting(this.#store.clock, "the PostgreSQL store", "delete the rows of completed transactions", error);
    } finally {
      this.#isSweeping = false;
    }
  }
}

function hexOf(key: string): string {
  return Buffer.from(key, "latin1").toString("hex");
}
