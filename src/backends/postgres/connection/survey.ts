/**
 * Reads what `openStore` checks in two round trips: the server first, and then the tables if it has them. The second only
 * shows which of the thorough checks have nothing to do.
 */
import { findCopiedRows } from "../sql/copied-rows.ts";
import { SCHEMA_VERSION } from "../sql/migrations.ts";
import { MIN_REVISIONS_KEPT } from "../sql/protocol.ts";
import type { Schema } from "../sql/schema.ts";
import { findPending } from "../sql/views/pending-index.ts";
import { COUNT_STANDBYS } from "./durability.ts";
import { sqlStateOf } from "./errors.ts";
import type { Connection } from "./pg.ts";
import { probe } from "./probe.ts";
import { sealColumn } from "./seal.ts";

/** Active clients keep the log shorter than this multiple of `historyMs`. */
const OVERDUE_HISTORY = 1.1;

export interface ServerSurvey {
  readonly major: number;
  readonly isReadOnly: boolean;
  readonly role: string;
  readonly hasFsync: boolean;
  readonly standbyNames: string;
  readonly hasTables: boolean;
  readonly seesSubscriptions: boolean;
}

export interface TableSurvey {
  readonly hasSubscriptions: boolean;
  readonly hasInboxRows: boolean;
  readonly isIndexPending: boolean;
  readonly isCompactionOverdue: boolean;
  /** Counted only if the server has synchronous ones. */
  readonly standbys: number;
  readonly seal: string | null;
}

/** Also sets the session up, unless a pooler shares it. */
export async function surveyServer(connection: Connection, { name }: Schema): Promise<ServerSurvey> {
  const [version, readOnly, role, fsync, standbyNames, tables, seesSubscriptions] = await connection.setUp([
    "current_setting('server_version_num')",
    "current_setting('transaction_read_only')",
    "current_user",
    "current_setting('fsync')",
    "current_setting('synchronous_standby_names')",
    `(SELECT count(*) FROM pg_class WHERE relname IN ('meta', 'server_start')
      AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = $name$${name}$name$))`,
    "has_any_column_privilege(to_regclass('pg_subscription_rel'), 'SELECT')",
  ]);
  return {
    major: Math.floor(Number(version) / 10_000),
    isReadOnly: readOnly === "on",
    role: role ?? "",
    hasFsync: fsync === "on",
    standbyNames: standbyNames ?? "",
    hasTables: tables === "2",
    seesSubscriptions: seesSubscriptions === "t",
  };
}

/** Returns null unless the schema is up to date, has no copied rows, and can be read by this role. */
export async function surveyTables(
  connection: Connection,
  schema: Schema,
  { hasTables, seesSubscriptions, standbyNames }: ServerSurvey,
  historyMs: number,
): Promise<TableSurvey | null> {
  if (!hasTables) return null;
  const { id: s } = schema;
  const subscribed = `EXISTS (SELECT FROM pg_subscription_rel JOIN pg_class c ON c.oid = srrelid
    WHERE relnamespace = $name$${s}$name$::regnamespace)`;
  const reading = probe(
    connection,
    `SELECT ${seesSubscriptions ? subscribed : "false"}, (SELECT true FROM ${s}.inbox ORDER BY id DESC LIMIT 1),
      EXISTS (${findPending(schema)}),
      (SELECT revision = 0 OR 1000 * extract(epoch FROM now() - written) > '${OVERDUE_HISTORY * historyMs}'::float8
        AND revision + ${MIN_REVISIONS_KEPT} < (SELECT revision FROM ${s}.log ORDER BY revision DESC LIMIT 1)
        FROM ${s}.log ORDER BY revision LIMIT 1),
      (${standbyNames === "" ? "0" : COUNT_STANDBYS}), ${sealColumn(schema)}
    WHERE (SELECT bool_and(${SCHEMA_VERSION} BETWEEN oldest_client AND version) FROM ${s}.meta)
      AND NOT EXISTS (${findCopiedRows(schema)})`,
  );
  const [row] = await reading.catch((error: unknown) => {
    // A privilege or an object is missing. The thorough checks explain that, or do without it.
    if (sqlStateOf(error)?.startsWith("42") === true) return [];
    throw error;
  });
  if (row === undefined) return null;
  const [subscriptions, inbox, pending, overdue, standbys, seal = null] = row;
  return {
    hasSubscriptions: subscriptions === "t",
    hasInboxRows: inbox === "t",
    isIndexPending: pending === "t",
    isCompactionOverdue: overdue === "t",
    standbys: Number(standbys),
    seal,
  };
}
