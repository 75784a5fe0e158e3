/**
 * A branch on MariaDB or MySQL, which is an XA transaction in one session.
 *
 *     XA START ─▶ statements ─▶ XA END ─▶ XA PREPARE ─▶ the session waits for the outcome (`held-sessions.ts`)
 *                     │            └─ nothing changed: XA ROLLBACK
 *                     └─ timeout: the session is killed to release its locks
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { isError, QuorateError } from "../../../errors.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { describe } from "../../../shared/arguments/describe.ts";
import type { Branch, PreparedVote, TransactionName } from "../../participant.ts";
import {
  branchEnded,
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
import { headOf, type Statement, statementsOf } from "../sql-tokens.ts";
import {
  ErrorNumber,
  errorNumber,
  isConflict,
  isDeadlock,
  isFailure,
  isStatementTimeout,
  type MariadbResult,
  resultOf,
} from "./driver.ts";
import { ownerLock } from "./owner-lock.ts";
import type { RollbackGuard } from "./rollback-guard.ts";
import type { MariadbSession } from "./session.ts";
import { type Xid, xidText } from "./xid.ts";

/** Runs MariaDB or MySQL statements in a distributed transaction. Returned by `tx.on(database)`. */
export interface MariadbHandle {
  /**
   * Runs one statement, like `connection.query` in `mysql2`. Statements run sequentially.
   * @param values values for the `?` placeholders
   * @throws the driver's error if the server rejects the statement, which then has no effect; the transaction can
   * continue. A QuorateError on a conflict (deadlock, lock wait timeout), connection loss or timeout, or if the branch
   * has ended.
   */
  query<Row extends object = Record<string, unknown>>(
    sql: string,
    values?: readonly unknown[],
    call?: CallOptions,
  ): Promise<MariadbResult<Row>>;
}

/** The operations that a branch needs from its participant. */
export interface MariadbBranchHost extends BranchHost {
  readonly prepared: PreparedBranches<Xid>;
  /** Holds the prepared branch's session until the outcome arrives. */
  hold(transaction: TransactionName, session: MariadbSession): void;
  /** Returns true if a session is held for this transaction. */
  holds(transaction: TransactionName): boolean;
  /** Kills the session that owns the branch, if there is one. Never rejects. */
  kill(xid: Xid): Promise<void>;
  /** Determines whether a lost session had prepared the branch. */
  statusAfterLoss(xid: Xid, ctx: OperationContext): Promise<"prepared" | "unknown">;
}

