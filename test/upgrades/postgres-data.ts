/** Checks that the current code opens the PostgreSQL schema of a release, and resumes the work stored in it. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../src/backends/postgres/index.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { assertWhole, CLIENT, OPTIONS, openFixture, resumeAll } from "./fixture.ts";
import { assertInboxRelayRuns, assertInboxRowsRun, loadAsRestarted } from "./postgres.ts";
import { FIXTURES, releasesSince, releasesWith, V0_13 } from "./releases.ts";
import { assertSealed, hasSeals, unseal } from "./seals.ts";

const schemaVersionOf = (release) =>
  Math.max(
    ...globSync("*.sql", { cwd: join(FIXTURES, release, "migrations") }).map((file) => Number.parseInt(file, 10)),
  );

/** Registers the tests of a tier. The gate has the last release of each schema version, and the rest has the others. */
export function postgresDataTests(tier: "gate" | "rest"): void {
  const all = releasesWith("postgres");
  const inGate = new Set(new Map(all.map((release) => [schemaVersionOf(release), release])).values());
  for (const release of all) if (inGate.has(release) === (tier === "gate")) schemaTests(release);
}

function schemaTests(release: string): void {
  test(`opens the PostgreSQL schema of ${release}`, { ...OPTIONS, skip: missing(POSTGRES) }, async (t) => {
    const { directory, contents } = openFixture(release, "postgres");
    await using stack = new AsyncDisposableStack();
    const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
    await loadAsRestarted(server, join(directory, "dump.sql"));
    const version = schemaVersionOf(release);
    assert.deepEqual(await server.query("SELECT version FROM quorate.meta"), [{ version }]);
    const q = stack.use(await connect(server.connectionString, { ...CLIENT, connectTimeoutMs: 60_000 }));
    await assertWhole(q, contents);
    // The function of schema 5, from the dump or from a migration.
    const keys = await server.query("SELECT quorate.inspect_task_key('task/postgres-tasks//t/limited') AS key");
    assert.deepEqual(keys, [{ key: "k" }]);
    await assertInboxRowsRun(q);
    if (releasesSince(V0_13[0]).includes(release)) await assertInboxRelayRuns(q);
    await resumeAll(t, q, contents);
  });

  if (!hasSeals(release)) return;

  test(`writes to a sealed schema of ${release} only after unseal`, {
    ...OPTIONS,
    skip: missing(POSTGRES),
  }, async (t) => {
    const { directory, contents } = openFixture(release, "sealed-postgres");
    await using stack = new AsyncDisposableStack();
    const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
    await loadAsRestarted(server, join(directory, "dump.sql"));
    const q = stack.use(await connect(server.connectionString, { ...CLIENT, connectTimeoutMs: 60_000 }));
    await assertWhole(q, contents);
    await assertSealed(q.kv.put("last", "again"), "FAILED_PRECONDITION");
    await unseal("--endpoints", server.connectionString);
    await resumeAll(t, q, contents);
  });
}
