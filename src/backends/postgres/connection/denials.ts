/** Words permission errors. PostgreSQL names the object that it has denied, but not the privilege. */

import { messageOf } from "../../../client/context/error-message.ts";
import { permissionDenied } from "../../../client/drivers/errors.ts";
import type { QuorateError } from "../../../errors.ts";

const PRIVILEGES: Readonly<Record<string, string>> = {
  schema: "USAGE",
  function: "EXECUTE",
  procedure: "EXECUTE",
  table: "SELECT, INSERT, UPDATE and DELETE",
  view: "SELECT",
  sequence: "SELECT and UPDATE",
};

/** What a call on the application's connection needs, besides `USAGE` on the schema. The manual has the same lists. */
const NEEDS = {
  guard: { "EXECUTE ON FUNCTION": ["guard"] },
  complete: { "EXECUTE ON FUNCTION": ["guard", "complete"] },
  enqueue: {
    "INSERT ON": ["inbox"],
    "SELECT ON": ["inbox", "kv", "server_start"],
    "EXECUTE ON FUNCTION": ["inbox_transaction", "add_to_inbox", "duplicate_of", "header", "commit_durably"],
    "UPDATE ON SEQUENCE": ["flush"],
  },
} satisfies Record<string, Record<string, string[]>>;

/** Both are empty if the server's messages are not in English. */
function deniedObject(error: unknown): { readonly kind: string; readonly name: string } {
  const [, kind = "", name = ""] = /permission denied for (\w+) (.+)/.exec(messageOf(error)) ?? [];
  return { kind, name };
}

/** Returns the remedy for a denial on one of the store's own connections. */
export function storeRemedy(error: unknown): string {
  const { kind, name } = deniedObject(error);
  if (kind === "database") return `grant this role CONNECT on the database ${name}`;
  if (kind !== "schema" && name.startsWith("pg_")) {
    return `have a superuser grant this role ${kind === "function" ? "EXECUTE" : "SELECT"} on pg_catalog.${name}`;
  }
  const needs =
    kind in PRIVILEGES
      ? `${PRIVILEGES[kind]} on the ${kind} ${name}`
      : `CONNECT on the database, USAGE on the schema, EXECUTE on its routines, UPDATE on its sequence flush, and ${PRIVILEGES["table"]} on all rows of its tables`;
  return `this role needs ${needs}: grant it access to Quorate's schema with quorate migrate --grant`;
}

/** Returns the remedy for a denial during a migration. */
export function migrationRemedy(error: unknown, isUpgrade: boolean): string {
  const { kind, name } = deniedObject(error);
  if (kind === "language") return "grant USAGE on the languages plpgsql and sql";
  if (isUpgrade) return "connect once as its owner, with CREATE on the schema";
  if (kind === "database" || kind === "schema") return `grant CREATE on the ${kind} ${name}`;
  return kind === "" ? "grant CREATE on the database, and USAGE on the languages plpgsql and sql" : storeRemedy(error);
}

/**
 * Explains a denial on the application's connection. It lists all that the call needs, so that one change is enough.
 * @param schema as a quoted identifier
 */
export function callDenied(
  what: string,
  call: "guard" | "complete" | "enqueue",
  schema: string,
  error: unknown,
): QuorateError {
  // Drizzle's own message has only the statement and its parameters.
  const reason = (Object(error) as { readonly cause?: unknown }).cause ?? error;
  const grants = Object.entries(NEEDS[call]).map(
    ([privilege, names]) => `${privilege} ${names.map((name) => `${schema}.${name}`).join(", ")}`,
  );
  const remedy = deniedObject(reason).name.startsWith("pg_")
    ? storeRemedy(reason)
    : `grant it USAGE ON SCHEMA ${schema}; ${grants.join("; ")}`;
  return permissionDenied(`${what}: the connection's role lacks a privilege (${messageOf(reason)}): ${remedy}`, error);
}
