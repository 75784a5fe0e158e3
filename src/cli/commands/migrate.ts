/** The `migrate` subcommand. */
import { type Command, InvalidArgumentError } from "commander";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { addClientOptions, createCommandContext } from "../client-options.ts";
import { givenValue, postgresOf, valueOf } from "../client-settings.ts";
import { callError, usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";

interface MigrateFlags {
  readonly print?: boolean;
  readonly grant?: readonly string[];
}

/** PostgreSQL would truncate a longer name, which might then be another role's. */
function addRole(role: string, earlier: readonly string[] = []): string[] {
  if (/^\P{Cc}+$/u.test(role) && Buffer.byteLength(role) <= 63) return [...earlier, role];
  throw new InvalidArgumentError("It must be a role name of 1 to 63 bytes, without control characters.");
}

export function addMigrate(program: Command, terminal: Terminal): void {
  const command = program
    .command("migrate")
    .option("--print", "print the SQL instead of running it; needs no connection")
    .option("--grant <role>", "also grant an existing role what a client needs; repeatable", addRole);
  setHelp(
    command,
    "Create or upgrade Quorate's schema in PostgreSQL. Clients do this themselves if their role may. It is safe to repeat.",
    [
      "quorate migrate --endpoints postgres://admin@127.0.0.1/shop --grant app",
      "quorate migrate --print --schema jobs --grant app | psql -v ON_ERROR_STOP=1 shop",
    ],
  );
  addClientOptions(command).action(async ({ print: onlyPrint = false, grant: roles = [] }: MigrateFlags) => {
    const endpoints = valueOf(command, terminal, "endpoints");
    const target = postgresOf(command, terminal);
    const { chosenSchema, connectAdmin, prepareSchema } = await import("../postgres/connect.ts");
    const { grantScript, migrationScript, SCHEMA_VERSION } = await import("../../backends/postgres/sql/script.ts");
    if (target === null && (!onlyPrint || endpoints.source.startsWith("--")))
      throw usageError("migrate needs PostgreSQL: set --endpoints to a postgres:// URL, or use --print without it");
    const flag = target === null ? givenValue(command, terminal, "schema")?.text : target.options.schema;
    const schema = chosenSchema(target?.url ?? "", flag);
    const grants = roles.map((role) => grantScript(schema, role)).join("");
    if (onlyPrint || target === null) {
      const { isPublicByUrl, publicSchemaRefused } = await import("../../backends/postgres/schema-option.ts");
      // Without a connection, nothing says whether the script will create the store.
      if (isPublicByUrl(schema, flag)) throw usageError(publicSchemaRefused().message);
      return terminal.out(migrationScript(schema) + grants);
    }

    const { print } = createCommandContext(terminal, command);
    using admin = await connectAdmin(target);
    for (const role of roles) {
      const found = await admin.query("SELECT FROM pg_roles WHERE rolname = $1", [role]);
      if (found.length === 0)
        throw usageError(`--grant: the role ${JSON.stringify(role)} does not exist: create it first`);
    }
    const before = await admin.version();
    await prepareSchema(target);
    const version = await admin.version();
    if (grants !== "") await admin.query(grants);
    for (const role of roles) {
      // PostgreSQL only warns about a grant that the current role may not give.
      const [[isGranted] = []] = await admin.query(
        "SELECT has_schema_privilege($1, $2::text, 'USAGE') AND has_table_privilege($1, $3::text, 'INSERT')",
        [role, schema.name, `${schema.id}.kv`],
      );
      if (isGranted !== "t")
        throw callError(
          `cannot grant access to ${JSON.stringify(role)}: connect as the owner of the schema ${schema.id}`,
        );
    }
    // `prepareSchema` has warned if an optional migration failed.
    const isCurrent = version >= SCHEMA_VERSION;
    if (version >= 4) await admin.ensureTaskIndex((progress) => terminal.err(`${progress}\n`));
    const result = before === 0 ? "created" : before < version ? "upgraded" : isCurrent ? "up to date" : "not upgraded";
    const lines = [
      `schema ${schema.id} is at version ${version} (${result})\n`,
      ...roles.map((role) => `granted access to ${JSON.stringify(role)}\n`),
    ];
    print({
      plain: () => byteStringOfText(lines.join("")),
      table: () =>
        table(["SCHEMA", "VERSION", "RESULT", "GRANTED"], [[schema.name, String(version), result, roles.join(", ")]]),
      json: () => ({ schema: schema.name, version, previousVersion: before, granted: roles }),
    });
  });
}
