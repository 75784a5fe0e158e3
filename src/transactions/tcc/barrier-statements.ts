/**
 * The SQL of `sqlBarrier`. At InnoDB's default isolation level, a locking statement that scans rows or finds none also
 * locks the gaps between them, which blocks the inserts of unrelated calls. Locking statements therefore name existing
 * rows by their primary key.
 */

/** The placeholder in a row's result column until the work has finished. It is not valid JSON. */
export const PENDING = "pending";
/** The most rows that a sweep deletes in one transaction. */
export const SWEEP_ROWS = 500;

/**
 * The branch and operation of the row whose result is the time up to which sweeps have deleted. Its own time is the
 * highest possible, so that no sweep of any release deletes it.
 */
export const HORIZON: { readonly branch: string; readonly operation: string; readonly at: number } = {
  branch: "#horizon",
  operation: "sweep",
  at: Number.MAX_SAFE_INTEGER,
};

export interface Statements {
  readonly create: string;
  readonly insert: string;
  readonly select: string;
  readonly update: string;
  /** Reads a row without locking it. */
  readonly peek: string;
  /** Raises the result of a row. Its values are the result, the branch, the operation, and the result again. */
  readonly raise: string;
  /**
   * Makes a transaction that has only read a branch's rows wait for synchronous standbys when it commits. The rows may
   * come from a commit whose own wait was interrupted.
   */
  readonly awaitStandbys?: string;
  /** Lists the rows of the branches that have no recent row. Its values are the first branch, and the time twice. */
  readonly expired: string;
  /** Its values are the time, and then the branch and operation of each row. */
  readonly delete: (rows: number) => string;
}

const COLUMNS = "(branch, operation, cause, at, result)";

function expired(table: string, from: string, before: string, since: string): string {
  return (
    `SELECT branch, operation FROM ${table} a WHERE branch >= ${from} AND at < ${before} AND ` +
    `(SELECT MAX(b.at) FROM ${table} b WHERE b.branch = a.branch) < ${since} ORDER BY branch LIMIT ${SWEEP_ROWS}`
  );
}

export const STATEMENTS: Readonly<Record<"postgres" | "mariadb", (table: string) => Statements>> = {
  postgres: (table) => ({
    create:
      `CREATE TABLE IF NOT EXISTS ${table} (branch VARCHAR(500) NOT NULL, operation VARCHAR(16) NOT NULL, ` +
      "cause VARCHAR(16) NOT NULL, result TEXT, at BIGINT NOT NULL, PRIMARY KEY (branch, operation))",
    insert: `INSERT INTO ${table} ${COLUMNS} VALUES ($1, $2, $3, $4, '${PENDING}') ON CONFLICT DO NOTHING`,
    select: `SELECT cause, result FROM ${table} WHERE branch = $1 AND operation = $2`,
    update: `UPDATE ${table} SET result = $1 WHERE branch = $2 AND operation = $3 AND result = '${PENDING}'`,
    peek: `SELECT cause, result FROM ${table} WHERE branch = $1 AND operation = $2`,
    raise: `UPDATE ${table} SET result = $1 WHERE branch = $2 AND operation = $3 AND (result = '${PENDING}' OR result < $4)`,
    // A row lock is written to the WAL. Only a sweep conflicts with this one.
    awaitStandbys:
      `SELECT cause FROM ${table} WHERE branch = $1 AND current_setting('synchronous_standby_names', true) <> '' ` +
      "FOR KEY SHARE SKIP LOCKED",
    expired: expired(table, "$1", "$2", "$3"),
    delete: (rows) =>
      `DELETE FROM ${table} WHERE at < $1 AND (branch, operation) IN ` +
      `(VALUES ${Array.from({ length: rows }, (_, row) => `($${2 * row + 2}, $${2 * row + 3})`).join(", ")})`,
  }),
  mariadb: (table) => ({
    create:
      `CREATE TABLE IF NOT EXISTS ${table} (branch VARCHAR(500) CHARACTER SET ascii COLLATE ascii_bin NOT NULL, ` +
      "operation VARCHAR(16) CHARACTER SET ascii COLLATE ascii_bin NOT NULL, " +
      "cause VARCHAR(16) CHARACTER SET ascii COLLATE ascii_bin NOT NULL, " +
      "result LONGTEXT CHARACTER SET utf8mb4, at BIGINT NOT NULL, PRIMARY KEY (branch, operation)) ENGINE=InnoDB",
    insert: `INSERT IGNORE INTO ${table} ${COLUMNS} VALUES (?, ?, ?, ?, '${PENDING}')`,
    // A locking read also sees rows that were committed after this transaction's snapshot. Each duplicate holds a
    // shared lock from its insert, so asking for an exclusive one would deadlock them.
    select: `SELECT cause, result FROM ${table} WHERE branch = ? AND operation = ? LOCK IN SHARE MODE`,
    update: `UPDATE ${table} SET result = ? WHERE branch = ? AND operation = ? AND result = '${PENDING}'`,
    peek: `SELECT cause, result FROM ${table} WHERE branch = ? AND operation = ?`,
    raise: `UPDATE ${table} SET result = ? WHERE branch = ? AND operation = ? AND (result = '${PENDING}' OR result < ?)`,
    expired: expired(table, "?", "?", "?"),
    // Without the hint, the server may scan the table. Only this form of DELETE accepts one.
    delete: (rows) =>
      `DELETE ${table} FROM ${table} FORCE INDEX (PRIMARY) WHERE at < ? AND ` +
      `(${Array.from({ length: rows }, () => "(branch = ? AND operation = ?)").join(" OR ")})`,
  }),
};
