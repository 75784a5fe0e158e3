import type { OperationContext } from "../../../client/context/operation-context.ts";
import { QuorateError } from "../../../errors.ts";
import { permissionDenied, unauthenticated, unavailable } from "../errors.ts";
import {
  type DriverResult,
  ErrorNumber,
  errorNumber,
  isConnectionLoss,
  type MariadbConnection,
  type MariadbPool,
  type MariadbResult,
  resultOf,
} from "./driver.ts";
import type { OwnerLock } from "./owner-lock.ts";
import { checkDurability, SHOW_VARIABLES, setTimeouts, type Variables } from "./variables.ts";

/** Caches each connection's server variables, which are read on its first use. */
const variablesByConnection = new WeakMap<object, Variables>();

/** Query options of mysql2 that override a pool's row format. */
const PLAIN_ROWS = {
  rowsAsArray: false,
  nestTables: false,
  typeCast: (field: { string(encoding: string): string | null }) => field.string("utf8"),
};

/** A connection borrowed from the pool. It is either returned in a clean state or destroyed. */
export class MariadbSession {
  readonly #connection: MariadbConnection;
  readonly #returned = Promise.withResolvers<void>();
  readonly returned: Promise<void> = this.#returned.promise;
  #isLost = false;
  #isBorrowed = true;
  #hasTimeouts = false;
  #hasEnabledAutocommit = false;
  #ownerLock: OwnerLock | null = null;

  private constructor(connection: MariadbConnection) {
    this.#connection = connection;
  }

