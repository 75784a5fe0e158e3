/** The SQL with which releases created the versions of the PostgreSQL schema, from their fixtures. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { SCHEMA_VERSION } from "../../src/backends/postgres/sql/migrations.ts";
import { DEFAULT_SCHEMA, type Schema, schemaNamed } from "../../src/backends/postgres/sql/schema.ts";
import { migrationScript } from "../../src/backends/postgres/sql/script.ts";

const FIXTURES = join(import.meta.dirname, "../upgrades/fixtures");

/** Returns the statements that bring an existing schema from version `from`, which is 0 without tables, to `to`. */
export function releasedSql(schema: Schema, from: number, to: number): string {
  if (to === SCHEMA_VERSION) return migrationScript(schema);
  const recorded = schemaNamed(DEFAULT_SCHEMA);
  const names = new Map([
    [recorded.id, schema.id],
    [`$name$${recorded.name}$name$`, `$name$${schema.name}$name$`],
    [recorded.channel, schema.channel],
    ...[0n, 1n, 2n, 4n].map((n) => [String(recorded.writeLock + n), String(schema.writeLock + n)] as const),
  ]);
  return Array.from({ length: to - from }, (_, at) => {
    const [file = ""] = globSync(`*/migrations/${from + at + 1}.sql`, { cwd: FIXTURES });
    const sql = readFileSync(join(FIXTURES, file), "utf8");
    return sql.replaceAll(
      /"quorate"|\$name\$quorate\$name\$|quorate_[0-9a-f]{24}|\d{15,}/g,
      (name) => names.get(name) ?? name,
    );
  }).join("");
}
