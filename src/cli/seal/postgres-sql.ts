/** The SQL of a seal: one function that holds the record and raises the error, and its triggers. */
import { type Schema, SEALED } from "../../backends/postgres/sql/schema.ts";
import { type Seal, sealedMessage } from "../../shared/wire/seal.ts";

const hex = (text: string): string => Buffer.from(text).toString("hex");

/** Returns the seal as JSON in hex. $1 is the schema's name. */
export const READ_SEAL = `SELECT substring(prosrc FROM '-- seal ([0-9a-f]+)') FROM pg_proc p
  JOIN pg_namespace n ON n.oid = pronamespace WHERE nspname = $1 AND proname = 'sealed'`;

/** Returns this role and the owner, if this role cannot seal one of the tables in $1. */
export const FIND_DENIAL = `SELECT quote_ident(current_user), relowner::regrole FROM pg_class
  WHERE oid = ANY ($1::regclass[]::oid[])
    AND NOT (pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'CREATE')) LIMIT 1`;

/** Describes the transactions with a lock on the tables in $1. Readers count only if $2 is true. */
export const FIND_BLOCKERS = `SELECT DISTINCT coalesce('backend ' || l.pid, 'the prepared transaction ' || quote_literal(
    (SELECT min(gid) FROM pg_prepared_xacts p JOIN pg_locks x ON x.transactionid = p.transaction
     WHERE x.virtualtransaction = l.virtualtransaction)))
  FROM pg_locks l WHERE granted AND relation = ANY ($1::regclass[]::oid[])
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND ($2 OR mode NOT IN ('AccessShareLock', 'RowShareLock')) LIMIT 5`;

/** The tables that users' transactions write come first, so that renewals continue while those are awaited. */
export function sealedTables({ id: s }: Schema, version: number): string[] {
  return ["inbox", ...(version >= 3 ? ["completion"] : []), "kv", "lease"].map((table) => `${s}.${table}`);
}

/** The message is part of the function, because a transaction with an older snapshot would not see a row. */
export function sealFunction({ id: s }: Schema, seal: Seal): string {
  return `CREATE OR REPLACE FUNCTION ${s}.sealed() RETURNS trigger LANGUAGE plpgsql AS $$
-- seal ${hex(JSON.stringify(seal))}
BEGIN
  -- After a server start, reads wait for "recover", which must succeed without extending the leases.
  IF TG_TABLE_NAME = 'lease' AND TG_OP = 'UPDATE' THEN
    IF NOT EXISTS (SELECT FROM ${s}.server_start
      WHERE started = pg_postmaster_start_time() AND file = pg_relation_filepath(tableoid)) THEN RETURN NULL; END IF;
  END IF;
  RAISE USING ERRCODE = '${SEALED}',
    MESSAGE = convert_from(decode('${hex(sealedMessage(`the Quorate schema ${s}`, seal))}', 'hex'), 'UTF8');
END $$`;
}

export function sealTriggers({ id: s }: Schema, table: string): string {
  return `CREATE TRIGGER sealed BEFORE INSERT OR UPDATE OR DELETE ON ${table} FOR EACH ROW EXECUTE FUNCTION ${s}.sealed();
CREATE TRIGGER sealed_truncate BEFORE TRUNCATE ON ${table} EXECUTE FUNCTION ${s}.sealed();
ALTER TABLE ${table} ENABLE ALWAYS TRIGGER sealed, ENABLE ALWAYS TRIGGER sealed_truncate;`;
}
