/**
 * Interprets the errors of poolers and proxies. Most use one SQLSTATE for all their errors, so only the message tells
 * them apart: 08P01 in PgBouncer, 58000 in PgCat, and XX000 in Supavisor, Neon's proxy and Pgpool-II.
 */
import { messageOf } from "../../context/error-message.ts";

export const TOO_MANY_CONNECTIONS = "53300";

/** The SQLSTATE that PostgreSQL has for the same condition. The first match applies. */
const EQUIVALENTS: readonly (readonly [state: string, message: RegExp])[] = [
  [
    TOO_MANY_CONNECTIONS,
    /max_\w*client_conn|max (clients?|proxy|pools)\b.* reached|maximum number of client connections/i,
  ],
  [TOO_MANY_CONNECTIONS, /too many (clients|(database )?connection|competing)|connection slots are reserved/i],
  [TOO_MANY_CONNECTIONS, /Rate of connection to proxy exceeded/],
  // The pooler had no server connection for a statement.
  [TOO_MANY_CONNECTIONS, /^query_wait_timeout|unable to check out|waiting to acquire database connection/i],
  ["28000", /authentication failed|failed to authenticate|no such user|^SASL: .*password/],
  ["28000", /has no credentials for|password that was provided .* is wrong|Invalid format for user/i],
  ["28000", /SSL (connection is )?required|requires TLS|only with SSL|connection is insecure/],
  ["28000", /not in tenant allow_list|is not allowed to connect|no pg_hba.conf entry/],
  ["3D000", /^no such database|^No pool configured for database|database ".*" does not exist/],
  ["42501", /permission denied (for|to) /],
];

interface Fields {
  readonly code?: unknown;
  readonly severity?: unknown;
  readonly routine?: unknown;
}

/** Returns the SQLSTATE of an error that the server or a proxy sent. */
export function sqlStateOf(error: unknown): string | undefined {
  const { code, severity } = Object(error) as Fields;
  return typeof code === "string" && typeof severity === "string" ? code : undefined;
}

/** PostgreSQL names the function that raised each of its errors. Proxies and `pg` do not. */
function isFromPostgres(error: unknown): boolean {
  return (Object(error) as Fields).routine !== undefined;
}

/**
 * Whether PostgreSQL itself has refused a login without rejecting a password: for `NOLOGIN`, or by `pg_hba.conf`.
 * A failed authentication can have the same SQLSTATE, but comes from `auth_failed`. Routines are never translated.
 */
export function isRefusedByRule(error: unknown): boolean {
  const { routine } = Object(error) as Fields;
  return sqlStateOf(error) === "28000" && (routine === "InitializeSessionUserId" || routine === "ClientAuthentication");
}

/** Whether a proxy reports a failure of its own. A statement that gets one may have run. */
export function isProxyFailure(error: unknown): boolean {
  return !isFromPostgres(error) && /^(08|53300|57P|58000|XX000)/.test(sqlStateOf(error) ?? "");
}

/** Returns the SQLSTATE that PostgreSQL would have sent, or an empty string for an error that has none. */
export function effectiveStateOf(error: unknown): string {
  const state = sqlStateOf(error) ?? "";
  if (isFromPostgres(error)) return state;
  const message = messageOf(error);
  const equivalent = EQUIVALENTS.find(([, pattern]) => pattern.test(message))?.[0];
  return equivalent ?? (state === "XX000" ? "08006" : state);
}