const READS = /^[\s(]*(?:select|with|show)\b/i;
/** Characters that mysql2 escapes with a backslash when it puts a value into a statement. */
const ESCAPED: readonly string[] = ["\0", "\b", "\t", "\n", "\r", "\x1a", '"', "'", "\\"];
/** Counts the rows that the session has changed so far, including changes by functions and triggers. */
const CHANGES = "SHOW SESSION STATUS WHERE Variable_name IN ('Handler_write', 'Handler_update', 'Handler_delete')";

export class MariadbBranch extends SqlBranch<MariadbHandle> implements Branch<MariadbHandle> {
  readonly handle: MariadbHandle;
  readonly #host: MariadbBranchHost;
  readonly #session: MariadbSession;
  readonly #guard: RollbackGuard;
  readonly #xid: Xid;
  /** The server's last statement error, which may explain why the server refuses to prepare the branch. */
  #lastError: unknown = null;
  #statementCount = 0;
  /** The SET TRANSACTION statements that the branch was started with. */
  #characteristics: readonly string[] = [];
  /**
   * The session's row change counters before the first statement. Null if they were not read, or the branch has run a
   * statement other than a read.
   */
  #changesBefore: string | null = null;

  constructor(host: MariadbBranchHost, xid: Xid, session: MariadbSession, guard: RollbackGuard, remainingMs: number) {
    super(host, xid.transaction, session, remainingMs);
    this.#guard = guard;
    this.#host = host;
    this.#session = session;
    this.#xid = xid;
    this.handle = {
      query: <Row extends object>(sql: string, values?: readonly unknown[], call: CallOptions = {}) =>
        this.runStatement(() => this.#query(sql, values, call)) as Promise<MariadbResult<Row>>,
    };
  }

  get irreversibleChanges(): string | null {
    return this.#guard.irreversibleChanges;
  }

  async start(characteristics: readonly string[]): Promise<void> {
    this.#characteristics = characteristics;
    for (const statement of characteristics) await this.#session.query(statement);
    await this.#session.query(`XA START ${xidText(this.#xid)}`);
    // Take the lock inside the transaction, where a proxy cannot switch to another server connection.
    await this.#session.acquireOwnerLock(ownerLock(this.#xid));
  }

  async prepare(call: CallOptions): Promise<PreparedVote> {
    return await this.end("prepare", call, async (ctx) => {
      if (!(await this.#hasChanged(ctx))) {
        // XA END fails if the branch was a deadlock victim. Even a read-only branch must not commit before the
        // decision.
        await this.#xa(`XA END ${xidText(this.#xid)}`, ctx);
        await this.rollBackAndRelease(ctx);
        return "readOnly";
      }
      const { transaction } = this.#xid;
      if (this.#host.holds(transaction)) {
        const error = new Error(`${transaction} is already prepared in this database`);
        await this.rollBackAndRelease(ctx);
        throw refused(ctx.what, error);
      }
      await ctx.race(this.#guard.probe());
      await this.#xa(`XA END ${xidText(this.#xid)}`, ctx);
      this.#host.prepared.add(transaction, this.#xid);
      if ((await this.#xa(`XA PREPARE ${xidText(this.#xid)}`, ctx)) === "lost") {
        this.#session.destroy();
        if ((await this.#host.statusAfterLoss(this.#xid, ctx)) === "prepared") return "yes";
        throw unavailable(ctx.what, new Error("the connection was lost, and nothing is prepared"));
      }
      this.#host.hold(transaction, this.#session);
      return "yes";
    });
  }

  async commitAlone(call: CallOptions): Promise<void> {
    await this.end("commit", call, (ctx) => this.#commit(ctx));
  }

  async #query(query: string, values: readonly unknown[] | undefined, options: CallOptions): Promise<MariadbResult> {
    const description = this.describe("a statement");
    if (this.hasEnded) throw branchEnded(description);
    const { sql, strings, call } = checkQuery(query, "sql", values, options);
    const statements = this.#parse(description, sql, strings);
    const ctx = this.#host.beginCall(description, { timeoutMs: this.statementTimeoutMs, ...call });
    try {
      const isSetUp =
        statements.length > 0 && statements.every((statement) => headOf(statement).startsWith("set transaction "));
      if (isSetUp && this.#statementCount === 0) return await ctx.race(this.#restart(description, sql));
      const needsProbe = await ctx.race(this.#guard.admit(description, statements));
      if (!READS.test(sql)) this.#changesBefore = null;
      else if (this.#statementCount === 0) this.#changesBefore = await this.#changes(ctx);
      this.#statementCount++;
      if (this.isSavepointDue) await this.setDueSavepoint(ctx);
      try {
        return await ctx.race(this.#session.query(query, values));
      } finally {
        if (needsProbe && ctx.reason === null) await ctx.race(this.#guard.probe());
      }
    } catch (error) {
      if (ctx.reason !== null || this.#session.isLost) void this.killSession();
      if (ctx.reason !== null) throw ctx.reason;
      if (error instanceof QuorateError) throw error;
      if (this.#session.isLost) throw unavailable(description, error);
      const number = errorNumber(error) ?? 0;
      const failure = isConflict(number) ? conflict(description, error) : error;
      // After a deadlock every statement fails with "wrong state", which must not hide the deadlock.
      if (number !== ErrorNumber.wrongState) this.#lastError = failure;
      throw isStatementTimeout(number) ? statementTimedOut(description, error) : failure;
    } finally {
      ctx.release();
    }
  }

  /**
   * Parses the SQL, and rejects XA statements and values that cannot be escaped safely. The server itself rejects
   * COMMIT and DDL in an XA transaction.
   */
  #parse(description: string, sql: string, strings: readonly string[]): readonly Statement[] {
    const backslashEscapes = !this.#session.variables.get("sql_mode")?.includes("NO_BACKSLASH_ESCAPES");
    if (!backslashEscapes && strings.some((value) => ESCAPED.some((char) => value.includes(char)))) {
      throw settingsError(
        description,
        "sql_mode has NO_BACKSLASH_ESCAPES, so mysql2 cannot escape the quotes, backslashes or control characters in a " +
          "value: remove that mode, or pass the value as a Buffer",
      );
    }
    const statements = statementsOf(sql, { dialect: "mariadb", backslashEscapes });
    if (statements.some((statement) => /^xa (?!recover )/.test(headOf(statement)))) {
      throw invalidArgument(
        `${description}: ${describe(sql)} would begin or end a transaction: remove the XA statement from it`,
      );
    }
    return statements;
  }

  /** Restarts the branch, which is still empty, because the server accepts SET TRANSACTION only before XA START. */
  async #restart(description: string, setTransaction: string): Promise<MariadbResult> {
    try {
      for (const action of ["END", "ROLLBACK"]) await this.#session.query(`XA ${action} ${xidText(this.#xid)}`);
      await this.start([...this.#characteristics, setTransaction]);
      return resultOf([{ affectedRows: 0, insertId: 0 }, undefined]);
    } catch (error) {
      const failure = this.#session.isLost ? unavailable(description, error) : refused(description, error);
      // No transaction is open, so any further statement would be autocommitted.
      this.#session.destroy();
      throw failure;
    }
  }

  async #hasChanged(ctx: OperationContext): Promise<boolean> {
    if (this.#statementCount === 0) return false;
    return this.#changesBefore === null || (await this.#changes(ctx)) !== this.#changesBefore;
  }

  async #changes(ctx: OperationContext): Promise<string> {
    try {
      return JSON.stringify(await ctx.race(this.#session.rows(CHANGES)));
    } catch (error) {
      throw ctx.reason ?? (this.#session.isLost ? unavailable(ctx.what, error) : error);
    }
  }

  async #commit(ctx: OperationContext): Promise<void> {
    await this.#xa(`XA END ${xidText(this.#xid)}`, ctx);
    let ended: "done" | "lost";
    try {
      ended = await this.#xa(`XA COMMIT ${xidText(this.#xid)} ONE PHASE`, ctx);
    } catch (error) {
      throw ctx.reason === null ? error : outcomeUnknown(ctx.what, ctx.reason);
    }
    if (ended === "lost") throw outcomeUnknown(ctx.what, new Error("the connection was lost"));
    this.#session.release();
  }

  /**
   * Runs an XA statement. Returns `lost` if it may or may not have taken effect, which never applies to XA END.
   * @throws QuorateError if the server rejected the statement, in which case the branch is rolled back, or if the call
   * timed out
   */
  async #xa(statement: string, ctx: OperationContext): Promise<"done" | "lost"> {
    try {
      await ctx.race(this.#session.query(statement));
      return "done";
    } catch (error) {
      if (ctx.reason !== null) throw ctx.reason;
      if (this.#session.isLost && statement.startsWith("XA END")) throw unavailable(ctx.what, error);
      if (this.#session.isLost) return "lost";
      const number = errorNumber(error) ?? 0;
      const isRolledBack = await this.rollBackAndRelease(ctx);
      const isRefusal = isConflict(number) || number === ErrorNumber.rolledBack || statement.startsWith("XA END");
      // An error such as ER_ERROR_DURING_COMMIT can come after the statement has taken effect.
      if (!isRolledBack && !isRefusal) return "lost";
      throw this.#translateXaError(ctx.what, error);
    }
  }

  /**
   * Translates the error of an XA statement. After a deadlock the server has rolled the branch back and reports only
   * "wrong state", so the earlier, more useful error is returned instead.
   */
  #translateXaError(description: string, error: unknown): unknown {
    const cause = errorNumber(error) === ErrorNumber.wrongState ? (this.#lastError ?? error) : error;
    if (isConflict(errorNumber(error) ?? 0)) return conflict(description, error);
    return isError(cause) && "retryable" in cause ? cause : refused(description, cause);
  }

  protected isDeadlock(error: unknown): boolean {
    return isDeadlock(errorNumber(error) ?? 0);
  }

  protected isFailure(error: unknown): boolean {
    return isFailure(error);
  }

  protected setSavepoint(): Promise<unknown> {
    return this.#session.query(SAVEPOINT);
  }

  protected async rollBackToSavepoint(): Promise<void> {
    this.#guard.observe(await this.#session.rollBack(`ROLLBACK TO ${SAVEPOINT}`));
  }

  /** Rolls back and releases the session. Returns false if that failed, and the connection was closed instead. */
  protected async rollBackAndRelease(ctx: OperationContext): Promise<boolean> {
    const text = xidText(this.#xid);
    try {
      // XA END fails if the branch has already ended or the server has rolled it back. The server then gives no warning
      // about changes that it could not undo.
      const wasActive = await ctx.race(
        this.#session.query(`XA END ${text}`).then(
          () => true,
          () => false,
        ),
      );
      const isComplete = await ctx.race(this.#session.rollBack(`XA ROLLBACK ${text}`));
      if (wasActive || !isComplete) this.#guard.observe(isComplete);
      this.#session.release();
      return true;
    } catch {
      void this.killSession();
      return false;
    }
  }

  protected killOnServer(): Promise<void> {
    return this.#host.kill(this.#xid);
  }
}
