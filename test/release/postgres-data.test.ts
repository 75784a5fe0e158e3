/** Checks that the current code opens the PostgreSQL schema of each release, and resumes the work stored in it. */
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../src/client/backends/postgres/index.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { assertWhole, CLIENT, OPTIONS, openFixture, resumeAll } from "./fixture.ts";
import { assertInboxRowsRun, loadAsRestarted } from "./postgres.ts";
import { releasesWith } from "./releases.ts";

for (const release of releasesWith("quorate/postgres")) {
  test(`opens the PostgreSQL schema of ${release}`, { ...OPTIONS, skip: missing(POSTGRES) }, async (t) => {
    const { directory, contents } = openFixture(release, "postgres");
    await using stack = new AsyncDisposableStack();
    const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
    await loadAsRestarted(server, join(directory, "dump.sql"));
    const q = stack.use(await connect(server.connectionString, { ...CLIENT, connectTimeoutMs: 60_000 }));
    await assertWhole(q, contents);
    await assertInboxRowsRun(q);
    await resumeAll(t, q, contents);
  });
}
