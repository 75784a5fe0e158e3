/** Finds logical replication into the store's tables. */
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { objectsOf } from "../sql/migrations.ts";
import type { Schema } from "../sql/schema.ts";
import { unlessDenied } from "./errors.ts";
import type { Connection } from "./pg.ts";

/**
 * Warns if a subscription still writes to the store.
 * @throws QuorateError `FAILED_PRECONDITION` if it has not copied every table yet
 */
export async function checkSubscriptions(connection: Connection, schema: Schema, clock: Clock): Promise<void> {
  const listing = connection.query(
    `SELECT relname, quote_ident(subname), subenabled, srsubstate IN ('s', 'r')
     FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid JOIN pg_class c ON c.oid = srrelid
     WHERE relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = $1) ORDER BY 4, 1`,
    [schema.name],
  );
  const rows = (await unlessDenied(listing)) ?? [];
  if (rows.length === 0) return;
  // The schema may have the application's tables too.
  const tables = objectsOf("tables");
  for (const [table, name, isEnabled, isCopied] of rows) {
    if (!tables.includes(String(table))) continue;
    if (isCopied === "f") {
      const problem = `the subscription ${name} has not finished copying ${schema.id}.${table}`;
      const remedy = `wait for it; if the server reports a duplicate in log_pkey, run DELETE FROM ${schema.id}.log WHERE revision = 1`;
      throw new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, `${problem}: ${remedy}`);
    }
    if (isEnabled === "t") {
      const problem = `the subscription ${name} still writes to the schema ${schema.id}, but the two stores do not share locks`;
      logOf(clock).warnOnce(`${problem}: stop the source's clients, and drop the subscription`, "QUORATE_POSTGRES");
    }
  }
}
