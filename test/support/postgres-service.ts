/**
 * PostgreSQL for the suites that all backends share: direct, or behind PgBouncer in transaction mode. The server is
 * hardened, and the clients' role has only what `quorate migrate --grant` gives.
 */
import { DEFAULT_SCHEMA, schemaNamed } from "../../src/backends/postgres/sql/schema.ts";
import { grantScript, migrationScript } from "../../src/backends/postgres/sql/script.ts";
import { PGBOUNCER, Pgbouncer } from "./pgbouncer.ts";
import { APP_ROLE, POSTGRES, PostgresServer, type PostgresServerOptions } from "./postgres-server.ts";
import { missing } from "./programs.ts";

export type Route = "postgres" | "pgbouncer";

/** The conformance suite runs about a hundred clients at once. */
const MAX_CONNECTIONS = 600;
/** By default, PgBouncer waits 15 s after a failed login before it tries the server again. */
const POOLER_SETTINGS = [`max_client_conn = ${MAX_CONNECTIONS}`, "server_login_retry = 0.2"];

/** Returns the reason to skip a route's tests, or false if its programs are installed. */
export function missingPostgres(route: Route): string | false {
  return missing(POSTGRES) || (route === "pgbouncer" && missing(PGBOUNCER));
}

export async function startPostgres(route: Route, options: PostgresServerOptions = {}) {
  const server = await PostgresServer.start({
    hba: ["host all intruder 127.0.0.1/32 scram-sha-256"],
    settings: { max_connections: MAX_CONNECTIONS },
    ...options,
  });
  const schema = schemaNamed(DEFAULT_SCHEMA);
  await server.harden();
  await server.forbidLogicalMessages();
  await server.query(migrationScript(schema) + grantScript(schema, APP_ROLE));
  const pooler =
    route === "pgbouncer"
      ? await Pgbouncer.start(server, { postgres: { mode: "transaction", size: 10 } }, POOLER_SETTINGS)
      : null;
  const { port } = pooler ?? server;
  return {
    server,
    port,
    address: (through: number) => ({ url: `postgres://${APP_ROLE}@127.0.0.1:${through}/postgres` }),
    wrongCredentials: { url: `postgres://intruder:s3cret@127.0.0.1:${port}/postgres`, secret: "s3cret" },
    /** Kills PostgreSQL with SIGKILL, and starts it again. The pooler keeps running. */
    restart: async (): Promise<void> => {
      await server.kill();
      await server.restart();
    },
    stop: async (): Promise<void> => {
      await pooler?.stop();
      await server.stop();
    },
  };
}
