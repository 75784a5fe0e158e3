/**
 * The PostgreSQL participant. Branches are prepared with `PREPARE TRANSACTION`, and finished by name from any session.
 *
 * It relies on these PostgreSQL guarantees: a prepared transaction survives crashes of both sides and keeps its locks,
 * and its commit or rollback is durable before it is acknowledged, regardless of `synchronous_commit`. That does not
 * extend to standbys: see `replication.ts`.
 *
 * This file must not depend on the other participants or on the coordinator.
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { poolOptions } from "../../../client/drivers/postgres/configure.ts";
import { securePool } from "../../../client/drivers/postgres/driver-pool.ts";
import { warnIfPasswordDisplaced } from "../../../client/drivers/postgres/password.ts";
import type { DriverClass } from "../../../client/drivers/postgres/pg-client.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { loadPeer } from "../../../shared/node/peer-dependency.ts";
import { type DatabaseOptions, type IsolationLevel, isolationOf } from "../../isolation.ts";
import { isThreePhase } from "../../names.ts";
import type { Branch, BranchStatus, Participant, TransactionName, TransactionRecords } from "../../participant.ts";
import { checkParticipantName, checkTransactionName, settingsError, translateError } from "../errors.ts";
import { HeldSessions } from "../held-sessions.ts";
import { notOnPrimary, PreparedBranches, warnUnconfirmed } from "../missing-branches.ts";
import { checkPoolOptions, type PoolOptionNames, wholeNumber } from "../options.ts";
import { SqlParticipant } from "../sql-participant.ts";
import { type RecordSession, SqlRecords } from "../sql-records.ts";
import { type BackendProcess, IS_RUNNING, identityOf, TERMINATE } from "./backend.ts";
import { PostgresBranch, type PostgresBranchHost, type PostgresHandle } from "./branch.ts";
import type { PostgresPool } from "./driver.ts";
import { tryFinish } from "./finish.ts";
import { PinnedRecords } from "./pinned-records.ts";
import { translatePoolerError, warnOfFullPool } from "./pooler.ts";
import { POSTGRES_RECORDS, recordSession } from "./records.ts";
import { readReplicated } from "./replication.ts";
import { poolState, reservedPool } from "./reserved-pool.ts";
import { PostgresSession } from "./session.ts";
import * as sql from "./statements.ts";

/** Connection options for `new pg.Pool(…)`. Requires the `pg` package. */
export interface PostgresOptions {
  /** `postgres://user:password@host:5432/database` */
  readonly connectionString?: string;
  readonly host?: string;
  readonly port?: number;
  readonly user?: string;
  readonly password?: string;
  readonly database?: string;
  /** TLS options, as in `node:tls`. */
  readonly ssl?: boolean | object;
  /** Maximum pool size; default 10. Set it to at least the number of concurrent transactions. */
  readonly max?: number;
}

/** A PostgreSQL participant in distributed transactions. */
export interface PostgresParticipant extends Participant<PostgresHandle>, AsyncDisposable {
  /** Releases connections, and closes the pool if the participant created it. In-doubt branches stay prepared. */
  close(): Promise<void>;
}

interface OwnPool extends PostgresPool {
  on(event: "error", listener: () => void): unknown;
  end(): Promise<void>;
}

interface PostgresDriver {
  readonly Pool: new (options: PostgresOptions) => OwnPool;
  readonly Client: DriverClass;
}

type CheckedOptions = PostgresOptions & { readonly sslnegotiation?: unknown; readonly enableChannelBinding?: unknown };

const POOL_OPTIONS: PoolOptionNames<CheckedOptions> = {
  spec: {
    connectionString: is.secret(is.text, "a URL as a string"),
    host: is.text,
    port: wholeNumber,
    user: is.text,
    password: is.secret(
      (value, ...where) => (typeof value === "function" ? value : is.text(value, ...where)),
      "a string or a function",
    ),
    database: is.text,
    ssl: is.anything,
    sslnegotiation: is.anything,
    enableChannelBinding: is.anything,
    max: wholeNumber,
  },
  synonyms: {
    url: "connectionString",
    uri: "connectionString",
    hostname: "host",
    username: "user",
    db: "database",
    dbname: "database",
    connectionLimit: "max",
  },
};

/** The first PostgreSQL major version that has `pg_current_xact_id_if_assigned`. */
const MIN_VERSION = 13;
const MAX_NAME_LENGTH = 60;
/** Interval between checks of whether a backend has ended, or another session has finished a transaction, in ms. */
const POLL_INTERVAL_MS = 20;
/** Timeout for terminating the backend of an abandoned branch, in ms. */
const TERMINATE_TIMEOUT_MS = 2_000;

