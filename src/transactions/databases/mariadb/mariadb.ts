/**
 * The MariaDB and MySQL participant. Branches are XA transactions, which their own session prepares and any session can
 * finish by name.
 *
 * It relies on these server guarantees, which hold from MariaDB 10.5.2 and MySQL 8.0.29: a prepared branch survives
 * crashes of both sides, keeps its locks, and can be finished from any session. On MariaDB, other sessions can finish
 * it only after the preparing session has ended, and an attempt while it is closing loses the branch. Commit and abort
 * therefore wait for that session (`branch-owners.ts`), and kill it if it keeps the branch, as one of a frozen or
 * partitioned process does.
 *
 * This file must not depend on the other participants or on the coordinator.
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { checkOptions } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { loadPeer } from "../../../shared/node/peer-dependency.ts";
import { DATABASE_OPTIONS, type DatabaseOptions, type IsolationLevel, isolationOf } from "../../isolation.ts";
import { isThreePhase } from "../../names.ts";
import type { Branch, BranchStatus, Participant, TransactionName, TransactionRecords } from "../../participant.ts";
import { checkParticipantName, checkTransactionName, refused, translateError, unavailable } from "../errors.ts";
import { HeldSessions } from "../held-sessions.ts";
import { PreparedBranches } from "../missing-branches.ts";
import { checkPoolOptions, type PoolOptionNames, wholeNumber } from "../options.ts";
import { SqlParticipant } from "../sql-participant.ts";
import { type RecordSession, SqlRecords } from "../sql-records.ts";
import { MariadbBranch, type MariadbBranchHost, type MariadbHandle } from "./branch.ts";
import { BranchOwners } from "./branch-owners.ts";
import { Catalog } from "./catalog.ts";
import { ErrorNumber, errorNumber, type MariadbCallbackPool, type MariadbPool } from "./driver.ts";
import { ownerLock } from "./owner-lock.ts";
import { checkPrimary, listPrepared, warnMissing } from "./prepared.ts";
import { MARIADB_RECORDS, recordSession } from "./records.ts";
import { type ClosablePool, poolState, reservedPool } from "./reserved-pool.ts";
import { RollbackGuard } from "./rollback-guard.ts";
import { MariadbSession } from "./session.ts";
import { checkUrlTls } from "./url-tls.ts";
import { checkVersion, isMariadb } from "./variables.ts";
import { checksumOf, DATABASE_CHECKSUM, MAX_NAME_LENGTH, newXid, type Xid, xidText } from "./xid.ts";

/** Connection options for `createPool` in `mysql2/promise`. Requires the `mysql2` package. */
export interface MariadbOptions {
  /** `mysql://user:password@host:3306/database` */
  readonly uri?: string;
  readonly host?: string;
  readonly port?: number;
  /** Path of a Unix socket to use instead of `host` and `port`. */
  readonly socketPath?: string;
  readonly user?: string;
  readonly password?: string;
  readonly database?: string;
  /** TLS options, as in `node:tls`. */
  readonly ssl?: string | object;
  /** Maximum pool size; default 10. Set it to at least the number of concurrent transactions. */
  readonly connectionLimit?: number;
}

/** A MariaDB or MySQL participant in distributed transactions. */
export interface MariadbParticipant extends Participant<MariadbHandle>, AsyncDisposable {
  /** Releases connections, and closes the pool if the participant created it. In-doubt branches stay prepared. */
  close(): Promise<void>;
}

interface MariadbDriver {
  createPool(options: MariadbOptions): ClosablePool;
}

const POOL_OPTIONS: PoolOptionNames<MariadbOptions> = {
  spec: {
    uri: is.secret(is.text, "a URL as a string"),
    host: is.text,
    port: wholeNumber,
    socketPath: is.text,
    user: is.text,
    password: is.secret(is.text, "a string"),
    database: is.text,
    ssl: is.anything,
    connectionLimit: wholeNumber,
  },
  synonyms: {
    url: "uri",
    connectionString: "uri",
    hostname: "host",
    username: "user",
    db: "database",
    max: "connectionLimit",
  },
};

/** Interval between checks of whether a branch or its session has ended, in ms. */
const POLL_INTERVAL_MS = 20;
/** The longest interval while a branch only waits for time to pass, in ms. Another process may finish it meanwhile. */
const CLOSING_POLL_INTERVAL_MS = 200;
/**
 * If a branch cannot be finished for this long, in ms, a live session is assumed to hold it and may be killed. A
 * session that is finishing the branch needs less time.
 */
const KILL_AFTER_MS = 500;
const KILL_TIMEOUT_MS = 2_000;

