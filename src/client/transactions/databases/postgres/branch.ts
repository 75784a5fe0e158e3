/**
 * One share of a transaction on PostgreSQL: a transaction block of one session.
 *
 *     BEGIN ─▶ statements ─▶ PREPARE TRANSACTION ─▶ the session waits for the outcome (`held-sessions.ts`)
 *                 │      └─ nothing written: prepared as well, then released at once
 *                 └─ time is over: the server's process is ended, so that it holds no locks
 */

import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { describe } from "../../../../shared/arguments/describe.ts";
import { nodeClock } from "../../../../shared/node/clock.ts";
import { SerialQueue } from "../../../../shared/node/serial-queue.ts";
import type { CallOptions } from "../../../connection/store.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import type { Branch, PreparedVote, TransactionName } from "../../participant.ts";
import { awaitCleanup } from "../cleanup.ts";
import { branchOver, conflict, outcomeUnknown, refused, settings, tooLong, unavailable } from "../errors.ts";
import { checkQuery } from "../options.ts";
import type { BackendProcess } from "./backend.ts";
import { isConflict, leavesOutcomeOpen, type PostgresResult, SqlState, sqlState } from "./driver.ts";
import type { PostgresSession } from "./session.ts";
import { ACTIVITY, type Activity, globalId, isControl, mentions, PIN, withLockTimeout } from "./statements.ts";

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

/** What a branch asks of the participant that it is of. */
export interface PostgresPlace {
  readonly name: string;
  beginCall(what: string, call: CallOptions): OperationContext;
  commit(transaction: TransactionName, call: CallOptions): Promise<void>;
  /** Keeps the session for the outcome. */
  hold(transaction: TransactionName, session: PostgresSession): void;
  /** Terminates the process if it still runs the branch. Never rejects. */
  terminate(backend: BackendProcess): Promise<void>;
  /** Waits until the process no longer runs the branch, and says whether it has prepared it. */
  afterLoss(
    backend: BackendProcess,
    transaction: TransactionName,
    ctx: OperationContext,
  ): Promise<"prepared" | "unknown">;
}

export class PostgresBranch implements Branch<PostgresHandle> {
  readonly handle: PostgresHandle;
  irreversibleChanges: string | null = null;
  readonly #place: PostgresPlace;
  readonly #transaction: TransactionName;
  readonly #session: PostgresSession;
  readonly #backend: BackendProcess;
  readonly #statementMs: number;
  readonly #deadline: number;
  readonly #line = new SerialQueue();
  #isOver = false;
  /** Done when the server's process is told to end. */
  #severed: Promise<void> | null = null;
  /** What PostgreSQL refused first, which is why it refuses the rest. */
  #firstRefusal: unknown = null;
  #statements = 0;
  #hasWritten = false;
  #hasNotified = false;
  /** Whether a statement that ends the transaction has been sent. */
  #isEnding = false;

  constructor(
    place: PostgresPlace,
    transaction: TransactionName,
    session: PostgresSession,
    backend: BackendProcess,
    leftMs: number,
  ) {
    this.#place = place;
    this.#transaction = transaction;
    this.#session = session;
    this.#backend = backend;
    this.#statementMs = leftMs;
    this.#deadline = nodeClock.now() + leftMs;
    this.handle = {
      query: <Row extends object>(text: string, values?: readonly unknown[], call: CallOptions = {}) =>
        this.#line.run(() => this.#query(text, values, call)) as Promise<PostgresResult<Row>>,
    };
  }

