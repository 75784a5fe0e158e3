/** Counts the statements and connections of idle clients, and checks that a paused one harms no other. */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdtempDisposableSync } from "node:fs";
import { connect as connectSocket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import pg from "pg";
import { OperationContext } from "../../../src/client/context/operation-context.ts";
import { directory } from "../../../src/client/files/node/directory.ts";
import { putRequest, rangeRequest } from "../../../src/client/kv/requests.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { Pgbouncer } from "../../support/pgbouncer.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { exercise, LIMIT, open, take, until, warningsWith, watchPrefix } from "./clients.ts";

describe("idle PostgreSQL clients", { skip: missingPostgres("pgbouncer"), concurrency: 4, timeout: 300_000 }, () => {
  let server: PostgresServer;
  let pooler: Pgbouncer<"transaction">;
  let pool: pg.Pool;
  before(async () => {
    server = await PostgresServer.start();
    pooler = await Pgbouncer.start(server, { transaction: { mode: "transaction" } });
    pool = server.pool();
  });
  after(async () => {
    await pool?.end();
    await pooler?.stop();
    await server?.stop();
  });

  /** Opens a client whose statements are recorded. `onQuery` sees each before it is sent. */
  async function observed(t, options = {}, poolOptions = {}, onQuery = (_text, _client) => {}) {
    const schema = randomUUID();
    const statements: string[] = [];
    class Client extends pg.Client {
      query(config) {
        statements.push(config.text);
        onQuery(config.text, this);
        return super.query(config);
      }
    }
    const settings = { connectionString: server.connectionString, application_name: schema, Client, ...poolOptions };
    const q = await open(new pg.Pool(settings), { schema, ...options });
    t.after(() => q.close());
    const backends = async (where = "true") =>
      (await pool.query(`SELECT FROM pg_stat_activity WHERE application_name = $1 AND ${where}`, [schema])).rowCount;
    const untilBackends = (count, where?) => until(async () => assert.equal(await backends(where), count));
    return { q, schema, statements, backends, untilBackends };
  }

  test("an idle worker sends at most 3 statements a second, and runs a task from SQL", async (t) => {
    const { q, schema, statements, untilBackends } = await observed(t, { sessionTtlMs: 10_000 });
    const started = Promise.withResolvers();
    q.tasks.define("mail", started.resolve).start();
    await pool.query(`SELECT "${schema}".submit('of another worker')`);
    await untilBackends(1, "wait_event = 'PgSleep'");
    await delay(2_000);
    statements.length = 0;
    const since = performance.now();
    await delay(20_000);
    t.diagnostic(`${statements.length} statements in 20 s`);
    assert.ok(statements.length <= (3 * (performance.now() - since)) / 1_000, statements.join("\n"));
    await pool.query(`SELECT "${schema}".submit('mail', '7')`);
    assert.equal(await started.promise, 7);
  });

  test("a long poll ends with a commit or before the statement timeout, and holds no lock", async (t) => {
    const { schema } = await observed(t);
    const client = await pool.connect();
    t.after(() => client.release(true));
    const poll = async () =>
      String((await client.query(`CALL "${schema}".poll('[]', 3600000, 10, 0, NULL)`)).rows[0].response);
    await client.query("SET default_transaction_isolation = serializable; SET statement_timeout = '6s'");
    assert.match(await poll(), /\[\]$/);
    await client.query("RESET statement_timeout");
    const polling = poll();
    const sleeping = "SELECT FROM pg_stat_activity WHERE pid = $1 AND wait_event = 'PgSleep'";
    await until(async () => assert.equal((await pool.query(sleeping, [client.processID])).rowCount, 1));
    await pool.query(`LOCK "${schema}".inbox; SELECT "${schema}".submit('mail')`);
    assert.match(await polling, /\["mail"\]$/);
  });

  test("a client that only submits keeps no connection and no session, and sends nothing", async (t) => {
    const { q, schema, statements, untilBackends } = await observed(t, { idleTimeoutMs: 1_000 });
    const type = q.tasks.type("mail");
    for (const _ of ["after connecting", "after resuming"]) {
      for (let n = 0; n < 10; n++) await type.submit(n);
      await q.topic("news").publish("a");
      await untilBackends(0);
      statements.length = 0;
      await delay(2_500);
      assert.deepEqual(statements, []);
      assert.equal((await pool.query(`SELECT FROM "${schema}".lease`)).rowCount, 0);
    }
    assert.equal(await exercise(q), 42);
  });

  test("a client that resumes sees no expired key or ID, and moves the rows of the inbox", async (t) => {
    const { q, schema, untilBackends } = await observed(t, { idleTimeoutMs: 1_000 });
    const expireWhileIdle = async () => {
      await untilBackends(0);
      await pool.query(`UPDATE "${schema}".lease SET expires = now()`);
    };
    const keys = Array.from({ length: 70 }, (_, n) => `k${n}`);
    for (const key of keys) await q.store.put(putRequest(key, "v", (await q.store.grantLease(600)).id));
    await expireWhileIdle();
    assert.deepEqual((await Promise.all(keys.map((key) => q.kv.get(key)))).filter(Boolean), []);

    const queue = q.queue("orders");
    await queue.send("first", { id: "a" });
    await expireWhileIdle();
    const client = await pool.connect();
    t.after(() => client.release(true));
    await client.query("BEGIN");
    assert.equal((await q.inTransaction(client).send(queue, "second", { id: "a" })).duplicate, false);
    await untilBackends(0);
    await client.query("COMMIT");
    await queue.length();
    await until(async () => assert.equal((await pool.query(`SELECT FROM "${schema}".inbox`)).rowCount, 0));
  });

  test("a client whose machine was suspended sees no expired key, and uses no old connection", async (t) => {
    using proxy = await FaultProxy.start(server.port);
    const { q, schema } = await observed(
      t,
      {},
      { connectionString: `postgres://quorate@127.0.0.1:${proxy.port}/postgres` },
    );
    await q.store.put(putRequest("k", "v", (await q.store.grantLease(600)).id));
    await pool.query(`UPDATE "${schema}".lease SET expires = now()`);
    proxy.killSilently();
    t.mock.method(q.store.clock, "wallClock", () => Date.now() + 600_000);
    assert.deepEqual((await q.store.range(rangeRequest("k"))).kvs, []);
  });

  test("a lock or a watch keeps a client connected, and an upload keeps its session", async (t) => {
    const [holder, watcher, uploader] = await Promise.all([1, 2, 3].map(() => observed(t, { idleTimeoutMs: 1_000 })));
    await holder.q.lock("l").acquire(LIMIT);
    await watchPrefix(watcher.q, "k").ready;
    async function* slowly() {
      yield Buffer.from("a");
      await uploader.untilBackends(0);
      await delay(1_000);
      yield Buffer.from("b");
    }
    using folder = mkdtempDisposableSync(join(tmpdir(), "quorate-idle-"));
    assert.equal((await uploader.q.files("f", { storage: directory(folder.path) }).put("a", slowly())).size, 2);
    assert.ok((await holder.backends()) > 0 && (await watcher.backends()) > 0);
  });

  test("with NOTIFY turned off, no write notifies and no client listens", async (t) => {
    const { q, schema, untilBackends } = await observed(t);
    const { channel } = q.store.database.schema;
    const watch = watchPrefix(q, "k");
    await exercise(q);
    await untilBackends(1, "query LIKE 'LISTEN%'");
    await pool.query(`CALL "${schema}".set_notify(false)`);
    await untilBackends(0, "query LIKE 'LISTEN%'");
    const listener = await pool.connect();
    t.after(() => listener.release(true));
    let received = 0;
    await listener.on("notification", () => received++).query(`LISTEN ${channel}`);
    assert.equal(await exercise(q), 42);
    await q.store.put(putRequest("k", "v", (await q.store.grantLease(2)).id));
    await take(watch, 2);
    await listener.query("SELECT 1");
    assert.equal(received, 0);

    watchPrefix(q, "k");
    await pool.query(`CALL "${schema}".set_notify(true)`);
    await untilBackends(1, "query LIKE 'LISTEN%'");
    await q.kv.put("k", "v");
    await until(() => assert.ok(received > 0));
    await assert.rejects(pool.query(`CALL "${schema}".set_notify(NULL)`), /give true or false/);
  });

  for (const isDirect of [true, false]) {
    const by = isDirect ? "the server" : "another client, behind a pooler";
    test(`a client that stops reading a large response is disconnected by ${by}`, async (t) => {
      let paused: pg.Client | null | undefined;
      const connectionString = isDirect ? server.connectionString : pooler.url("transaction");
      const { q, schema, backends, untilBackends } = await observed(t, {}, { connectionString }, (text, client) => {
        if (paused !== null || !text.includes(".read(")) return;
        paused = client;
        client.connection.stream.pause();
      });
      for (let n = 0; n < 12; n++) await q.kv.put(`k${n}`, "x".repeat(1_000_000));
      paused = null;
      const reading = q.store.range(rangeRequest("k", { rangeEnd: "l" }));
      const blocked = "wait_event = 'ClientWrite' AND backend_xmin IS NOT NULL";
      await untilBackends(1, blocked);
      if (!isDirect) {
        using warnings = warningsWith("QUORATE_POSTGRES");
        using ctx = new OperationContext(q.store.clock, LIMIT);
        await using stranger = await open(connectionString);
        await using other = await open(connectionString, { schema });
        await stranger.store.maintenance.endStalledClients(0, ctx);
        await other.store.maintenance.endStalledClients(60_000, ctx);
        assert.equal(await backends(blocked), 1);
        await other.store.maintenance.endStalledClients(0, ctx);
        await until(() => assert.match(String(warnings.messages), /held back VACUUM/));
      }
      await eventually("it ends", async () => assert.equal(await backends(blocked), 0), { withinMs: 50_000 });
      paused.connection.stream.resume();
      assert.equal((await reading).kvs.length, 12);
    });
  }

  test("close() leaves no socket of a pool whose stream factory connects at once", async (t) => {
    const sockets = [];
    const stream = () => {
      const socket = connectSocket(server.port, "127.0.0.1");
      sockets.push(socket);
      return Object.assign(socket, { connect: () => socket });
    };
    const { q } = await observed(t, {}, { stream });
    await exercise(q);
    await q.close();
    await until(() => assert.ok(sockets.every(({ destroyed }) => destroyed)));
  });
});
