/**
 * Tracks whether one branch can still be rolled back. The server lets an XA transaction write to non-transactional tables.
 *
 * A statement that names such a table as its target is refused before it runs. A write through a trigger, view, routine or
 * multi-table statement cannot be foreseen. The server reveals it only by a warning on rollback, so the guard rolls back to
 * an empty savepoint after a suspect statement and before the branch is prepared.
 */
import { settingsError } from "../errors.ts";
import { headOf, type Statement } from "../sql-tokens.ts";
import type { Catalog, Schema } from "./catalog.ts";
import type { MariadbSession } from "./session.ts";
import { isDynamic, isRead, writtenTable } from "./statements.ts";

const TABLE = "a non-transactional table (such as MyISAM, Aria or MEMORY)";

export class RollbackGuard {
  readonly #session: MariadbSession;
  readonly #catalog: Catalog;
  #schema: Schema;
  #state: "clean" | "unverified" | "written" = "clean";
  #hadSuspect = false;
  #hasTemporaryTable = false;

  constructor(session: MariadbSession, catalog: Catalog, schema: Schema) {
    this.#session = session;
    this.#catalog = catalog;
    this.#schema = schema;
  }

  get irreversibleChanges(): string | null {
    if (this.#state === "clean") return null;
    return this.#state === "written"
      ? `the server reports a write to ${TABLE}`
      : `a statement may have written to ${TABLE}`;
  }

  /**
   * Checks statements before they run. Returns true if `probe` must be called after them.
   * @throws QuorateError `DATABASE_SETTINGS` if a statement would write to a non-transactional table
   */
  async admit(description: string, statements: readonly Statement[]): Promise<boolean> {
    let isSuspect = false;
    for (const statement of statements) {
      const target = writtenTable(statement);
      if (target !== null) {
        const engine = await this.#catalog.unsafeEngine(this.#session, target);
        if (engine !== null) {
          const problem = `table ${JSON.stringify(target.table)} uses the ${engine} engine, which cannot roll back`;
          throw settingsError(
            description,
            `${problem}: convert it with ALTER TABLE … ENGINE=InnoDB, or write to it outside the transaction`,
          );
        }
        const schema = await this.#catalog.schema(this.#session, target.database);
        if (target.database === null) this.#schema = schema;
        isSuspect ||= schema.suspectTables.has(target.table.toLowerCase());
      }
      const { routines, suspectTables } = this.#schema;
      const mentions = (names: ReadonlySet<string>): boolean =>
        names.size > 0 && statement.some(({ name }) => names.has(name.toLowerCase()));
      isSuspect ||= mentions(routines) || (target === null && !isRead(statement) && mentions(suspectTables));
      isSuspect ||= isDynamic(statement) && !isRead(statement) && suspectTables.size > 0;
      this.#hasTemporaryTable ||= /^(?:create|drop) .*\btemporary /.test(headOf(statement));
    }
    if (!isSuspect || this.#state === "written") return false;
    this.#hadSuspect = true;
    this.#state = "unverified";
    return true;
  }

  /**
   * Detects non-transactional writes by rolling back to an empty savepoint. Never rejects. Detects nothing after a
   * deadlock, a lost connection, or use of an engine without savepoints (Aria).
   */
  async probe(): Promise<void> {
    try {
      await this.#session.query("SAVEPOINT quorate_probe");
      this.observe(await this.#session.rollBack("ROLLBACK TO SAVEPOINT quorate_probe"));
    } catch {
      // The probe failed, so keep the previous state.
    }
  }

  /** Records whether the server reported a rollback as complete. The report covers the whole branch so far. */
  observe(isComplete: boolean): void {
    // The server also warns of an incomplete rollback for temporary tables. Those changes are harmless, because no
    // other session sees them.
    this.#state = isComplete || (this.#hasTemporaryTable && !this.#hadSuspect) ? "clean" : "written";
  }
}
