/**
 * Warns when an old snapshot keeps the rows that this client deletes, which every scan of a queue must then pass over.
 * A submit likewise passes over the old versions of its producer's outcome marker.
 * Writes trigger the check, so an idle client sends nothing.
 */

import { messageOf } from "../../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { Database, Statement } from "../connection/database.ts";

const OLDEST_SNAPSHOT: Statement = { name: "oldest_snapshot", isWrite: false };
const CODE = "QUORATE_OLD_SNAPSHOT";
/** Two checks are at least this far apart, in operations and in time. A snapshot is reported if it spans both. */
const OPERATIONS_PER_CHECK = 20_000;
const CHECK_INTERVAL_MS = 3_000;
const WARNING_INTERVAL_MS = 600_000;

export class OldSnapshots {
  readonly #database: Database;
  readonly #clock: Clock;
  #operations = 0;
  #notBefore = Number.NEGATIVE_INFINITY;
  /** The server's next transaction ID at the last check. */
  #mark: bigint | null = null;

  constructor(database: Database, clock: Clock) {
    this.#database = database;
    this.#clock = clock;
    database.identity.onChange(() => (this.#mark = null));
  }

  /** Counts the operations of a write, and starts a check if one is due. */
  onWrite(operations: number): void {
    this.#operations += operations;
    if (this.#operations < OPERATIONS_PER_CHECK || this.#clock.now() < this.#notBefore) return;
    this.#operations = 0;
    this.#notBefore = this.#clock.now() + CHECK_INTERVAL_MS;
    outsideTrace(() => this.#check()).catch((error: unknown) => {
      // The store reports outages.
      if (hasCode(error, "UNAVAILABLE", "TIMEOUT", "CLOSED")) return;
      logOf(this.#clock).warnOnce(`the check for old snapshots failed: ${messageOf(error)}`, CODE);
    });
  }

  async #check(): Promise<void> {
    const request = { label: "check for old snapshots", timeoutMs: CHECK_INTERVAL_MS };
    using ctx = OperationContext.forRequest(this.#clock, request, () => undefined);
    const { body } = await this.#database.call(OLDEST_SNAPSHOT, [this.#mark], ctx);
    this.#mark = body.bigint();
    if (!body.hasMore) return;
    this.#notBefore = this.#clock.now() + WARNING_INTERVAL_MS;
    const effect = `PostgreSQL cannot vacuum the schema ${this.#database.schema.id}, so queues and tasks get slower, including sends and submits`;
    logOf(this.#clock).warn(`${effect}: an old snapshot is held by ${body.rest().toString()}`, CODE);
  }
}