  /**
   * Borrows a connection.
   * @throws QuorateError `UNAVAILABLE`, `UNAUTHENTICATED`, `PERMISSION_DENIED`, `DATABASE_SETTINGS`, or the call's
   * timeout or cancellation
   */
  static async open(pool: MariadbPool, ctx: OperationContext): Promise<MariadbSession> {
    const opening = pool.getConnection();
    let session: MariadbSession | null = null;
    try {
      session = new MariadbSession(await ctx.race(opening));
      await ctx.race(session.#checkServer(ctx.what));
      await ctx.race(session.#enableAutocommit());
      return session;
    } catch (error) {
      session?.destroy();
      if (session === null && ctx.reason !== null) {
        // The pool may still deliver the connection, which must then be released.
        opening.then(
          (connection) => connection.release(),
          () => undefined,
        );
      }
      if (ctx.reason !== null) throw ctx.reason;
      if (error instanceof QuorateError) throw error;
      const number = errorNumber(error);
      const isAuthFailure = number === ErrorNumber.accessDenied || number === ErrorNumber.databaseDenied;
      throw isAuthFailure ? unauthenticated(ctx.what, error) : unavailable(ctx.what, error);
    }
  }

  /**
   * The connection ID that the server announced at login. Behind a proxy, or after a server restart, it may identify
   * another session.
   */
  get thread(): number {
    return this.#connection.threadId;
  }

  /** True if the connection has failed or was destroyed. The server then rolls back any unprepared work. */
  get isLost(): boolean {
    return this.#isLost;
  }

  get variables(): Variables {
    return variablesByConnection.get(keyOf(this.#connection)) ?? new Map<string, string>();
  }

  /** Runs a statement, and returns rows in the format that the pool is configured with. */
  async query(sql: string, values?: readonly unknown[]): Promise<MariadbResult> {
    return resultOf(await this.#send(sql, values));
  }

  /** Runs one of Quorate's own queries. Returns rows as strings by column name, regardless of the pool's row format. */
  async rows(sql: string): Promise<readonly Readonly<Record<string, string | null>>[]> {
    // Pass query options only if the pool's row format requires them, because a wrapper that implements only
    // `MariadbConnection` does not accept them.
    const { config } = keyOf(this.#connection) as {
      readonly config?: Partial<Record<keyof typeof PLAIN_ROWS, unknown>>;
    };
    const isPlain = !config?.rowsAsArray && !config?.nestTables && (config?.typeCast ?? true) === true;
    const rows = (await this.#send(isPlain ? sql : { sql, ...PLAIN_ROWS }))[0] as Record<
      string,
      string | number | Buffer | null
    >[];
    return rows.map((row) =>
      Object.fromEntries(Object.entries(row).map(([name, value]) => [name, value?.toString() ?? null])),
    );
  }

  /** Runs a rollback statement. Returns false if the server warns that it could not undo everything. */
  async rollBack(statement: string): Promise<boolean> {
    const { warningStatus } = (await this.#send(statement))[0] as { readonly warningStatus?: number };
    if (warningStatus === 0) return true;
    return !(await this.rows("SHOW WARNINGS")).some((row) => Number(row["Code"]) === ErrorNumber.incompleteRollback);
  }

  async #send(query: string | object, values?: readonly unknown[]): Promise<DriverResult> {
    const sql = query as string;
    try {
      if (!values) return await this.#connection.query(sql);
      // Values for named placeholders are an object, which is passed on unchanged.
      return await this.#connection.query(sql, Symbol.iterator in values ? [...values] : values);
    } catch (error) {
      if (isConnectionLoss(error)) this.#isLost = true;
      throw error;
    }
  }

  /**
   * Sets server-side timeouts for statements, lock waits and idle time in a transaction. The server enforces them even
   * if this process is frozen or killed. They are reset before the connection returns to the pool.
   */
  async applyTimeouts(timeoutMs: number): Promise<void> {
    if (!Number.isFinite(timeoutMs)) return;
    const seconds = Math.max(1, Math.ceil(timeoutMs / 1_000));
    this.#hasTimeouts = true;
    await this.query(setTimeouts(this.variables, seconds));
  }

  /** Marks the session as a branch's owner until the session is released. */
  async acquireOwnerLock(lock: OwnerLock): Promise<void> {
    if (this.#ownerLock !== null) return;
    this.#ownerLock = lock;
    await this.query(lock.acquire);
  }

  async restoreTimeouts(): Promise<void> {
    if (this.#hasTimeouts) await this.query(setTimeouts(this.variables, null));
    this.#hasTimeouts = false;
  }

  /**
   * Enables autocommit. Without it the server refuses to end a detached branch, and any query opens a transaction that
   * blocks XA START.
   */
  async #enableAutocommit(): Promise<void> {
    if (this.variables.get("autocommit") !== "OFF") return;
    this.#hasEnabledAutocommit = true;
    // Roll back first, because enabling autocommit would commit any transaction that an earlier user of the connection
    // left open.
    await this.query("ROLLBACK");
    await this.query("SET autocommit = 1");
  }

  /** Returns the connection to the pool, or destroys it if it is not reusable. No transaction may be open on it. */
  release(): void {
    if (this.#isLost) return this.destroy();
    if (!this.#isBorrowed) return;
    this.#isBorrowed = false;
    const connection = this.#connection;
    if (!this.#hasTimeouts && !this.#hasEnabledAutocommit && this.#ownerLock === null) {
      connection.release();
      return this.#returned.resolve();
    }
    void this.#restore()
      .then(
        (isReusable) => (isReusable ? connection.release() : connection.destroy()),
        () => connection.destroy(),
      )
      .finally(this.#returned.resolve);
  }

  /**
   * Closes the connection. A prepared branch stays prepared and can then be finished from any session. Unprepared work
   * is rolled back.
   */
  destroy(): void {
    this.#isLost = true;
    if (!this.#isBorrowed) return;
    this.#isBorrowed = false;
    this.#connection.destroy();
    this.#returned.resolve();
  }

  /** Restores the connection's original state. Returns false if another session is about to kill this one. */
  async #restore(): Promise<boolean> {
    if (this.#ownerLock !== null && (await this.rows(this.#ownerLock.release))[0]?.["reusable"] !== "1") return false;
    await this.restoreTimeouts();
    if (this.#hasEnabledAutocommit) await this.query("SET autocommit = 0");
    return true;
  }

  async #checkServer(description: string): Promise<void> {
    if (variablesByConnection.has(keyOf(this.#connection))) return;
    const rows = await this.rows(SHOW_VARIABLES);
    const variables = new Map(rows.map((row) => [String(row["Variable_name"]), String(row["Value"])]));
    checkDurability(description, variables);
    try {
      await this.rows("XA RECOVER");
    } catch (error) {
      if (errorNumber(error) !== ErrorNumber.managerFailed) throw error;
      // Fail before anything is prepared, because without this privilege no process could recover the branch after a
      // crash.
      throw permissionDenied(
        description,
        "grant XA_RECOVER_ADMIN, which MySQL requires to list prepared transactions",
        error,
      );
    }
    variablesByConnection.set(keyOf(this.#connection), variables);
  }
}

function keyOf(connection: MariadbConnection): object {
  return connection.connection ?? connection;
}
