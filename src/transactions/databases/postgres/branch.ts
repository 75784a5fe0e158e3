/**
 * A branch on PostgreSQL, which is a transaction block in one session.
 *
 *     BEGIN ─▶ statements ─▶ PREPARE TRANSACTION ─▶ the session waits for the outcome (`held-sessions.ts`)
 *                 │      └─ nothing written: prepared and committed at once, or rolled back if it cannot be prepared
 *                 └─ timeout: the backend process is terminated to release its locks
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { describe } from "../../../shared/arguments/describe.ts";
import type { Branch, PreparedVote, TransactionName } from "../../participant.ts";
import {
  branchEnded,
  commitUnreplicated,
  conflict,
  outcomeUnknown,
  refused,
  settingsError,
  statementTimedOut,
  unavailable,
} from "../errors.ts";
import type { PreparedBranches } from "../missing-branches.ts";
import { checkQuery } from "../options.ts";
import { type BranchHost, SAVEPOINT, SqlBranch } from "../sql-branch.ts";
import type { BackendProcess } from "./backend.ts";
import {
  isConflict,
  isDeadlock,
  isFailure,
  isOutcomeUnknown,
  type PostgresResult,
  SqlState,
  sqlState,
} from "./driver.ts";
import { CancelledWait } from "./replication.ts";
import type { PostgresSession } from "./session.ts";
import {
  ACTIVITY,
  type Activity,
  globalId,
  isControl,
  isSetTransaction,
  mentions,
  PIN,
  SHOW_WARNINGS,
  TRANSACTION_ID,
  withLockTimeout,
} from "./statements.ts";

/** Runs PostgreSQL statements in a distributed transaction. Returned by `tx.on(database)`. */
export interface PostgresHandle {
  /**
   * Runs one statement, like `client.query` in `pg`. Statements run sequentially.
   * @param values values for `$1`, `$2`, …
   * @throws the driver's error if PostgreSQL rejects the statement; the transaction must then abort or roll back to a
   * savepoint. A QuorateError on a conflict (deadlock, serialization failure), connection loss or timeout, or if the
   * branch has ended.
   */
  query<Row extends object = Record<string, unknown>>(
    text: string,
    values?: readonly unknown[],
    call?: CallOptions,
  ): Promise<PostgresResult<Row>>;
}

/** The operations that a branch needs from its participant. */
export interface PostgresBranchHost extends BranchHost {
  readonly prepared: PreparedBranches<string>;
  commit(transaction: TransactionName, call: CallOptions): Promise<void>;
  /** Holds the prepared branch's session until the outcome arrives. */
  hold(transaction: TransactionName, session: PostgresSession): void;
  /** Terminates the process if it still runs the branch. Never rejects. */
  terminate(backend: BackendProcess): Promise<void>;
  /**
   * After a lost connection, waits until the process has prepared the branch or stopped running it, and returns the
   * branch's status once the synchronous standbys have it.
   */
  statusAfterLoss(
    backend: BackendProcess,
    transaction: TransactionName,
    ctx: OperationContext,
  ): Promise<"prepared" | "unknown">;
}

export class PostgresBranch extends SqlBranch<PostgresHandle> implements Branch<PostgresHandle> {
  readonly handle: PostgresHandle;
  irreversibleChanges: string | null = null;
  readonly #host: PostgresBranchHost;
  readonly #transaction: TransactionName;
  readonly #session: PostgresSession;
  readonly #backend: BackendProcess;
  /** The error that failed the transaction block, after which PostgreSQL rejects all further statements. */
  #firstError: unknown = null;
  #statementCount = 0;
  #hasWritten = false;
  #hasNotified = false;
  #hasSavepoint = false;
  /** Whether a statement that ends the transaction has been sent. */
  #isEnding = false;