/**
 * Creates a two-phase commit (XA) participant for MariaDB 10.5.2 or later: `tx.on(stock).query("update …")`.
 *
 * Transactions can modify rows of InnoDB tables. The server rejects statements that commit implicitly, such as `create
 * table`. `innodb_flush_log_at_trx_commit` must be 1, which is its default.
 *
 * The result of `query` can also be read as the `[result, fields]` pair of `mysql2`. The isolation level can also be
 * set with `SET TRANSACTION` in a separate first `query()`; the server's default is `"repeatable read"`. Under
 * `NO_BACKSLASH_ESCAPES`, strings that need escaping are refused, because `mysql2` escapes with backslashes.
 *
 * A direct write to a non-transactional table is refused with `DATABASE_SETTINGS`. After an indirect one, an abort
 * reports `PARTIALLY_COMMITTED`, even if the statement was interrupted.
 * docs/internals/database-sessions.md lists the limits of this detection.
 *
 * Three-phase commit needs the following table in the default database, and recovery finds only the three-phase
 * branches of that database. A read-only server, a missing default database or a non-InnoDB table raises
 * `DATABASE_SETTINGS` before anything is prepared.
 *
 * ```sql
 * CREATE TABLE IF NOT EXISTS quorate_3pc (participant VARBINARY(60), name VARBINARY(60), record MEDIUMBLOB NOT NULL,
 *   syncs BIGINT NOT NULL DEFAULT 0, PRIMARY KEY (participant, name)) ENGINE=InnoDB;
 * GRANT SELECT, INSERT, UPDATE, DELETE ON quorate_3pc TO shop;
 * ```
 *
 * @param name identifies the database in transaction records: unique, the same in every process, and at most 53
 * characters
 * @param source a `mysql2` pool (which the caller must close), pool options or a URL
 * @param options defaults for transactions on this database
 * @throws QuorateError `INVALID_ARGUMENT`
 *
 * @example
 * ```ts
 * const stock = mariadb("stock", mysql.createPool("mysql://127.0.0.1/stock"));
 * await q.transaction(async (tx) => {
 *   await tx.on(stock).query("update stock set pieces = pieces - 1 where article = ?", [7]);
 *   await tx.on(q.kv).put("order/42", "placed");
 * });
 * ```
 */
export function mariadb(
  name: string,
  source: MariadbPool | MariadbCallbackPool | MariadbOptions | string,
  options?: DatabaseOptions,
): MariadbParticipant {
  checkParticipantName(name, MAX_NAME_LENGTH);
  const poolOrOptions = typeof source === "string" ? { uri: is.nonEmptyText(source, "mariadb", "source") } : source;
  if (!("getConnection" in Object(poolOrOptions))) {
    checkPoolOptions("mariadb", poolOrOptions as MariadbOptions, POOL_OPTIONS);
    const { uri, ssl } = poolOrOptions as MariadbOptions;
    if (uri) checkUrlTls(uri, ssl);
  }
  return new MariadbDatabase(
    name,
    "promise" in poolOrOptions ? poolOrOptions.promise() : poolOrOptions,
    checkOptions("mariadb", options, DATABASE_OPTIONS),
  );
}

/** Like {@link mariadb}, for MySQL 8.0.29 or later. The database user needs the XA_RECOVER_ADMIN privilege. */
export const mysql: typeof mariadb = mariadb;

