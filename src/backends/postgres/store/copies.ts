/** Repeats the checks of `openStore` when a running client finds itself on a copy of its store. */

import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock } from "../../../environment.ts";
import type { QuorateError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { Database } from "../connection/database.ts";
import { classify, isMissing, SEVERAL_ROWS, sqlStateOf } from "../connection/errors.ts";
import { checkInboxIds } from "../connection/inbox-ids.ts";
import { adoptCopiedRows } from "../connection/migrate.ts";
import { checkSubscriptions } from "../connection/subscriptions.ts";

const REQUEST = { label: "check for copied rows", timeoutMs: 60_000 };

export class Copies {
  readonly #database: Database;
  readonly #clock: Clock;
  #isChecking = false;

  constructor(database: Database, clock: Clock) {
    this.#database = database;
    this.#clock = clock;
    database.identity.onChange(() => void outsideTrace(() => this.#check()));
  }

  onRetry(error: QuorateError): void {
    if (sqlStateOf(error.cause) === SEVERAL_ROWS) void outsideTrace(() => this.#check());
  }

  async #check(): Promise<void> {
    if (this.#isChecking) return;
    this.#isChecking = true;
    const { pool, schema } = this.#database;
    try {
      using ctx = OperationContext.forRequest(this.#clock, REQUEST, () => undefined);
      await pool.use(ctx, async (connection) => {
        await checkSubscriptions(connection, schema, this.#clock);
        await checkInboxIds(connection, schema, this.#clock, true);
        await adoptCopiedRows(connection, schema);
      });
    } catch (cause) {
      const error = classify(cause, "PostgreSQL");
      // The store reports outages.
      if (isMissing(cause) || hasCode(error, "UNAVAILABLE", "TIMEOUT", "CLOSED")) return;
      logOf(this.#clock).warnOnce(`the ${REQUEST.label} failed: ${error.message}`, "QUORATE_POSTGRES");
    } finally {
      this.#isChecking = false;
    }
  }
}