  constructor(
    host: PostgresBranchHost,
    transaction: TransactionName,
    session: PostgresSession,
    backend: BackendProcess,
    remainingMs: number,
  ) {
    super(host, transaction, session, remainingMs);
    this.#host = host;
    this.#transaction = transaction;
    this.#session = session;
    this.#backend = backend;
    this.handle = {
      query: <Row extends object>(text: string, values?: readonly unknown[], call: CallOptions = {}) =>
        this.runStatement(() => this.#query(text, values, call)) as Promise<PostgresResult<Row>>,
    };
  }

  /**
   * Prepares the branch, even if it wrote nothing. Committing a read-only branch directly would deliver its
   * notifications although the transaction may still abort, whereas PREPARE rejects a branch that has such effects. A
   * read-only branch is committed right after PREPARE. It is rolled back instead if it ran no statement, or if it made
   * only reads that cannot be prepared and used no notifications.
   */
  async prepare(call: CallOptions): Promise<PreparedVote> {
    const prepared = await this.end("prepare", call, async (ctx) => {
      const activity = this.#hasWritten ? "write" : await this.#activity(ctx);
      if (this.#statementCount === 0 || (activity === "unpreparable read" && !this.#hasNotified)) {
        if ((await this.#runFinalStatement("ROLLBACK", ctx)) === "lost") throw unavailable(ctx.what, connectionLost());
        this.#session.release();
        return null;
      }
      const statement = `${TRANSACTION_ID}; PREPARE TRANSACTION '${globalId(this.#transaction, this.#host.name)}'`;
      // Without a pin, a pooler would reclaim the server connection after PREPARE. Clients that wait for the branch's
      // locks could then fill its pool, and the commit would never run.
      const pins = this.#backend.needsPin;
      if ((await this.#runFinalStatement(pins ? [statement, ...PIN].join("; ") : statement, ctx)) !== "done") {
        const status = await this.#host.statusAfterLoss(this.#backend, this.#transaction, ctx);
        if (status === "prepared") return activity;
        throw unavailable(ctx.what, new Error("the connection was lost, and nothing is prepared"));
      }
      if (pins) this.#session.markPinned();
      this.#host.hold(this.#transaction, this.#session);
      return activity;
    });
    // Commit a read-only branch instead of rolling it back, because serializable isolation protects only the reads of
    // transactions that commit.
    if (prepared === "read") await this.#host.commit(this.#transaction, call);
    return prepared === null || prepared === "read" ? "readOnly" : "yes";
  }

  async commitAlone(call: CallOptions): Promise<void> {
    await this.end("commit", call, async (ctx) => {
      if (this.#backend.hasForeignTables && (await this.#activity(ctx)) === "foreign write") {
        // Foreign servers commit one by one, before the local transaction does.
        this.irreversibleChanges ??= "writes to foreign tables may have been committed before COMMIT failed";
      }
      const ended = await this.#runFinalStatement("COMMIT", ctx).catch((error: unknown) => {
        throw ctx.reason === null ? error : outcomeUnknown(ctx.what, ctx.reason);
      });
      if (ended === "unreplicated") throw commitUnreplicated(ctx.what);
      if (ended === "lost") throw outcomeUnknown(ctx.what, connectionLost());
      this.#session.release();
    });
  }

  async #query(text: string, values: readonly unknown[] | undefined, options: CallOptions): Promise<PostgresResult> {
    const description = this.describe("a statement");
    if (this.hasEnded) throw branchEnded(description);
    const { sql, call } = checkQuery(text, "text", values, options);
    const ctx = this.#host.beginCall(description, { timeoutMs: this.statementTimeoutMs, ...call });
    try {
      if (await this.#isControl(sql, ctx)) {
        throw invalidArgument(
          `${description}: ${describe(sql)} would begin or end a transaction: remove BEGIN, COMMIT and ROLLBACK from it`,
        );
      }
      this.#statementCount++;
      if (this.isSavepointDue && !isSetTransaction(sql)) await this.setDueSavepoint(ctx);
      this.#hasNotified ||= mentions(sql, "notify", "pg_notify", "listen", "unlisten");
      if (mentions(sql, "dblink_exec"))
        this.irreversibleChanges = "dblink_exec may have committed on its own connection";
      const result = await ctx.race(this.#session.query(text, values));
      if (result.command) this.#firstError = null;
      // A SELECT can also write by calling a function, so this detects only the obvious writes.
      if (/^(?:INSERT|UPDATE|DELETE|MERGE)$/.test(result.command) && (result.rowCount ?? 0) > 0)
        this.#hasWritten = true;
      return result;
    } catch (error) {
      if (ctx.reason !== null || this.#session.isLost) void this.killSession();
      if (ctx.reason !== null) throw ctx.reason;
      if (this.#session.isLost) throw unavailable(description, error);
      if (sqlState(error) !== null) this.#firstError ??= error;
      throw translateStatementError(description, error);
    } finally {
      ctx.release();
    }
  }

  /**
   * Returns true if the SQL begins or ends a transaction. Queries the server's backslash setting only if the result
   * depends on it.
   */
  async #isControl(sql: string, ctx: OperationContext): Promise<boolean> {
    const ifStandard = isControl(sql);
    if (!sql.includes("\\") || isControl(sql, true) === ifStandard) return ifStandard;
    const { rows } = await ctx.race(this.#session.query("SHOW standard_conforming_strings"));
    return isControl(sql, String(rows[0]?.["standard_conforming_strings"]) === "off");
  }

  async #activity(ctx: OperationContext): Promise<Activity> {
    if (this.#statementCount === 0) return "read";
    try {
      return String((await ctx.race(this.#session.query(ACTIVITY))).rows[0]?.["activity"]) as Activity;
    } catch (error) {
      if (ctx.reason !== null) throw ctx.reason;
      if (this.#session.isLost) throw unavailable(ctx.what, error);
      // The transaction has failed, so the server will reject its final PREPARE or COMMIT.
      this.#firstError ??= error;
      return "write";
    }
  }

  /**
   * Runs the statement that ends the transaction block. Returns `lost` if its outcome is unknown, and
   * `unreplicated` if a failover can undo it. In both cases the session is destroyed.
   * @throws QuorateError if the server rejected it, after rolling back and releasing the session; or the call's timeout
   * or cancellation
   */
  async #runFinalStatement(text: string, ctx: OperationContext): Promise<"done" | "lost" | "unreplicated"> {
    const session = this.#session;
    this.#isEnding = true;
    try {
      // In a failed transaction, the SET that `withLockTimeout` adds raises an error. A bare PREPARE or COMMIT would
      // roll back silently.
      const statements = this.#backend.hasStandbys ? `${SHOW_WARNINGS}; ${text}` : text;
      const sql = withLockTimeout(statements, Math.min(ctx.remainingMs, this.#backend.lockTimeoutMs));
      const id = (await ctx.race(session.results(sql))).flatMap(({ rows }) => rows).at(-1)?.["transactionId"];
      if (typeof id === "string") this.#host.prepared.add(this.#transaction, id);
      return "done";
    } catch (error) {
      if (ctx.reason !== null) throw ctx.reason;
      if (error instanceof CancelledWait) {
        session.destroy();
        return "unreplicated";
      }
      const state = sqlState(error) ?? "";
      if (session.isLost || isOutcomeUnknown(state)) {
        session.destroy();
        return "lost";
      }
      await ctx.race(session.query("ROLLBACK")).catch(() => session.destroy());
      session.release();
      throw this.#translateFinalError(
        ctx.what,
        state === SqlState.inFailedTransaction ? (this.#firstError ?? error) : error,
      );
    }
  }

  #translateFinalError(description: string, error: unknown): Error {
    if (isConflict(sqlState(error) ?? "")) return conflict(description, error);
    if (sqlState(error) === SqlState.queryCanceled) return statementTimedOut(description, error);
    // The SQLSTATE codes below are interpreted only for the final statement. They mean something else if one of the
    // application's statements caused the error.
    if (error === this.#firstError) return refused(description, error);
    switch (sqlState(error)) {
      case SqlState.duplicateObject:
        return refused(`${description}: ${this.#transaction} is already prepared in this database`, error);
      case SqlState.outOfMemory:
      case SqlState.notInPrerequisiteState:
        return settingsError(
          description,
          "PostgreSQL has reached its limit of prepared transactions: raise max_prepared_transactions in postgresql.conf and restart, or resolve those in pg_prepared_xacts",
          error,
        );
      default:
        return refused(description, error);
    }
  }

  protected isDeadlock(error: unknown): boolean {
    return isDeadlock(sqlState(error) ?? "");
  }

  protected isFailure(error: unknown): boolean {
    return isFailure(sqlState(error) === SqlState.inFailedTransaction ? this.#firstError : error);
  }

  protected async setSavepoint(): Promise<void> {
    // Savepoints nest, and each one that has written holds a lock until it is released.
    await this.#session.results(this.#hasSavepoint ? `RELEASE ${SAVEPOINT}; ${SAVEPOINT}` : SAVEPOINT);
    this.#hasSavepoint = true;
  }

  protected async rollBackToSavepoint(): Promise<void> {
    await this.#session.query(`ROLLBACK TO ${SAVEPOINT}`);
    this.#firstError = null;
  }

  protected async rollBackAndRelease(ctx: OperationContext): Promise<void> {
    this.#isEnding = true;
    await ctx.race(this.#session.query("ROLLBACK"));
    this.#session.release();
  }

  protected async killOnServer(): Promise<void> {
    // Once the final statement has been sent, a pooler can lend the process to another client, so only a dedicated
    // process is terminated. The server's timeouts still apply.
    if (this.#backend.isDedicated || !this.#isEnding) await this.#host.terminate(this.#backend);
  }
}

function connectionLost(): Error {
  return new Error("the connection was lost");
}

/**
 * Converts conflicts and statement timeouts into `QuorateError`s, which callers can handle without knowing PostgreSQL.
 * Other errors are returned unchanged.
 */
function translateStatementError(description: string, error: unknown): unknown {
  const state = sqlState(error) ?? "";
  if (isConflict(state)) return conflict(description, error);
  return state === SqlState.queryCanceled ? statementTimedOut(description, error) : error;
}
