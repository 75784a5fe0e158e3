import type { OperationContext } from "../../../client/context/operation-context.ts";
import { withoutPassword } from "../../../client/drivers/postgres/password.ts";
import { effectiveStateOf, isProxyFailure } from "../../../client/drivers/postgres/proxy-errors.ts";
import { unauthenticated, unavailable } from "../errors.ts";
import {
  isAuthFailure,
  type NoticeSource,
  type PostgresClient,
  type PostgresPool,
  type PostgresResult,
  sqlState,
} from "./driver.ts";
import { afterRollback, canBatch, isDirect, translatePoolerError } from "./pooler.ts";
import { CancelledWait } from "./replication.ts";
import { PIN } from "./statements.ts";

/** A connection borrowed from the pool. It is either returned in a clean state or destroyed. */
export class PostgresSession {
  /** Called once, when the connection is released or destroyed. */
  onRelease: (() => void) | null = null;
  /** False if it is known that a cancelled wait for a standby would be reported, or that there is no standby. */
  mayMissCancelledWait = true;
  readonly #client: PostgresClient & NoticeSource;
  readonly #description: string;
  readonly #returned = Promise.withResolvers<void>();
  readonly returned: Promise<void> = this.#returned.promise;
  #isLost = false;
  #isBorrowed = true;
  #isPinned = false;
  #cancelledWaits = 0;
  /** The warning has no SQLSTATE of its own, and its text depends on the server's locale. */
  readonly #onNotice = ({ routine }: { readonly routine?: string }): void => {
    if (routine === "SyncRepWaitForLSN") this.#cancelledWaits++;
  };
  /** Without this listener, a connection that fails between statements would crash the process. */
  readonly #onError = (): void => {
    this.#isLost = true;
  };

  private constructor(client: PostgresClient, description: string) {
    this.#client = client as PostgresClient & NoticeSource;
    this.#description = description;
    this.#client.on("notice", this.#onNotice);
    client.on("error", this.#onError);
  }

  /**
   * Borrows a connection.
   * @throws QuorateError `UNAVAILABLE`, `UNAUTHENTICATED`, `DATABASE_SETTINGS`, or the call's timeout or cancellation
   */
  static async open(pool: PostgresPool, ctx: OperationContext): Promise<PostgresSession> {
    const opening = pool.connect();
    try {
      return new PostgresSession(await ctx.race(opening), ctx.what);
    } catch (thrown) {
      if (ctx.reason !== null) {
        // The pool may still deliver the connection, which must then be released.
        opening.then(
          (client) => client.release(),
          () => undefined,
        );
        throw ctx.reason;
      }
      const error = withoutPassword(pool, thrown);
      if (sqlState(error) !== null && isAuthFailure(effectiveStateOf(error))) throw unauthenticated(ctx.what, error);
      throw translatePoolerError(ctx.what, error) ?? unavailable(ctx.what, error);
    }
  }

  /** True if the connection has failed or was destroyed. The server rolls back any unprepared work once it notices. */
  get isLost(): boolean {
    return this.#isLost;
  }

  /**
   * Whether the session can be pinned. This requires a driver that can send the ROLLBACK of the pinning transaction and
   * the next statement in one batch, so that the session keeps its server connection.
   */
  get canPin(): boolean {
    return canBatch(this.#client);
  }

  isDirectTo(backendPid: number): boolean {
    return isDirect(this.#client, backendPid);
  }

  /** Records that the pinning transaction (`PIN`) is open. The next statement rolls it back first. */
  markPinned(): void {
    this.#isPinned = true;
  }

  /** Runs `text`. If it contains several statements, returns the result of the last one. */
  async query(text: string, values?: readonly unknown[]): Promise<PostgresResult> {
    return (await this.results(text, values)).at(-1) as PostgresResult;
  }

  /**
   * Runs `text`, and returns one result for each of its statements.
   * @throws CancelledWait, or the driver's error
   */
  async results(text: string, values?: readonly unknown[]): Promise<readonly PostgresResult[]> {
    const cancelledBefore = this.#cancelledWaits;
    let result: unknown;
    try {
      result = await this.#send(text, values);
    } catch (error) {
      // Only an error's severity shows whether it ends the session, and the driver reports the severity in the server's
      // locale. So probe with an empty query, which succeeds on every live session, even in a failed transaction.
      // A proxy may keep the connection open although it has lost the session.
      if (sqlState(error) === null || isProxyFailure(error)) this.#isLost = true;
      else await this.#client.query(";").catch(this.#onError);
      if (this.#cancelledWaits === cancelledBefore) throw error;
    }
    if (this.#cancelledWaits > cancelledBefore) throw new CancelledWait(this.#description);
    return (Array.isArray(result) ? result : [result]) as PostgresResult[];
  }

  /**
   * Runs `text` outside the pinning transaction, and then opens a new pinning transaction. After a failure the session
   * must be destroyed.
   */
  async resultsKeepingPin(text: string): Promise<readonly PostgresResult[]> {
    this.#isPinned = false;
    const results = await this.results(["ROLLBACK", text, ...PIN].join("; "));
    this.#isPinned = true;
    return results.slice(1, -PIN.length);
  }

  /**
   * Returns the connection to the pool, or destroys it if it is lost or pinned. No other transaction may be open on it.
   */
  release(): void {
    this.#release(this.#isLost || this.#isPinned);
  }

  /** Closes the connection. The server continues any running statement until it notices. */
  destroy(): void {
    this.#isLost = true;
    this.#release(true);
  }

  #send(text: string, values?: readonly unknown[]): Promise<unknown> {
    if (!this.#isPinned) return values ? this.#client.query(text, [...values]) : this.#client.query(text);
    this.#isPinned = false;
    return afterRollback(this.#client, text);
  }

  #release(destroy: boolean): void {
    if (!this.#isBorrowed) return;
    this.#isBorrowed = false;
    this.#client.release(destroy);
    // The pool has attached its own error listener by this point.
    this.#client.removeListener("error", this.#onError);
    this.#client.removeListener("notice", this.#onNotice);
    this.#returned.resolve();
    this.onRelease?.();
  }
}
