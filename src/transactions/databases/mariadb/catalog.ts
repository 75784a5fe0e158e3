/**
 * Caches which tables cannot roll back (MyISAM, Aria, MEMORY, CSV, …), and which routines, views and triggers could
 * write to them.
 */
import { nodeClock } from "../../../shared/node/clock.ts";
import type { MariadbSession } from "./session.ts";
import type { TableName } from "./statements.ts";

/** The cached schema of one database. The names in the sets are in lower case. */
export interface Schema {
  readonly loadedAt: number;
  /** Maps each table or view to its storage engine if that engine does not support XA, and otherwise to null. */
  readonly unsafeEngines: Map<string, string | null>;
  /** Stored procedures and functions. Empty if all tables are transactional. */
  readonly routines: ReadonlySet<string>;
  /** Non-transactional tables, views, and tables with triggers. Empty if all tables are transactional. */
  readonly suspectTables: ReadonlySet<string>;
}

const MAX_AGE_MS = 60_000;

export class Catalog {
  /** The cached schemas by database name. The key null is the connection's default database. */
  readonly #schemas = new Map<string | null, Schema>();

  async schema(session: MariadbSession, database: string | null): Promise<Schema> {
    const cached = this.#schemas.get(database);
    return cached !== undefined && isFresh(cached) ? cached : await this.#load(session, database);
  }

  /**
   * Returns the table's storage engine if it cannot roll back, and otherwise null. A cached null is trusted; in every
   * other case the server is queried again.
   */
  async unsafeEngine(session: MariadbSession, { database, table }: TableName): Promise<string | null> {
    const { unsafeEngines } = await this.schema(session, database);
    if (unsafeEngines.get(table) === null) return null;
    const [found] = await tablesOf(session, `${nameLiteral(database)} AND t.table_name = ${nameLiteral(table)}`);
    const engine = found?.["unsafe"] ?? null;
    // If the table exists but is missing from the cache, the schema has changed. Temporary tables are not listed.
    const isNew = found !== undefined && !unsafeEngines.has(found["name"] ?? "");
    (isNew ? (await this.#load(session, database)).unsafeEngines : unsafeEngines).set(table, engine);
    return engine;
  }

  async #load(session: MariadbSession, database: string | null): Promise<Schema> {
    const where = nameLiteral(database);
    const tables = await tablesOf(session, where);
    const [routines, suspectTables] = [new Set<string>(), new Set<string>()];
    if (tables.some(({ unsafe }) => unsafe !== null)) {
      const stored = await session.rows(
        `SELECT routine_name AS name FROM information_schema.routines WHERE routine_schema = ${where}`,
      );
      const triggered = await session.rows(
        `SELECT event_object_table AS name FROM information_schema.triggers WHERE event_object_schema = ${where}`,
      );
      const others = tables.filter(({ unsafe, kind }) => unsafe !== null || kind === "VIEW");
      for (const { name } of stored) routines.add(String(name).toLowerCase());
      for (const { name } of [...triggered, ...others]) suspectTables.add(String(name).toLowerCase());
    }
    const unsafeEngines = new Map(tables.map(({ name, unsafe = null }) => [String(name), unsafe]));
    const schema = { loadedAt: nodeClock.now(), unsafeEngines, routines, suspectTables };
    for (const [name, cached] of this.#schemas) if (!isFresh(cached)) this.#schemas.delete(name);
    this.#schemas.set(database, schema);
    return schema;
  }
}

function isFresh({ loadedAt }: Schema): boolean {
  return nodeClock.now() - loadedAt < MAX_AGE_MS;
}

function tablesOf(session: MariadbSession, where: string): ReturnType<MariadbSession["rows"]> {
  return session.rows(
    "SELECT t.table_name AS name, t.table_type AS kind, e.engine AS unsafe FROM information_schema.tables t " +
      `LEFT JOIN information_schema.engines e ON e.engine = t.engine AND e.xa = 'NO' WHERE t.table_schema = ${where}`,
  );
}

/**
 * Returns an SQL expression for a name. It uses a hexadecimal literal, which has the same meaning in every SQL mode.
 */
function nameLiteral(name: string | null): string {
  return name === null ? "DATABASE()" : `_utf8mb4 X'${Buffer.from(name).toString("hex")}'`;
}
