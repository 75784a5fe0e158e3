/**
 * Builds the index of task IDs without blocking writers. A concurrent build waits for every older snapshot, including that
 * of a statement which waits for the builder's locks. To avoid that deadlock, other builders poll.
 */
import type { Schema } from "../sql/schema.ts";
import { clearPending, createIndex, indexState } from "../sql/views/pending-index.ts";
import { TASK_INDEX } from "../sql/views/task-index.ts";
import type { Connection } from "./pg.ts";

export interface IndexState {
  readonly isPending: boolean;
  readonly isValid: boolean;
  /** An interrupted build leaves an index that exists, but is not valid. */
  readonly exists: boolean;
  readonly isOwner: boolean;
  /** The ID of another server process that is building an index of `kv`. */
  readonly builder: string | null;
  /** The ID of a server process for which `builder` waits. */
  readonly blocker: string | null;
}

/**
 * The server finishes a build whose client has left, and frees the lock of a paused client. Warnings about old snapshots
 * show the name. `transaction_timeout` exists from PostgreSQL 17.
 */
const CONFIGURE_SESSION = `SET application_name = 'quorate index build'; SET idle_session_timeout = '30s';
  SELECT set_config(name, '0', false) FROM pg_settings
  WHERE name IN ('statement_timeout', 'lock_timeout', 'transaction_timeout', 'client_connection_check_interval')`;

export async function readIndexState(connection: Connection, schema: Schema): Promise<IndexState> {
  const [[isPending, isValid, exists, isOwner, builder = null, blocker = null] = []] = await connection.query(
    indexState(schema),
  );
  return {
    isPending: isPending === "t",
    isValid: isValid === "t",
    exists: exists === "t",
    isOwner: isOwner === "t",
    builder,
    blocker,
  };
}

/**
 * Makes the index valid, or returns false if another session is building it. Close the connection after an error.
 * @param onSent called once the server can finish the build without this client
 */
export async function tryBuildIndex(connection: Connection, schema: Schema, onSent?: () => void): Promise<boolean> {
  // Behind a pooler, other clients would inherit the settings and the lock.
  const isDirect = await connection.isDirect();
  if (isDirect) {
    await connection.query(CONFIGURE_SESSION);
    if ((await connection.query(`SELECT WHERE pg_try_advisory_lock(${schema.indexLock})`)).length === 0) return false;
  }
  const { isPending, isValid, exists, isOwner, builder } = await readIndexState(connection, schema);
  const isTaken = !isValid && builder !== null;
  if (!isValid && !isTaken) {
    if (exists) await connection.query(`DROP INDEX CONCURRENTLY IF EXISTS ${schema.id}.${TASK_INDEX}`);
    const building = connection.query(createIndex(schema));
    onSent?.();
    await building;
  }
  if (isPending && isOwner && !isTaken) await connection.query(clearPending(schema));
  if (isDirect) await connection.query(`SELECT pg_advisory_unlock(${schema.indexLock})`);
  return !isTaken;
}
