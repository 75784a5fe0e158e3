/** A connection for the commands that run SQL transactions of their own: `migrate`, `backup` and `restore`. */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { connectWithTimeout } from "../../../client/drivers/connect.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { classify, remedyFor } from "../connection/errors.ts";
import { readIndexState, tryBuildIndex } from "../connection/index-build.ts";
import { versionOf } from "../connection/migrate.ts";
import type { Connection, Row } from "../connection/pg.ts";
import { diallerFor } from "../connection/target.ts";
import type { PostgresOptions } from "../options.ts";
import { schemaOf } from "../schema-option.ts";
import type { Schema } from "../sql/schema.ts";

/** One statement may wait for the write lock, or delete the whole log. */
const MIN_TIMEOUT_MS = 60_000;
const BUILD_CHECK_MS = 500;

export class AdminConnection implements Disposable {
  readonly schema: Schema;
  /** Describes the server without secrets. */
  readonly server: string;
  readonly #connection: Connection;
  readonly #timeoutMs: number;

  private constructor(connection: Connection, server: string, schema: Schema, timeoutMs: number) {
    this.#connection = connection;
    this.server = server;
    this.schema = schema;
    this.#timeoutMs = timeoutMs;
  }

  /** Connects without creating the schema. */
  static async open(url: string, options: PostgresOptions): Promise<AdminConnection> {
    const schema = schemaOf(url, options.schema);
    const dialler = await diallerFor(url, options.tls);
    const { connection } = await connectWithTimeout(dialler.name, options, async (ctx) => {
      const dialled = dialler.dial();
      try {
        await ctx.race(dialled.opened);
      } catch (error) {
        dialled.connection.destroy();
        const classified = classify(error, dialler.name);
        throw classified.code === "UNAVAILABLE" && remedyFor(error) === undefined ? error : classified;
      }
      return { connection: dialled.connection, close: () => dialled.connection.destroy() };
    });
    return new AdminConnection(connection, dialler.name, schema, Math.max(MIN_TIMEOUT_MS, options.timeoutMs ?? 0));
  }

  query(text: string, values?: readonly unknown[]): Promise<readonly Row[]> {
    return this.#finish(this.#connection.query(text, values));
  }

  /** Returns the schema's version, or 0 if it has not been created. */
  async version(): Promise<number> {
    return Math.max(0, (await this.#finish(versionOf(this.#connection, this.schema))) ?? 0);
  }

  /**
   * Begins a transaction that the server ends only if this process stalls, whatever timeouts the role has. It uses
   * indexes even if the statistics are out of date.
   */
  async begin(mode: string): Promise<void> {
    await this.query(`BEGIN ${mode}`);
    await this.query(
      `SELECT set_config('statement_timeout', '0', true), set_config('lock_timeout', '0', true),
         set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true), set_config('jit', 'off', true),
         set_config('idle_in_transaction_session_timeout', $1, true)`,
      [Math.ceil(this.#timeoutMs)],
    );
  }

  /** Builds the index that an upgrade leaves out, or waits for another's build. It has no time limit, and blocks no writer. */
  async ensureTaskIndex(report: (progress: string) => void): Promise<void> {
    using ctx = new OperationContext(nodeClock);
    for (let reported = ""; ; await ctx.sleep(BUILD_CHECK_MS)) {
      const { isValid, isPending, builder } = await this.#finish(readIndexState(this.#connection, this.schema));
      if (isValid && !isPending) return;
      const progress = `${builder === null ? "" : `backend ${builder} is `}building the index of task IDs, which waits for open transactions`;
      if (!isValid && progress !== reported) report(progress);
      reported = progress;
      if (await this.#finish(tryBuildIndex(this.#connection, this.schema), Number.POSITIVE_INFINITY)) return;
    }
  }

  /** Closes the connection, which rolls back an open transaction. */
  [Symbol.dispose](): void {
    this.#connection.end();
  }

  /** The timeout restarts whenever data arrives. */
  async #finish<T>(running: Promise<T>, timeoutMs: number = this.#timeoutMs): Promise<T> {
    using ctx = new OperationContext(nodeClock, { timeoutMs, label: `a query of ${this.server}` });
    const stopExtending = this.#connection.onData(() => {
      if (Number.isFinite(timeoutMs)) ctx.suspendTimeout(timeoutMs - ctx.remainingMs);
    });
    try {
      return await ctx.raceKeepingAlive(running);
    } catch (error) {
      throw classify(error, this.server);
    } finally {
      stopExtending();
    }
  }
}