/**
 * Creates a two-phase commit participant for PostgreSQL: `tx.on(orders).query("insert into …")`.
 *
 * Set the server's `max_prepared_transactions` (default 0) to at least the number of concurrent transactions. Use the
 * same database user in every process: only the user that prepared a transaction, or a superuser, can finish it.
 *
 * The isolation level can also be set with `SET TRANSACTION` as the first statement; the server's default is `"read
 * committed"`. DDL is allowed in a branch. A branch cannot be prepared after `NOTIFY`, `LISTEN`, or writes through
 * `postgres_fdw` or to temporary tables.
 *
 * A read-only branch is prepared and committed immediately (two disk syncs) to detect pending notifications. If it read
 * foreign or temporary tables it is rolled back instead, which drops notifications sent by functions and excludes its
 * reads from later serialization checks.
 *
 * Behind PgBouncer:
 *
 * - Transaction mode works with fewer server connections than clients. A branch keeps its server connection until it
 *   commits, for up to 10 s after preparing. Statement mode is refused with `DATABASE_SETTINGS` when a branch begins.
 * - In session mode, idle clients keep their server connections, so transactions time out if `pool_size` is too small.
 * - With a pool wrapper that hides `pg`'s clients, a branch gives up its server connection at prepare, and every commit
 *   needs a free one.
 * - Once `PREPARE` or `COMMIT` has been sent through a pooler or such a wrapper, only the server's timeouts on lock
 *   waits and idle time end the branch. With `track_activities` off, they are the only limit from the start.
 *
 * Three-phase commit needs the following table, in `public` regardless of `search_path`. A read-only server or an
 * unlogged table raises `DATABASE_SETTINGS` before anything is prepared. Records are synced to disk even if
 * `synchronous_commit` is off. They are written on up to two extra connections with the pool's settings and listeners,
 * so that they never wait behind branches.
 *
 * ```sql
 * CREATE TABLE IF NOT EXISTS public.quorate_3pc (
 *   participant text, name text, record text NOT NULL, PRIMARY KEY (participant, name));
 * GRANT SELECT, INSERT, UPDATE, DELETE ON public.quorate_3pc TO shop;
 * ```
 *
 * While no synchronous standby responds, each new prepared branch, batch of three-phase records, or sole commit through
 * a wrapper or pooler can leave a backend waiting.
 *
 * To wait for a standby again, the user needs `EXECUTE` on `lo_create`, `lo_unlink` and `pg_advisory_xact_lock`, which
 * is the default. Without it, retries warn and do not wait for the standby. Without `EXECUTE` on
 * `pg_try_advisory_xact_lock` and `pg_advisory_xact_lock_shared`, status checks and retries wait one at a time. A pool
 * wrapper must forward its clients' `notice` events. Otherwise only `COMMIT PREPARED` is protected.
 *
 * @param name identifies the database in transaction records: unique, the same in every process, and at most 60
 * characters
 * @param source a `pg` pool (which the caller must close), pool options or a URL
 * @param options defaults for transactions on this database
 * @throws QuorateError `INVALID_ARGUMENT`
 *
 * @example
 * ```ts
 * const orders = postgres("orders", new pg.Pool({ connectionString: "postgres://127.0.0.1/orders" }));
 * await q.transaction(async (tx) => {
 *   await tx.on(orders).query("insert into orders (id) values ($1)", [42]);
 *   await tx.on(q.kv).put("order/42", "placed");
 * });
 * ```
 */
export function postgres(
  name: string,
  source: PostgresPool | PostgresOptions | string,
  options?: DatabaseOptions,
): PostgresParticipant {
  checkParticipantName(name, MAX_NAME_LENGTH);
  const poolOrOptions =
    typeof source === "string" ? { connectionString: is.nonEmptyText(source, "postgres", "source") } : source;
  // A `pg.Client` also has a `connect` method, so `connectionParameters` is used to tell it from a pool.
  const isPool = "connect" in Object(poolOrOptions) && !("connectionParameters" in poolOrOptions);
  if (isPool) securePool(poolOrOptions);
  else checkPoolOptions("postgres", poolOrOptions as CheckedOptions, POOL_OPTIONS);
  warnIfPasswordDisplaced(isPool ? Reflect.get(poolOrOptions, "options") : poolOrOptions);
  return new PostgresDatabase(name, poolOrOptions, isolationOf("postgres", options));
}

