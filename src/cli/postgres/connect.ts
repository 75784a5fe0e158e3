/** Connects to PostgreSQL, with errors that name the CLI's flags. */
import { AdminConnection } from "../../backends/postgres/admin/admin-connection.ts";
import { connect, type PostgresOptions, type PostgresQuorate } from "../../backends/postgres/index.ts";
import { openStore } from "../../backends/postgres/open-store.ts";
import { schemaOf } from "../../backends/postgres/schema-option.ts";
import { DEFAULT_SCHEMA, type Schema, schemaName } from "../../backends/postgres/sql/schema.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { searchPeersIn } from "../../shared/node/peer-dependency.ts";
import { rethrowWithFlags } from "../backends/settings.ts";
import { oneLine, usageError } from "../failure.ts";
import type { PostgresTarget } from "./target.ts";

export function connectPostgres(target: PostgresTarget, options: PostgresOptions = {}): Promise<PostgresQuorate> {
  return withFlags(target, () => connect(target.url, { ...target.options, ...options }));
}

/** Creates or upgrades the schema as a client does, but leaves a pending index to the caller. */
export async function prepareSchema(target: PostgresTarget): Promise<void> {
  const { store } = await withFlags(target, () => openStore(target.url, target.options));
  await store.close();
}

export function connectAdmin(target: PostgresTarget): Promise<AdminConnection> {
  return withFlags(target, () => AdminConnection.open(target.url, target.options));
}

/** Returns the schema that `--schema` names, or else the URL. */
export function chosenSchema(url: string, flag: string | undefined): Schema {
  try {
    schemaName(flag ?? DEFAULT_SCHEMA, "connect", "--schema");
    return schemaOf(url, flag);
  } catch (error) {
    return rethrow(error);
  }
}

function withFlags<T>({ url, options }: PostgresTarget, open: () => Promise<T>): Promise<T> {
  chosenSchema(url, options.schema);
  searchPeersIn(process.cwd());
  return open().catch((error: unknown) => rethrow(error, passwordOf(url)));
}

/** Returns the password of `--password` or `PGPASSWORD`, if `pg` uses it. A file's whitespace can end up in both. */
function passwordOf(url: string): string | undefined {
  const parameter = new URLSearchParams(url.slice(url.indexOf("?") + 1)).getAll("password").at(-1);
  return parameter || (/^\w+:\/\/[^/?:]*:[^/?]+@/.test(url) ? undefined : process.env["PGPASSWORD"]);
}

function rethrow(error: unknown, password?: string): never {
  try {
    return rethrowWithFlags(error, password);
  } catch (reworded) {
    throw hasCode(reworded, "INVALID_ARGUMENT") ? usageError(oneLine(reworded)) : reworded;
  }
}
