/** Describes PostgreSQL to the conformance suites. */
import type { PostgresServerOptions } from "../../support/postgres-server.ts";
import { missingPostgres, type Route, startPostgres } from "../../support/postgres-service.ts";
import type { BackendFixture } from "../conformance/fixture.ts";
import type { MessageFixture } from "../messages/fixture.ts";

export const MODULE = new URL("../../../src/backends/postgres/index.ts", import.meta.url);

export function fixtureFor(route: Route, options?: PostgresServerOptions): BackendFixture & MessageFixture {
  return {
    name: route === "postgres" ? "PostgreSQL" : "PostgreSQL behind PgBouncer",
    skip: missingPostgres(route),
    module: MODULE,
    shortTtlMs: 3_000,
    shortSession: { sessionTtlMs: 3_000 },
    hasLocks: true,
    policy: { shortSilence: { timeoutMs: 2_000 }, needsNoCreation: true },
    start: () => startPostgres(route, options),
  };
}
