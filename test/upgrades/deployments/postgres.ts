/** PostgreSQL as a participant of transactions, and possibly as the store, in real time. */

import pg from "pg";
import type { Seeded } from "../../support/seeded.ts";
import { importEntryPoint, temporaryDirectory } from "../releases.ts";
import { MIB } from "./flags.ts";
import { type Outcome, unlessHung } from "./outcome.ts";
import type { PostgresServers } from "./postgres-servers.ts";
import { load, type Version } from "./version.ts";
import { drawApplication, runApplication } from "./workloads.ts";

export function drawPostgres(random: Seeded) {
  return {
    store: random.pick(["postgres", "embedded"]),
    /** The round trip to a synchronous standby, or null for none. */
    standbyMs: random.pick([null, 50, 200]),
    pgbouncer: random.pick([null, null, "session", "transaction"] as const),
    /** What the participant is given. */
    pool: random.pick(["url", "pool", "wrapper"] as const),
    poolSize: random.pick([10, 40]),
    application: drawApplication(random, { bytes: MIB / 2, calls: 48 }),
  };
}

type Deployment = ReturnType<typeof drawPostgres> & { readonly defaults?: string };

export async function runPostgres(
  servers: PostgresServers,
  version: Version,
  deployment: Deployment,
): Promise<Outcome> {
  const { store, standbyMs, pgbouncer, poolSize, defaults, application } = deployment;
  const { start, postgres, put } = await load(version, "index");
  const { connect } = await importEntryPoint(version.checkout, "./postgres");
  const { primary, pooler, link } = servers;
  await servers.reset(standbyMs !== null);
  await using cleanUp = new AsyncDisposableStack();
  const url = pgbouncer === null ? primary.connectionString : pooler.url(pgbouncer);
  const pool = new pg.Pool({ connectionString: url, max: poolSize }).on("error", () => undefined);
  pool.on("connect", (client) => client.on("error", () => undefined));
  // After a failure, connections may stay borrowed until the next reset, so nothing waits for the pools.
  cleanUp.defer(() => void pool.end().catch(() => undefined));
  const database = postgres("orders", { url, pool, wrapper: wrap(pool) }[deployment.pool]);
  cleanUp.defer(() => void database.close().catch(() => undefined));
  const q = await (store === "postgres"
    ? connect(url, { defaults, connectTimeoutMs: 120_000 })
    : start({ dataDir: temporaryDirectory(), defaults }));
  cleanUp.defer(() => q.close({ timeoutMs: 1_000 }).catch(() => undefined));

  link.delayMs = standbyMs ?? 0;
  const before = link.roundTrips.count;
  const failure = await unlessHung(runApplication({ q, put, database }, application));
  link.delayMs = 0;
  return standbyMs === null ? { failure } : { failure, roundTrips: link.roundTrips.count - before };
}

/** Hides the pool behind its documented members, as tracing and tenancy libraries do. */
function wrap(pool: pg.Pool) {
  return {
    async connect() {
      const client = await pool.connect();
      const names = ["query", "release", "on", "removeListener"] as const;
      return Object.fromEntries(names.map((name) => [name, client[name].bind(client)]));
    },
  };
}
