/** Tests the store with the roles, settings, pools and limits that applications' databases have. */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import pg from "pg";
import { Connection } from "../../../src/backends/postgres/connection/pg.ts";
import { SCHEMA_VERSION } from "../../../src/backends/postgres/sql/migrations.ts";
import { putRequest } from "../../../src/client/kv/requests.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { Pgbouncer } from "../../support/pgbouncer.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { output } from "../../support/programs.ts";
import { exercise, LIMIT, open, take, until, warningsWith, watchPrefix } from "./clients.ts";
import { MODULE } from "./suites.ts";

describe("PostgreSQL environments", { skip: missingPostgres("pgbouncer"), concurrency: 4, timeout: 600_000 }, () => {
  let server: PostgresServer;
  let pooler: Pgbouncer<"transaction" | "session">;
  before(async () => {
    server = await PostgresServer.start({ hba: ["host all secured,rotated 127.0.0.1/32 scram-sha-256"] });
    await server.query(
      "CREATE ROLE secured LOGIN PASSWORD 'p@ss/s3cret'; GRANT CREATE ON DATABASE postgres TO secured",
    );
    pooler = await Pgbouncer.start(server, { transaction: { mode: "transaction" }, session: { mode: "session" } });
  });
  after(async () => {
    await pooler?.stop();
    await server?.stop();
  });

  /** Creates a role that is no superuser. `$ROLE` in the statements stands for its name. */
  async function role(...statements: string[]) {
    const name = `r${randomUUID().replaceAll("-", "")}`;
    await server.query(["CREATE ROLE $ROLE LOGIN", ...statements].join(";").replaceAll("$ROLE", name));
    return { name, url: `postgres://${name}@127.0.0.1:${server.port}/postgres` };
  }
  const MAY_CREATE = "CREATE SCHEMA $ROLE AUTHORIZATION $ROLE";
  const listeners = (name: string) =>
    server.query("SELECT pid FROM pg_stat_activity WHERE application_name = $1 AND state = 'idle'", [name]);

  for (const route of ["directly", "through PgBouncer"]) {
    test(`clients that start at once ${route} share one new schema`, async () => {
      const url = route === "directly" ? server.connectionString : pooler.url("transaction");
      const schema = randomUUID();
      const clients = await Promise.all(Array.from({ length: 8 }, () => open(url, { schema })));
      const values = await Promise.all(clients.map((q) => q.counter("c").add(1, LIMIT)));
      assert.equal(new Set(values).size, 8);
      assert.deepEqual(new Set(clients.map((q) => q.store.clusterGeneration)), new Set([0]));
      await Promise.all(clients.map((q) => q.close()));
    });
  }

  test("a role without CREATE is told what to do, and can use a schema that it was granted", async () => {
    const { name, url } = await role();
    const schema = randomUUID();
    await assert.rejects(open(url, { schema }), { code: "PERMISSION_DENIED", message: /migrate --print/ });
    await (await open(server.connectionString, { schema })).close();
    await assert.rejects(open(url, { schema }), { code: "PERMISSION_DENIED", message: /grant/ });
    await server.query(`GRANT USAGE ON SCHEMA "${schema}" TO ${name};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA "${schema}" TO ${name}`);
    await using q = await open(url, { schema });
    assert.equal(await exercise(q), 42);
  });

  for (const schema of ["Mixed Case", `a"b'c\\d;--%s`, "select", "界".repeat(21), "public"]) {
    test(`the schema can be named ${schema}`, async () => {
      await using q = await open(server.connectionString, { schema });
      assert.equal(await exercise(q), 42);
      assert.equal(
        (await server.query("SELECT FROM pg_tables WHERE schemaname = $1 AND tablename = 'kv'", [schema])).length,
        1,
      );
    });
  }

  test("unusable schema names, and a schema with conflicting tables, are refused", async () => {
    for (const schema of ["", "pg_x", "a$$b", "x".repeat(64), "a\nb"]) {
      await assert.rejects(open(server.connectionString, { schema }), { code: "INVALID_ARGUMENT", message: /schema/ });
    }
    await server.query("CREATE SCHEMA taken; CREATE TABLE taken.log (id int)");
    const refusal = { code: "FAILED_PRECONDITION", message: /schema of its own/ };
    await assert.rejects(open(server.connectionString, { schema: "taken" }), refusal);
  });

  for (const settings of [
    ["default_transaction_isolation = serializable", "bytea_output = escape", "search_path = ''"],
    ["default_transaction_isolation = 'repeatable read'", "synchronous_commit = off", "statement_timeout = '10s'"],
    ["idle_session_timeout = '300ms'", "standard_conforming_strings = off", "array_nulls = off", "DateStyle = German"],
  ]) {
    test(`concurrent clients work with ${settings.join(", ")}`, async () => {
      const { name, url } = await role(MAY_CREATE, ...settings.map((setting) => `ALTER ROLE $ROLE SET ${setting}`));
      const clients = await Promise.all([1, 2, 3].map(() => open(url, { schema: name })));
      const { id } = await clients[0].store.grantLease(600);
      const increment = async (q): Promise<void> => {
        for (let round = 0; round < 10; round++) {
          await q
            .lock("l")
            .run(async () => q.kv.put("n", String(Number((await q.kv.get("n"))?.value ?? 0) + 1)), LIMIT);
          assert.equal((await q.store.keepLeaseAlive(id)).ttlSeconds, 600);
        }
      };
      await Promise.all(clients.map(increment));
      assert.equal((await clients[0].kv.get("n")).value, "30");
      assert.equal(await exercise(clients[0]), 42);
      assert.deepEqual(await server.query(`SELECT version FROM "${name}".meta`), [{ version: SCHEMA_VERSION }]);
      await Promise.all(clients.map((q) => q.close()));
    });
  }

  for (const [how, stall] of Object.entries({
    waits: () => new Promise((resolve) => setTimeout(resolve, 500)),
    "is blocked": () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500),
  })) {
    test(`connecting survives idle_session_timeout while the process ${how}`, async (t) => {
      const { name, url } = await role(MAY_CREATE, "ALTER ROLE $ROLE SET idle_session_timeout = '300ms'");
      t.mock.method(Connection.prototype, "isDirect", async () => (await stall(), true), { times: 1 });
      await using q = await open(url, { schema: name });
      assert.equal(await q.kv.get("k"), null);
    });
  }

  test("an exhausted pool with a password, type parsers and binary results works, and stays open", async () => {
    const types = { getTypeParser: () => () => "parsed" };
    const login = { host: "127.0.0.1", port: server.port, user: "secured", database: "postgres" };
    for (const password of ["p@ss/s3cret", async () => "p@ss/s3cret"]) {
      const pool = new pg.Pool({ ...login, password, types, binary: true, max: 1, query_timeout: 1 });
      const only = await pool.connect();
      const q = await open(pool);
      assert.equal(await exercise(q), 42);
      await q.close();
      assert.deepEqual([pool.totalCount, pool.ended], [1, false]);
      only.release();
      await pool.end();
    }
  });

  test("a worker continues after a password rotation, if the pool's password is a function", async () => {
    let password = "first";
    await server.query("CREATE ROLE rotated LOGIN PASSWORD 'first'; GRANT CREATE ON DATABASE postgres TO rotated");
    const login = { host: "127.0.0.1", port: server.port, user: "rotated", database: "postgres" };
    await using q = await open(new pg.Pool({ ...login, password: async () => password }));
    const type = q.tasks.define("double", (n: number) => 2 * n);
    type.start();
    assert.equal(await (await type.submit(1)).result(LIMIT), 2);
    await server.query("ALTER ROLE rotated PASSWORD 'second'");
    password = "second";
    await server.query("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'rotated'");
    assert.equal(await (await until(() => type.submit(2, { id: "after" }))).result(LIMIT), 4);
  });

  test("the capabilities name the database", async () => {
    await using q = await open(server.connectionString);
    assert.deepEqual([q.capabilities.backend, q.capabilities.database], ["quorate", "postgres"]);
  });

  test("the store works in a database that publishes all tables", async () => {
    await server.query("CREATE DATABASE published");
    const pool = new pg.Pool({ connectionString: server.connectionString.replace(/postgres$/, "published") });
    await pool.query("CREATE PUBLICATION everything FOR ALL TABLES");
    await pool.end();
    await using q = await open(pool);
    assert.equal(await exercise(q), 42);
    await q.store.compact((await q.store.put(putRequest("k", "v"))).header.revision);
  });

  test("in a LATIN1 database, tasks can have any ID, and a missing one is unknown", async () => {
    await server.query("CREATE DATABASE latin TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'");
    await using q = await open(server.connectionString.replace(/postgres$/, "latin"));
    const type = q.tasks.define("echo", (text: string) => text);
    type.start();
    assert.equal(await (await type.submit("界", { id: "界" })).result(LIMIT), "界");
    await assert.rejects(type.handle("無").result(LIMIT), { code: "TASK_UNKNOWN" });
  });

  test("a connection attempt that times out names the error that it retried", async () => {
    const schema = randomUUID();
    await (await open(server.connectionString, { schema })).close();
    await server.query(`DELETE FROM "${schema}".server_start;
      CREATE FUNCTION "${schema}".refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'maintenance'; END $$;
      CREATE TRIGGER refuse BEFORE INSERT ON "${schema}".server_start EXECUTE FUNCTION "${schema}".refuse()`);
    const refusal = { code: "UNAVAILABLE", message: /cannot connect.*maintenance/ };
    await until(() => assert.rejects(open(server.connectionString, { schema, connectTimeoutMs: 1_500 }), refusal));
  });

  test("wrong passwords, databases and host lists fail with a remedy", async () => {
    const at = `127.0.0.1:${server.port}`;
    await assert.rejects(open(`postgres://secured@${at}/postgres`), { code: "AUTH_FAILED", message: /password/ });
    for (const url of [`postgres://quorate@${at}/nothing`, pooler.url("nothing")]) {
      await assert.rejects(open(url), { code: "INVALID_ARGUMENT", message: /nothing.*fix the URL/ });
    }
    await assert.rejects(open(`postgres://a@${at},/b`), { code: "INVALID_ARGUMENT", message: /list of hosts/ });
  });

  test("at the connection limit, a connected client keeps working and a new one is told why it fails", async () => {
    const { name, url } = await role(MAY_CREATE, "ALTER ROLE $ROLE CONNECTION LIMIT 1");
    await using q = await open(url, { schema: name });
    await assert.rejects(open(url, { schema: name }), { code: "UNAVAILABLE", message: /too many.*use a pooler/ });
    assert.deepEqual(await Promise.all([exercise(q), exercise(q)]), [42, 42]);
  });

  test("a dropped schema is reported, and the client continues when it is created again", async () => {
    const schema = randomUUID();
    await using q = await open(server.connectionString, { schema });
    const lock = await q.lock("l").acquire(LIMIT);
    await until(() => server.query(`DROP SCHEMA "${schema}" CASCADE`));
    await until(() => assert.rejects(q.kv.get("k", { timeoutMs: 500 }), { message: /schema was dropped/ }));
    await (await open(server.connectionString, { schema })).close();
    const next = await q.lock("l").acquire(LIMIT);
    assert.equal(lock.held, false);
    assert.ok(next.fence > lock.fence);
  });

  test("a process exits without close() once it is idle, and not while it waits for a lock", async () => {
    const schema = randomUUID();
    await using q = await open(server.connectionString, { schema });
    const lock = await q.lock("l").acquire(LIMIT);
    const program = `const { connect } = await import("${MODULE.href}");
      const q = await connect("${server.connectionString}", { schema: "${schema}", connectTimeoutMs: 60000 });
      await q.lock("l").acquire();
      console.log("acquired");`;
    const child = output(process.execPath, ["--input-type=module", "-e", program], { timeoutMs: 120_000 });
    await until(async () => assert.equal((await server.query(`SELECT FROM "${schema}".lease`)).length, 2));
    assert.equal(await Promise.race([child, delay(1_500, "waiting")]), "waiting");
    await lock.release(LIMIT);
    assert.equal(await child, "acquired\n");
  });

  for (const route of ["the server", "a pooler in session mode"]) {
    test(`with a listenUrl of ${route}, watches behind a pooler need no polling`, async () => {
      const name = randomUUID();
      using proxy = await FaultProxy.start(route === "the server" ? server.port : pooler.port);
      const listenUrl = `postgres://quorate@127.0.0.1:${proxy.port}/${route === "the server" ? "postgres" : "session"}`;
      await using q = await open(pooler.url("transaction"), {
        listenUrl: `${listenUrl}?application_name=${name}`,
        pollMs: 3_600_000,
      });
      // A listener must also replace a connection that is closed, or that dies silently.
      for (const inject of [() => undefined, () => proxy.disconnect(), () => proxy.killSilently()]) {
        const watch = watchPrefix(q, "k");
        await watch.ready;
        await until(async () => assert.notDeepEqual(await listeners(name), []));
        inject();
        await q.kv.put("k", "v");
        assert.equal((await take(watch, 1))[0].kv.value, "v");
      }
    });
  }

  test("a listenUrl of another database is reported, and watches poll instead", async () => {
    using warnings = warningsWith("QUORATE_POSTGRES");
    const listenUrl = server.connectionString.replace(/postgres$/, "template1");
    await using q = await open(server.connectionString, { listenUrl });
    const watch = watchPrefix(q, "k");
    await until(() => assert.match(String(warnings.messages), /listenUrl does not work.*same database/));
    await q.kv.put("k", "v");
    assert.equal((await take(watch, 1))[0].kv.value, "v");
  });
});
