/** `idle_session_timeout` closes the new connections of a starting process that is busy. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Connection } from "../../../src/backends/postgres/connection/pg.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { exercise, open } from "./clients.ts";

test("connect() replaces connections that close before their first statement", {
  skip: missing(POSTGRES),
}, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  const { setUp } = Connection.prototype as never as Record<string, (...args: unknown[]) => unknown>;
  // The first connection, the spare, and the first replacement.
  let toClose = 3;
  t.mock.method(Connection.prototype, "setUp", async function (...args) {
    if (toClose-- > 0) await this.client.end();
    return await setUp.apply(this, args);
  });
  await using q = await open(server.connectionString, { schema: "quorate" });
  assert.equal(await exercise(q), 42);
});
