/** The SQL that `quorate migrate --print` gives to an administrator. */

import { objectsOf, SCHEMA_VERSION, TRIGGER_FUNCTIONS } from "./migrations.ts";
import type { Objects } from "./privileges.ts";
import type { Schema } from "./schema.ts";
import { upgradeStatement } from "./upgrade.ts";

export { SCHEMA_VERSION };

/** Returns one statement that brings the schema from any version to the current one. */
export function migrationScript(schema: Schema): string {
  return `-- Creates Quorate's schema, or upgrades it to version ${SCHEMA_VERSION}. It does nothing if the schema is up to date.
-- After an upgrade, Quorate's writers wait until this transaction ends, so put no slow statement after it.
${upgradeStatement(schema)}`;
}

/** Returns the statements that let `role` use the store. They name each object, because the schema may have others. */
export function grantScript({ id }: Schema, role: string): string {
  const to = `TO "${role.replaceAll('"', '""')}";\n`;
  const grant = (privileges: string, kind: keyof Objects): string => {
    const names = objectsOf(kind)
      .filter((name) => !TRIGGER_FUNCTIONS.includes(name))
      .map((name) => `\n  ${id}.${name}`);
    return `GRANT ${privileges}${names.join(",")}\n${to}`;
  };
  return [
    `GRANT USAGE ON SCHEMA ${id} ${to}`,
    grant("SELECT, INSERT, UPDATE, DELETE ON TABLE", "tables"),
    grant("SELECT ON TABLE", "views"),
    grant("SELECT, UPDATE ON SEQUENCE", "sequences"),
    grant("EXECUTE ON ROUTINE", "routines"),
  ].join("");
}