class PostgresDatabase
  extends SqlParticipant<PostgresPool, PostgresSession>
  implements PostgresParticipant, PostgresBranchHost
{
  readonly records: TransactionRecords;
  readonly prepared: PreparedBranches<string> = new PreparedBranches<string>();
  readonly #isolation: IsolationLevel | undefined;
  protected readonly held: HeldSessions<PostgresSession> = new HeldSessions<PostgresSession>(nodeClock, (session) =>
    session.release(),
  );
  readonly #pinned = new PinnedRecords(this.held);
  #isBehindPooler = false;

  constructor(name: string, source: PostgresPool | PostgresOptions, isolation: IsolationLevel | undefined) {
    super(name, {
      source: "connect" in source ? { pool: source } : { create: () => createPool(source) },
      reservedPool,
      poolState,
      open: (...parts) => PostgresSession.open(...parts),
    });
    this.#isolation = isolation;
    this.records = new SqlRecords(
      name,
      POSTGRES_RECORDS,
      (...request) => this.#withRecordSession(...request),
      (transaction) => this.#pinned.has(transaction),
    );
  }

  async begin(
    transaction: TransactionName,
    call: CallOptions,
    options?: DatabaseOptions,
  ): Promise<Branch<PostgresHandle>> {
    const isolation = isolationOf("begin", options) ?? this.#isolation;
    checkTransactionName(transaction);
    return await this.call(`begin ${transaction}`, call, async (ctx) => {
      const { session, backend } = await this.#startBranch(isolation, ctx);
      this.#isBehindPooler = backend.needsPin;
      if (backend.needsPin && isThreePhase(transaction)) this.#pinned.add(transaction, session);
      return new PostgresBranch(this, transaction, session, backend, Math.max(1, ctx.remainingMs));
    });
  }

  async status(transaction: TransactionName, call: CallOptions): Promise<BranchStatus> {
    checkTransactionName(transaction);
    return await this.callWithSession(`status of ${transaction}`, call, async (session, ctx) => {
      const rows = await readReplicated(session, sql.isPrepared(transaction, this.name), ctx);
      if (rows.length > 0) return "prepared";
      // A standby can be a read-only participant of a two-phase transaction, but never of a three-phase one.
      if (isThreePhase(transaction) && (await session.query(sql.IS_STANDBY)).rows.length > 0) {
        throw notOnPrimary(`${this.name}: status of ${transaction}`);
      }
      return "unknown";
    });
  }

  async inDoubt(call: CallOptions): Promise<readonly TransactionName[]> {
    return await this.callWithSession("list in-doubt transactions", call, async (session) => {
      const { rows } = await session.query(sql.PREPARED);
      return rows.flatMap(({ gid }) => sql.transactionOf(String(gid), this.name) ?? []);
    });
  }

  hold(transaction: TransactionName, session: PostgresSession): void {
    this.held.hold(transaction, session);
    this.#pinned.markPrepared(transaction);
  }

  async terminate(backend: BackendProcess): Promise<void> {
    try {
      await this.callWithSession(`terminate backend ${backend.pid}`, { timeoutMs: TERMINATE_TIMEOUT_MS }, (session) =>
        session.query(TERMINATE, identityOf(backend)),
      );
    } catch {
      // If the termination fails, the backend still stops through its own statement timeout or idle timeout.
    }
  }

  async statusAfterLoss(
    backend: BackendProcess,
    transaction: TransactionName,
    ctx: OperationContext,
  ): Promise<"prepared" | "unknown"> {
    for (;;) {
      try {
        const status = await this.withSession(ctx, async (session) => {
          const isAlive = (await session.query(IS_RUNNING, identityOf(backend))).rows.length > 0;
          if ((await readReplicated(session, sql.isPrepared(transaction, this.name), ctx)).length > 0)
            return "prepared";
          return isAlive ? null : "unknown";
        });
        if (status !== null) return status;
        // Terminate only a dedicated backend. A pooled one may prepare at any moment, and then serve another client.
        if (backend.isDedicated) await ctx.race(this.terminate(backend));
      } catch (error) {
        // Unless the call has ended, retry, because the server may be restarting.
        if (ctx.reason !== null) throw error;
      }
      await ctx.sleep(POLL_INTERVAL_MS, { background: true });
    }
  }

  async #startBranch(
    isolation: IsolationLevel | undefined,
    ctx: OperationContext,
  ): Promise<{ session: PostgresSession; backend: BackendProcess }> {
    const session = await this.openForBranch(ctx);
    try {
      const results = await ctx.race(session.results(sql.beginStatement(ctx.remainingMs, isolation)));
      const {
        pid,
        startedAt,
        slots,
        version,
        versionNumber,
        lockSeconds,
        hasForeignTables,
        hasStandbys,
        hidesWarnings,
      } = results.flatMap(({ rows }) => rows)[0] ?? {};
      if (Number(versionNumber) < MIN_VERSION * 10_000) {
        throw settingsError(ctx.what, `PostgreSQL ${String(version)} is too old: upgrade to ${MIN_VERSION} or later`);
      }
      if (Number(slots) === 0) {
        throw settingsError(
          ctx.what,
          "max_prepared_transactions is 0, which disables two-phase commit: set it in postgresql.conf to at " +
            "least the number of concurrent transactions (for example, max_connections), and restart PostgreSQL",
        );
      }
      // A wrapper that hides the driver's client may also hide its notices.
      session.mayMissCancelledWait =
        String(hasStandbys) === "true" && (String(hidesWarnings) === "true" || !session.canPin);
      const isDedicated = session.isDirectTo(Number(pid));
      return {
        session,
        backend: {
          pid: Number(pid),
          startedAt: String(startedAt),
          isDedicated,
          needsPin: !isDedicated && session.canPin,
          lockTimeoutMs: Number(lockSeconds) * 1_000 || Number.POSITIVE_INFINITY,
          hasStandbys: String(hasStandbys) === "true",
          hasForeignTables: String(hasForeignTables) === "true",
        },
      };
    } catch (error) {
      const failure = translatePoolerError(ctx.what, error) ?? translateError(ctx, session, error);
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
    const ctx = this.beginCall(`${this.name}: ${command.toLowerCase()} ${transaction}`, call);
    try {
      const held = await this.#pinned.take(transaction, ctx);
      const request = { participant: this.name, transaction, command, hasVoted: command === "COMMIT" || held !== null };
      let result = held === null ? "retry" : await tryFinish(held, request, ctx);
      while (result === "retry") {
        result = await tryFinish(await this.open(ctx), request, ctx);
        if (result === "retry") await ctx.sleep(POLL_INTERVAL_MS, { background: true });
      }
      if (result === "missing" && command === "COMMIT") await this.#confirmCommit(transaction, ctx);
      this.prepared.delete(transaction);
    } finally {
      this.#release(ctx);
    }
  }

  /** Reports a missing branch that has not committed. Only the process that prepared it has the ID to look that up. */
  async #confirmCommit(transaction: TransactionName, ctx: OperationContext): Promise<void> {
    const id = this.prepared.get(transaction);
    if (id === undefined) return;
    const { rows } = await this.withSession(ctx, (session) => session.query(sql.IS_UNCOMMITTED, [id]));
    if (rows.length === 0) return;
    const explanation = `PostgreSQL has not committed its transaction ${id}, as after a failover or a manual rollback`;
    this.losses.add(transaction, explanation);
    // The caller may have stopped waiting, or be a coordinator that does not ask for losses.
    warnUnconfirmed(this.name, transaction, explanation);
  }

  async #withRecordSession<T>(
    poolType: "shared" | "reserved",
    description: string,
    call: CallOptions,
    use: (session: RecordSession) => Promise<T>,
    transaction?: TransactionName,
  ): Promise<T> {
    const ctx = this.beginCall(`${this.name}: ${description}`, call);
    try {
      const own = transaction === undefined ? null : await this.#pinned.run(transaction, ctx, use);
      if (own !== null) return own.value;
      const pool = await this.recordPool(poolType, ctx);
      return await this.withSession(ctx, (session) => use(recordSession(session, ctx)), pool);
    } finally {
      this.#release(ctx);
    }
  }

  /** Releases the call's context. If the call timed out behind a pooler, warns that the pooler's pool may be full. */
  #release(ctx: OperationContext): void {
    if (this.#isBehindPooler && ctx.reason?.code === "TIMEOUT") warnOfFullPool(this.name);
    ctx.release();
  }
}

async function createPool(options: PostgresOptions): Promise<OwnPool> {
  const { Pool, Client } = await loadPeer<PostgresDriver>("pg", "pass an existing pool");
  const pool = new Pool(poolOptions(Client, options));
  // An idle connection emits an error if the server goes away. The pool replaces it.
  pool.on("error", () => undefined);
  return pool;
}
