/** Starts the services' databases and the coordinators' servers, and waits until they are ready. */
import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { eventually } from "../../test/support/eventually.ts";
import { DTM_SERVER } from "../go-programs.ts";
import { type Command, launch, memberCommand, postgresCommand } from "../local-servers.ts";
import { requireOnlyLoopback } from "../namespace.ts";
import { DATA_PORT, databaseOf, httpUrl, MAX_CALLERS, type Plan, postgresUrl, SERVICES, type Subject } from "./plan.ts";

const READY = { withinMs: 60_000, everyMs: 100 };
/** Enough for the services' four pools, or for the 500 connections that DTM may open to its store. */
const POSTGRES_FLAGS = ["--max_connections=600", "--max_prepared_transactions=600"];
const SCHEMA = `
  CREATE TABLE accounts (id int PRIMARY KEY, balance int);
  INSERT INTO accounts SELECT generate_series(0, ${MAX_CALLERS - 1}), 0;
  CREATE TABLE barrier (gid text, branch text, op text, UNIQUE (gid, branch, op))`;

export async function query(url: string, sql: string): Promise<pg.QueryResultRow[]> {
  const client = new pg.Client(url);
  await client.connect();
  try {
    return (await client.query(sql)).rows;
  } finally {
    await client.end();
  }
}

export async function startDatabases({ project }: Plan, subjects: readonly Subject[]): Promise<ChildProcess> {
  const server = await startPostgres("the services", project, DATA_PORT);
  for (const name of subjects.flatMap((subject) => SERVICES.map((service) => databaseOf(subject, service)))) {
    await query(postgresUrl(DATA_PORT), `CREATE DATABASE ${name}`);
    await query(postgresUrl(DATA_PORT, name), SCHEMA);
  }
  return server;
}

export async function startCoordinator({ project, dtmSources }: Plan, subject: Subject): Promise<ChildProcess[]> {
  const { engine, store, ports } = subject;
  const servers = store === "postgres" ? [await startPostgres(engine, project, ports.postgres)] : [];
  const url = httpUrl(ports.server);
  if (engine === "dtm") {
    const schema = join(dtmSources, "sqls", "dtmsvr.storage.postgres.sql");
    if (store === "postgres") await query(postgresUrl(ports.postgres), readFileSync(schema, "utf8"));
    servers.push(launch(engine, project, (directory) => dtmCommand(subject, directory)));
    await untilOk(`${url}/api/ping`);
  } else if (store === "embedded") {
    servers.push(launch(engine, project, () => memberCommand(project, url, httpUrl(ports.server + 1))));
    await untilOk(`${url}/health`);
  }
  return servers;
}

/** DTM reads its settings from variables with generic names, so it inherits none. */
function dtmCommand({ store, ports }: Subject, directory: string): Command {
  requireOnlyLoopback("DTM", "dtm");
  const postgres = {
    STORE_DRIVER: "postgres",
    STORE_HOST: "127.0.0.1",
    STORE_PORT: String(ports.postgres),
    STORE_USER: "postgres",
    STORE_PASSWORD: "unused",
    STORE_DB: "postgres",
  };
  const env = {
    HOME: directory,
    LOG_LEVEL: "error",
    HTTP_PORT: String(ports.server),
    GRPC_PORT: String(ports.server + 1),
    JSON_RPC_PORT: String(ports.server + 2),
    ...(store === "postgres" ? postgres : {}),
  };
  return { program: DTM_SERVER.path, args: [], env };
}

async function startPostgres(name: string, project: string, port: number): Promise<ChildProcess> {
  const server = launch(name, project, (directory) => postgresCommand(directory, port, POSTGRES_FLAGS));
  await eventually("PostgreSQL accepts queries", () => query(postgresUrl(port), "SELECT 1"), READY);
  return server;
}

async function untilOk(url: string): Promise<void> {
  await eventually(`${url} responds`, async () => assert.ok((await fetch(url)).ok), READY);
}