  /**
   * A branch without writes must not simply commit: that would deliver its notifications although the transaction may still
   * abort. PREPARE refuses a branch that has such effects, so a reader is prepared too.
   */
  async prepare(call: CallOptions): Promise<PreparedVote> {
    const prepared = await this.#end("prepare", call, async (ctx) => {
      const activity = this.#hasWritten ? "write" : await this.#activity(ctx);
      if (this.#statements === 0 || (activity === "unpreparable read" && !this.#hasNotified)) {
        if ((await this.#lastStatement("ROLLBACK", ctx)) === "lost") throw unavailable(ctx.what, connectionLost());
        this.#session.giveBack();
        return null;
      }
      const statement = `PREPARE TRANSACTION '${globalId(this.#transaction, this.#place.name)}'`;
      // A pooler would take the server connection back now. Clients that wait for the branch's locks could then fill its
      // pool, and the commit would never run.
      const pins = this.#backend.needsPin;
      if ((await this.#lastStatement(pins ? [statement, ...PIN].join("; ") : statement, ctx)) === "lost") {
        const became = await this.#place.afterLoss(this.#backend, this.#transaction, ctx);
        if (became === "prepared") return activity;
        throw unavailable(ctx.what, new Error("the connection was lost, and nothing is prepared"));
      }
      if (pins) this.#session.markPinned();
      this.#place.hold(this.#transaction, this.#session);
      return activity;
    });
    // Committed, not rolled back: serializable isolation protects only the reads of transactions that commit.
    if (prepared === "read") await this.#place.commit(this.#transaction, call);
    return prepared === null || prepared === "read" ? "readOnly" : "yes";
  }

  async commitAlone(call: CallOptions): Promise<void> {
    await this.#end("commit", call, async (ctx) => {
      if (this.#backend.hasForeignTables && (await this.#activity(ctx)) === "foreign write") {
        // Foreign servers commit one by one, before the local transaction does.
        this.irreversibleChanges ??= "writes to foreign tables may have been committed before COMMIT failed";
      }
      const ended = await this.#lastStatement("COMMIT", ctx).catch((error: unknown) => {
        throw ctx.reason === null ? error : outcomeUnknown(ctx.what, ctx.reason);
      });
      if (ended === "lost") throw outcomeUnknown(ctx.what, connectionLost());
      this.#session.giveBack();
    });
  }

  async rollback(call: CallOptions): Promise<void> {
    await awaitCleanup(this.#rollback(call), this.#deadline);
  }

  async #rollback(call: CallOptions): Promise<void> {
    if (this.#isOver) return await (this.#severed ?? undefined);
    this.#isOver = true;
    if (this.#line.count > 0) return await this.#sever();
    try {
      const ctx = this.#place.beginCall(this.#what("rollback"), call);
      this.#isEnding = true;
      await ctx.race(this.#session.query("ROLLBACK")).finally(() => ctx.release());
      this.#session.giveBack();
    } catch {
      await this.#sever();
    }
  }

  async #query(text: string, values: readonly unknown[] | undefined, options: CallOptions): Promise<PostgresResult> {
    const what = this.#what("a statement");
    if (this.#isOver) throw branchOver(what);
    const { sql, call } = checkQuery(text, "text", values, options);
    const ctx = this.#place.beginCall(what, { timeoutMs: this.#statementMs, ...call });
    try {
      if (await this.#isControl(sql, ctx)) {
        throw invalidArgument(
          `${what}: ${describe(sql)} would begin or end a transaction: remove BEGIN, COMMIT and ROLLBACK from it`,
        );
      }
      this.#statements++;
      this.#hasNotified ||= mentions(sql, "notify", "pg_notify", "listen", "unlisten");
      if (mentions(sql, "dblink_exec"))
        this.irreversibleChanges = "dblink_exec may have committed on its own connection";
      const result = await ctx.race(this.#session.query(text, values));
      if (result.command) this.#firstRefusal = null;
      // What reads may call functions that write, so only this much is certain.
      if (/^(?:INSERT|UPDATE|DELETE|MERGE)$/.test(result.command) && (result.rowCount ?? 0) > 0)
        this.#hasWritten = true;
      return result;
    } catch (error) {
      if (ctx.reason !== null || this.#session.isLost) void this.#sever();
      if (ctx.reason !== null) throw ctx.reason;
      if (this.#session.isLost) throw unavailable(what, error);
      if (sqlState(error) !== null) this.#firstRefusal ??= error;
      throw understood(what, error);
    } finally {
      ctx.release();
    }
  }

  /** The last thing that is done with the session, once its statements are through. */
  async #end<T>(how: string, call: CallOptions, act: (ctx: OperationContext) => Promise<T>): Promise<T> {
    const what = this.#what(how);
    if (this.#isOver) throw branchOver(what);
    const ctx = this.#place.beginCall(what, call);
    this.#isOver = true;
    try {
      return await this.#line.run(() => {
        if (this.#severed !== null) throw branchOver(what);
        if (ctx.reason !== null) throw ctx.reason;
        return act(ctx);
      });
    } catch (error) {
      // Whatever the session is at, it goes with its connection, or with the process behind it.
      if (ctx.reason !== null || this.#session.isLost) void this.#sever();
      throw error;
    } finally {
      ctx.release();
    }
  }

  /** Asks the server how it reads backslashes only if the result depends on that. */
  async #isControl(sql: string, ctx: OperationContext): Promise<boolean> {
    const ifStandard = isControl(sql);
    if (!sql.includes("\\") || isControl(sql, true) === ifStandard) return ifStandard;
    const { rows } = await ctx.race(this.#session.query("SHOW standard_conforming_strings"));
    return isControl(sql, String(rows[0]?.["standard_conforming_strings"]) === "off");
  }

  async #activity(ctx: OperationContext): Promise<Activity> {
    if (this.#statements === 0) return "read";
    try {
      return String((await ctx.race(this.#session.query(ACTIVITY))).rows[0]?.["activity"]) as Activity;
    } catch (error) {
      if (ctx.reason !== null) throw ctx.reason;
      if (this.#session.isLost) throw unavailable(ctx.what, error);
      // The transaction has failed, so its last statement will be refused.
      this.#firstRefusal ??= error;
      return "write";
    }
  }

  /** @throws QuorateError that it is refused, and the session is clean and given back; or why the call is over */
  async #lastStatement(text: string, ctx: OperationContext): Promise<"done" | "lost"> {
    const session = this.#session;
    this.#isEnding = true;
    try {
      // In a failed transaction the SET is refused. A bare PREPARE or COMMIT would roll back without an error.
      await ctx.race(session.query(withLockTimeout(text, Math.min(ctx.remainingMs, this.#backend.lockTimeoutMs))));
      return "done";
    } catch (error) {
      if (ctx.reason !== null) throw ctx.reason;
      const state = sqlState(error) ?? "";
      if (session.isLost || leavesOutcomeOpen(state)) {
        session.destroy();
        return "lost";
      }
      await ctx.race(session.query("ROLLBACK")).catch(() => session.destroy());
      session.giveBack();
      throw this.#refusal(ctx.what, state === SqlState.inFailedTransaction ? (this.#firstRefusal ?? error) : error);
    }
  }

  #refusal(what: string, error: unknown): Error {
    if (isConflict(sqlState(error) ?? "")) return conflict(what, error);
    if (sqlState(error) === SqlState.queryCanceled) return tooLong(what, error);
    // The codes below mean something else when a statement of the application caused them.
    if (error === this.#firstRefusal) return refused(what, error);
    switch (sqlState(error)) {
      case SqlState.duplicateObject:
        return refused(`${what}: ${this.#transaction} is already prepared in this database`, error);
      case SqlState.outOfMemory:
      case SqlState.notInPrerequisiteState:
        return settings(
          what,
          "PostgreSQL has reached its limit of prepared transactions: raise max_prepared_transactions in postgresql.conf and restart, or resolve those in pg_prepared_xacts",
          error,
        );
      default:
        return refused(what, error);
    }
  }

  /** For a session of which nobody knows what it is at: the server shall not go on with it. Never rejects. */
  #sever(): Promise<void> {
    this.#isOver = true;
    this.#session.destroy();
    // Once the transaction can end, a pooler can lend the process to another client. The server's timeouts still apply.
    const isOurs = this.#backend.isDedicated || !this.#isEnding;
    this.#severed ??= isOurs ? this.#place.terminate(this.#backend) : Promise.resolve();
    return this.#severed;
  }

  #what(how: string): string {
    return `${this.#place.name}: ${how} in ${this.#transaction}`;
  }
}

function connectionLost(): Error {
  return new Error("the connection was lost");
}

/** What a program can act on without knowing PostgreSQL is said in Quorate's words. */
function understood(what: string, error: unknown): unknown {
  const state = sqlState(error) ?? "";
  if (isConflict(state)) return conflict(what, error);
  return state === SqlState.queryCanceled ? tooLong(what, error) : error;
}
