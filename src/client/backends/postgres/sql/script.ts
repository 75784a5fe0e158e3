/** The SQL that `quorate migrate --print` gives to an administrator. */

import { SCHEMA_VERSION, upgradeSql } from "./migrations.ts";
import { createdBy, type ObjectKind } from "./privileges.ts";
import type { Schema } from "./schema.ts";
import { upgradeStatement } from "./upgrade.ts";

export { SCHEMA_VERSION };

/** Returns one statement that brings the schema from any version to the current one. */
export function migrationScript(schema: Schema): string {
  return `-- Creates Quorate's schema, or upgrades it to version ${SCHEMA_VERSION}. It does nothing if the schema is up to date.
-- After an upgrade, Quorate's writers wait until this transaction ends, so put no slow statement after it.
${upgradeStatement(schema, SCHEMA_VERSION)}`;
}

/** Returns the statements that let `role` use the store. They name each object, because the schema may have others. */
export function grantScript({ id }: Schema, role: string): string {
  const to = `TO "${role.replaceAll('"', '""')}";\n`;
  const grant = (privileges: string, kind: ObjectKind): string => {
    const names = createdBy((schema) => upgradeSql(schema, 0), kind).map((name) => `\n  ${id}.${name}`);
    return names.length === 0 ? "" : `GRANT ${privileges}${names.join(",")}\n${to}`;
  };
  return [
    `GRANT USAGE ON SCHEMA ${id} ${to}`,
    grant("SELECT, INSERT, UPDATE, DELETE ON TABLE", "TABLE"),
    grant("SELECT ON TABLE", "VIEW"),
    grant("SELECT, UPDATE ON SEQUENCE", "SEQUENCE"),
    grant("EXECUTE ON ROUTINE", "FUNCTION|PROCEDURE"),
  ].join("");
}
