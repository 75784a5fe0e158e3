import type { OperationContext } from "../../../context/operation-context.ts";
import { unauthenticated, unavailable } from "../errors.ts";
import { isAuthFailure, type PostgresClient, type PostgresPool, type PostgresResult, sqlState } from "./driver.ts";
import { afterRollback, canBatch, isDirect, translatePoolerError } from "./pooler.ts";
import { PIN } from "./statements.ts";

/** A connection that is ours until it is given back: clean, or not at all. */
export class PostgresSession {
  /** Called once, when the connection is given back or destroyed. */
  onRelease: (() => void) | null = null;
  readonly #client: PostgresClient;
  #isLost = false;
  #isBorrowed = true;
  #isPinned = false;
  /** A connection that breaks between two statements would otherwise end the program. */
  readonly #onError = (): void => {
    this.#isLost = true;
  };

  private constructor(client: PostgresClient) {
    this.#client = client;
    client.on("error", this.#onError);
  }

  /** @throws QuorateError UNAVAILABLE, UNAUTHENTICATED, DATABASE_SETTINGS, or why the call is over */
  static async open(pool: PostgresPool, ctx: OperationContext): Promise<PostgresSession> {
    const opening = pool.connect();
    try {
      return new PostgresSession(await ctx.race(opening));
    } catch (error) {
      if (ctx.reason !== null) {
        // It may still come.
        opening.then(
          (client) => client.release(),
          () => undefined,
        );
        throw ctx.reason;
      }
      if (isAuthFailure(sqlState(error) ?? "")) throw unauthenticated(ctx.what, error);
      throw translatePoolerError(ctx.what, error) ?? unavailable(ctx.what, error);
    }
  }

  /** Whether it breaks, or has ended: then what was not prepared is undone, or will be when the server notices. */
  get isLost(): boolean {
    return this.#isLost;
  }

  /** Whether the next statement can leave a pinning transaction without giving up the server connection. */
  get canPin(): boolean {
    return canBatch(this.#client);
  }

  isDirectTo(backendPid: number): boolean {
    return isDirect(this.#client, backendPid);
  }

  /** Notes that the transaction of `PIN` is open. The next statement rolls it back first. */
  markPinned(): void {
    this.#isPinned = true;
  }

  /** Of several statements in one text: the last one's result. */
  async query(text: string, values?: readonly unknown[]): Promise<PostgresResult> {
    return (await this.results(text, values)).at(-1) as PostgresResult;
  }

  /** One result for each statement in the text. */
  async results(text: string, values?: readonly unknown[]): Promise<readonly PostgresResult[]> {
    try {
      const result = await this.#send(text, values);
      return (Array.isArray(result) ? result : [result]) as PostgresResult[];
    } catch (error) {
      // Only the severity says whether an error ends the session, and the driver has it in the server's language. An empty
      // query succeeds on every live session, even in a failed transaction.
      if (sqlState(error) === null) this.#isLost = true;
      else await this.#client.query(";").catch(this.#onError);
      throw error;
    }
  }

  /** Runs `text` outside the pinning transaction, and pins again. After a failure the session must be destroyed. */
  async resultsKeepingPin(text: string): Promise<readonly PostgresResult[]> {
    this.#isPinned = false;
    const results = await this.results(["ROLLBACK", text, ...PIN].join("; "));
    this.#isPinned = true;
    return results.slice(1, -PIN.length);
  }

  /** Back into the pool, if it is still good. Only when no transaction is open on it. */
  release(): void {
    this.#release(this.#isLost || this.#isPinned);
  }

  /** Ends the connection. What the server is at goes on until it notices. */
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
    // The pool listens by now.
    this.#client.removeListener("error", this.#onError);
    this.onRelease?.();
  }
}