class MariadbDatabase
  extends SqlParticipant<MariadbPool, MariadbSession>
  implements MariadbParticipant, MariadbBranchHost
{
  readonly records: TransactionRecords;
  readonly prepared: PreparedBranches<Xid> = new PreparedBranches<Xid>();
  readonly #isolation: IsolationLevel | undefined;
  readonly #catalog = new Catalog();
  readonly #owners = new BranchOwners(nodeClock);
  // When the hold expires, destroy the session, because no other session can finish its branch while it is connected.
  protected readonly held: HeldSessions<MariadbSession> = new HeldSessions<MariadbSession>(nodeClock, (session) =>
    session.destroy(),
  );
  #databaseChecksum: number | undefined;

  constructor(name: string, source: MariadbPool | MariadbOptions, options: DatabaseOptions) {
    super(name, {
      source: "getConnection" in source ? { pool: source } : { create: () => createPool(source) },
      reservedPool,
      poolState,
      open: (...parts) => MariadbSession.open(...parts),
    });
    this.#isolation = options.isolation;
    this.records = new SqlRecords(name, MARIADB_RECORDS, (poolType, description, call, use) =>
      this.#withRecordSession(poolType, description, call, use),
    );
  }

  async begin(
    transaction: TransactionName,
    call: CallOptions,
    options?: DatabaseOptions,
  ): Promise<Branch<MariadbHandle>> {
    const isolation = isolationOf("begin", options) ?? this.#isolation;
    checkTransactionName(transaction);
    return await this.call(`begin ${transaction}`, call, (ctx) => this.#startBranch(transaction, isolation, ctx));
  }

  async status(transaction: TransactionName, call: CallOptions): Promise<BranchStatus> {
    checkTransactionName(transaction);
    return await this.callWithSession(`status of ${transaction}`, call, async (session) => {
      if ((await listPrepared(session, this.name)).some((xid) => xid.transaction === transaction)) return "prepared";
      // A replica can be a read-only participant of a two-phase transaction, but never of a three-phase one.
      if (isThreePhase(transaction)) await checkPrimary(`${this.name}: status of ${transaction}`, session);
      return "unknown";
    });
  }

  async inDoubt(call: CallOptions): Promise<readonly TransactionName[]> {
    return await this.call("list in-doubt transactions", call, async (ctx) => {
      const xids = await this.withSession(ctx, (session) => listPrepared(session, this.name));
      const own = new Set<TransactionName>();
      for (const xid of xids) {
        if (checksumOf(xid) === (await this.#checksum(xid.transaction, ctx))) own.add(xid.transaction);
      }
      return [...own];
    });
  }

  hold(transaction: TransactionName, session: MariadbSession): void {
    this.held.hold(transaction, session);
  }

  holds(transaction: TransactionName): boolean {
    return this.held.has(transaction);
  }

  async kill(xid: Xid): Promise<void> {
    try {
      const call = { timeoutMs: KILL_TIMEOUT_MS };
      await this.callWithSession(`kill the session of ${xid.transaction}`, call, (session) => this.#kill(session, xid));
    } catch {
      // If the kill fails, the session still ends through its own lock wait timeout or idle timeout.
    }
  }

  async statusAfterLoss(xid: Xid, ctx: OperationContext): Promise<"prepared" | "unknown"> {
    for (; ; await ctx.sleep(POLL_INTERVAL_MS, { background: true })) {
      try {
        const { isPrepared, isAlive } = await this.withSession(ctx, async (session) => {
          const alive = await session.rows(ownerLock(xid).isHeld);
          const prepared = await listPrepared(session, this.name);
          return {
            isAlive: alive.length > 0,
            isPrepared: prepared.some((other) => xidText(other) === xidText(xid)),
          };
        });
        if (isPrepared) return "prepared";
        if (!isAlive) return "unknown";
        await ctx.race(this.kill(xid));
      } catch (error) {
        // The server may be restarting.
        if (ctx.reason !== null) throw error;
      }
    }
  }

  async #startBranch(
    transaction: TransactionName,
    isolation: IsolationLevel | undefined,
    ctx: OperationContext,
  ): Promise<MariadbBranch> {
    const checksum = await this.#checksum(transaction, ctx);
    const session = await this.openForBranch(ctx);
    try {
      checkVersion(ctx.what, session.variables);
      await ctx.race(session.applyTimeouts(ctx.remainingMs));
      const guard = new RollbackGuard(session, this.#catalog, await ctx.race(this.#catalog.schema(session, null)));
      const xid = this.#xid(transaction, session, checksum);
      const branch = new MariadbBranch(this, xid, session, guard, Math.max(1, ctx.remainingMs));
      await ctx.race(branch.start(isolation === undefined ? [] : [`SET TRANSACTION ISOLATION LEVEL ${isolation}`]));
      return branch;
    } catch (error) {
      const failure = translateError(ctx, session, error);
      session.destroy();
      throw failure;
    }
  }

  protected async finish(
    transaction: TransactionName,
    command: "COMMIT" | "ROLLBACK",
    call: CallOptions,
  ): Promise<void> {
    checkTransactionName(transaction);
    await this.call(`${command.toLowerCase()} ${transaction}`, call, async (ctx) => {
      const held = this.held.take(transaction);
      if (held !== null && (await this.#finishOnOwnSession(held, transaction, command, ctx))) return;
      const since = nodeClock.now();
      for (;;) {
        const retryMs = await this.#finishByName(transaction, command, ctx, nodeClock.now() - since > KILL_AFTER_MS);
        if (retryMs === null) return;
        await ctx.sleep(retryMs, { background: true });
      }
    });
    this.prepared.delete(transaction);
  }

  /**
   * Finishes the branch on the session that prepared it. Returns false if that session is lost or does not know the
   * branch.
   */
  async #finishOnOwnSession(
    session: MariadbSession,
    transaction: TransactionName,
    command: "COMMIT" | "ROLLBACK",
    ctx: OperationContext,
  ): Promise<boolean> {
    try {
      const checksum = await this.#checksum(transaction, ctx);
      const xid = this.#xid(transaction, session, checksum);
      // The outcome is decided, so the transaction's timeouts must not interrupt the commit or rollback.
      await ctx.race(session.restoreTimeouts());
      const ended = await ctx.race(this.#end(session, xid, command, ctx));
      session.release();
      return ended;
    } catch (error) {
      const { isLost } = session;
      session.destroy();
      if (ctx.reason !== null) throw ctx.reason;
      if (isLost) return false;
      throw error;
    }
  }

  /**
   * Finishes the branch from any session. Returns null if it is finished, and otherwise the delay before the next
   * attempt, in ms.
   * @param mayKill whether to kill an idle session that holds the branch
   */
  async #finishByName(
    transaction: TransactionName,
    command: "COMMIT" | "ROLLBACK",
    ctx: OperationContext,
    mayKill: boolean,
  ): Promise<number | null> {
    return await this.withSession(ctx, async (session) => {
      const prepared = await listPrepared(session, this.name);
      const xids = prepared.filter((xid) => xid.transaction === transaction);
      if (xids.length === 0 && command === "COMMIT") {
        await checkPrimary(ctx.what, session);
        const missing = this.prepared.get(transaction);
        if (missing !== undefined) warnMissing(session, missing);
      }
      let retryMs: number | null = null;
      for (const xid of xids) {
        const branch = await this.#owners.check(session, xid, prepared);
        if (branch.is === "released") {
          if (await this.#end(session, xid, command, ctx)) continue;
          this.#owners.onRefused(xid);
        }
        const state = branch.is === "closing" ? "may still be closing" : "still holds the branch";
        ctx.lastFailure = unavailable(ctx.what, new Error(`server session ${xid.thread} ${state}`));
        retryMs = branch.is === "closing" ? Math.min(branch.remainingMs, CLOSING_POLL_INTERVAL_MS) : POLL_INTERVAL_MS;
        if (mayKill && branch.is === "held") for (const idle of branch.idle) await this.#kill(session, idle);
      }
      return retryMs;
    });
  }

  /**
   * Runs XA COMMIT or XA ROLLBACK. Returns false if the server does not know the XID, or another session holds the
   * branch.
   */
  async #end(
    session: MariadbSession,
    xid: Xid,
    command: "COMMIT" | "ROLLBACK",
    ctx: OperationContext,
  ): Promise<boolean> {
    try {
      await session.query(`XA ${command} ${xidText(xid)}`);
      return true;
    } catch (error) {
      switch (errorNumber(error)) {
        case ErrorNumber.unknownXid:
          return false;
        case ErrorNumber.rolledBack:
          // MariaDB returns this for a branch that changed no rows, once its session has ended. There is nothing to
          // commit.
          if (command === "ROLLBACK" || isMariadb(session.variables)) return true;
          this.losses.add(xid.transaction, `MySQL has rolled back ${xidText(xid)}`);
          warnMissing(session, xid);
          return true;
        case null:
          throw error;
        default:
          throw session.isLost ? error : refused(ctx.what, error);
      }
    }
  }

  async #kill(session: MariadbSession, xid: Xid): Promise<void> {
    const { kill, afterKill } = ownerLock(xid);
    try {
      await session.query(kill);
    } catch (error) {
      if (errorNumber(error) !== ErrorNumber.unknownThread) throw error;
    }
    await session.query(afterKill);
  }

  #xid(transaction: TransactionName, { thread, variables }: MariadbSession, checksum: number | undefined): Xid {
    const branch = { transaction, participant: this.name, thread };
    return newXid(branch, checksum, isMariadb(variables) ? "mariadb" : "mysql");
  }

  /**
   * Returns the checksum in the XID of a three-phase branch, or undefined for a two-phase one. It depends on the default
   * database, so it is queried through the reserved pool: the application may have run USE on its own connections.
   */
  async #checksum(transaction: TransactionName, ctx: OperationContext): Promise<number | undefined> {
    if (!isThreePhase(transaction)) return undefined;
    if (this.#databaseChecksum === undefined) {
      const pool = await this.recordPool("reserved", ctx);
      const [row] = await this.withSession(ctx, (session) => session.rows(DATABASE_CHECKSUM), pool);
      this.#databaseChecksum = Number(row?.["id"]);
    }
    return this.#databaseChecksum;
  }

  async #withRecordSession<T>(
    poolType: "shared" | "reserved",
    description: string,
    call: CallOptions,
    use: (session: RecordSession) => Promise<T>,
  ): Promise<T> {
    return await this.call(description, call, async (ctx) => {
      const pool = await this.recordPool(poolType, ctx);
      return await this.withSession(ctx, (session) => use(recordSession(session, this.isReserved(pool))), pool);
    });
  }
}

async function createPool(options: MariadbOptions): Promise<ClosablePool> {
  return (await loadPeer<MariadbDriver>("mysql2/promise", "pass an existing pool")).createPool(options);
}
