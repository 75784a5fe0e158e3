/** The switch for `NOTIFY`. It belongs to the schema, because a listener relies on every writer, of every release. */
import type { Schema } from "../schema.ts";
import { smallWriteProcedure } from "../small-write.ts";

/** Returns the expression that announces a write. The planner inlines the switch. */
export function notify(s: string, channel: string, payload: string): string {
  return `CASE WHEN ${s}.notifies() THEN pg_notify('${channel}', ${payload})::text END`;
}

export function notificationFunctions(schema: Schema): string {
  const { id: s, channel } = schema;
  const notifies = `CREATE OR REPLACE FUNCTION ${s}.notifies() RETURNS bool LANGUAGE sql STABLE RETURN`;
  const writeSmall = smallWriteProcedure(schema)
    .replace("CREATE", "CREATE OR REPLACE")
    // A statement appears in an error's call stack, which proves to `hadNoEffect` that a lock timeout preceded the commit.
    // It costs more than an expression, so only a writer that has to wait runs it.
    .replace(/ignored := pg_(advisory_xact_lock\(\d+\));/, "IF NOT pg_try_$1 THEN PERFORM pg_$1; END IF;")
    .replace(`pg_notify('${channel}', payload)`, notify(s, channel, "payload"));
  return `
${notifies} true;

-- Only the owner of the functions can call it.
CREATE OR REPLACE PROCEDURE ${s}.set_notify(enabled bool) LANGUAGE plpgsql AS $$
BEGIN
  IF enabled IS NULL THEN
    RAISE invalid_parameter_value USING MESSAGE = 'set_notify: enabled is NULL: give true or false';
  END IF;
  EXECUTE $sql$${notifies} $sql$ || enabled;
END $$;
${writeSmall}
`;
}
