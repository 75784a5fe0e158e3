/** The server can close a connection after the pool has chosen it, for example at `idle_session_timeout`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Pool } from "../../../src/backends/postgres/connection/pool.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { LIMIT, open } from "./clients.ts";

test("a write whose connection closed before it was sent is applied once", { skip: missingPostgres() }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  await using q = await open(server.connectionString);
  const use = Reflect.get(Pool.prototype, "use");
  let tries = 0;
  t.mock.method(Pool.prototype, "use", function (ctx, work, ...rest) {
    const closeFirst = async (connection) => {
      // After a pause of the process, the call first polls.
      if (ctx.what === 'put "n"' && rest.includes("write") && ++tries === 1) {
        const { client } = connection;
        await Promise.all([once(client, "error"), server.query("SELECT pg_terminate_backend($1)", [client.processID])]);
      }
      return await work(connection);
    };
    return use.call(this, ctx, closeFirst, ...rest);
  });
  await q.kv.put("n", "1", LIMIT);
  assert.deepEqual([tries, (await q.kv.get("n"))?.version], [2, 1]);
});
