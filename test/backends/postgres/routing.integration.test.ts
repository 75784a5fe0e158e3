/** What routed notifications must not give up: privacy, durability, and every wake-up. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { deleteOp, putOp, rangeRequest } from "../../../src/client/kv/requests.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";
import { releasedSql } from "../../support/released-schema.ts";
import { LIMIT, open, take, until, warningsWith, watchPrefix } from "./clients.ts";
import { endBroadcasts, newContext, run, traffic, untilSubscribed, WITHIN } from "./routing-support.ts";

/** With this, only a notification makes a watch read the log. */
const NO_POLLS = { pollMs: 3_600_000 };

describe("routed notifications", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    // The WAL writer sleeps, so only a commit that waits for the disk is flushed.
    const settings = { wal_writer_delay: "10s", shared_preload_libraries: "pg_stat_statements" };
    server = await PostgresServer.start({ settings });
    await server.query("CREATE ROLE outsider LOGIN; CREATE ROLE app LOGIN");
  });
  after(() => server?.stop());

  const urlOf = (role) => server.connectionString.replace("quorate@", `${role}@`);
  const newSchema = () => `s${randomUUID().slice(0, 8)}`;
  const valueOf = async (sql, values?) => Object.values((await server.query(sql, values))[0])[0];
  const write = (q, ...success) => q.store.txn({ compare: [], success, failure: [] }, LIMIT);
  const untilRegistered = (q) => until(() => assert.notEqual(q.store.routing.listener, 0n));

  async function connect(t, schema, options = {}, url = server.connectionString) {
    const q = await open(url, { schema, ...options });
    t.after(() => q.close());
    return q;
  }

  async function session(t, role) {
    const client = new pg.Client(urlOf(role));
    await client.connect();
    t.after(() => client.end());
    return client;
  }

  /** A caller that gets its results by notification, and a worker whose handler the test can replace. */
  async function pair(t, schema = newSchema()) {
    const [caller, worker] = [await connect(t, schema), await connect(t, schema)];
    const running = worker.tasks.define("job", (input, task) => setup.handler(input, task)).start();
    const setup = { schema, caller, running, type: caller.tasks.type("job"), handler: (input, _task) => input };
    await untilSubscribed(server, caller, setup.type);
    return setup;
  }

  /** Submits a task whose handler returns "real" once `finish` is called. */
  async function startHeld(setup) {
    const [started, held] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
    setup.handler = () => (started.resolve(), held.promise);
    const handle = await setup.type.submit(null);
    const state = { id: handle.id, result: handle.result(LIMIT), finish: () => held.resolve("real") };
    state.result.catch(() => undefined);
    await started.promise;
    return state;
  }

  /** Returns the payload that would end a running task with the result "forged". */
  async function forgery({ schema, caller }, id, doneId) {
    const valueAt = async (taskId) => (await caller.store.range(rangeRequest(`task/job//t/${taskId}`))).kvs[0];
    const [running, done] = [await valueAt(id), await valueAt(doneId)];
    const event = `int4send(1) || ${schema}.encode_kv($1, 1, 9, 2, 0, $2) || ${schema}.encode_kv($1, 1, 1, 1, 0, $3)`;
    return await valueOf(
      `SELECT '=' || encode(${event}, 'base64')`,
      [running.key, done.value, running.value].map((text) => Buffer.from(text, "latin1")),
    );
  }

  async function finishedId(setup, result = "forged") {
    const handle = await setup.type.submit(result);
    await handle.result(LIMIT);
    return handle.id;
  }

  test("a role without access sees no value and no secret name, and cannot forge a result", async (t) => {
    const seen = traffic(t);
    const setup = await pair(t);
    const { channel, hintChannel } = schemaNamed(setup.schema);
    const outsider = await session(t, "outsider");
    const heard = [];
    outsider.on("notification", ({ payload }) => heard.push(payload));
    await outsider.query(`LISTEN ${channel}; LISTEN ${hintChannel}`);
    await assert.rejects(outsider.query(`TABLE ${setup.schema}.interest`), { code: "42501" });
    const doneId = await finishedId(setup);
    await setup.caller.kv.put("other", "confidential");
    await until(() => assert.ok(heard.length > 0));
    // The only values that a public channel has are prefixes in hex.
    for (const payload of heard) assert.match(Buffer.from(payload, "hex").toString(), /^(other|task\/job\/\/.{1,4})?$/);

    const names = (await server.query(`SELECT DISTINCT channel FROM ${setup.schema}.interest`)).map(
      (row) => row.channel,
    );
    assert.equal(names.length, 2);
    const visible = JSON.stringify([seen.statements, await server.query("TABLE pg_stat_activity")]);
    for (const name of names) assert.ok(/^quorate_secret_\w{32}$/.test(name) && !visible.includes(name.slice(-32)));

    const task = await startHeld(setup);
    const payload = await forgery(setup, task.id, doneId);
    for (const name of [channel, hintChannel]) await outsider.query("SELECT pg_notify($1, $2)", [name, payload]);
    await until(() => assert.ok(seen.notifications.filter((each) => each.payload === payload).length >= 6));
    task.finish();
    assert.equal(await task.result, "real");
  });

  test("a role that may only read the schema cannot forge a result either", async (t) => {
    const schema = newSchema();
    await server.query(`${migrationScript(schemaNamed(schema))}
      GRANT USAGE ON SCHEMA ${schema} TO outsider; GRANT SELECT ON ALL TABLES IN SCHEMA ${schema} TO outsider`);
    const [seen, setup, reader] = [traffic(t), await pair(t, schema), await session(t, "outsider")];
    const doneId = await finishedId(setup);
    const task = await startHeld(setup);
    const payload = await forgery(setup, task.id, doneId);
    await reader.query(`SELECT pg_notify(channel, $1) FROM ${schema}.interest`, [payload]);
    await until(() => assert.ok(seen.notifications.filter((each) => each.payload === payload).length >= 2));
    task.finish();
    assert.equal(await task.result, "real");
  });

  test("a channel whose name pg_stat_statements would show carries no value", async (t) => {
    t.after(() => server.configure("pg_stat_statements.track", "top"));
    await server.configure("pg_stat_statements.track", "all");
    const [seen, schema] = [traffic(t), newSchema()];
    const [writer, watcher] = [await connect(t, schema), await connect(t, schema, NO_POLLS)];
    const watch = watchPrefix(watcher, "task/job//t/");
    await untilRegistered(watcher);
    seen.notifications.length = 0;
    await write(writer, putOp("task/job//t/1", "confidential"));
    assert.equal((await take(watch, 1))[0].kv.value, "confidential");
    await until(() =>
      assert.deepEqual(
        seen.notifications.map(({ payload }) => payload),
        [`?${btoa("task/job//t")}`],
      ),
    );
  });

  test("a result is flushed before its caller gets it", async (t) => {
    const { schema, type } = await pair(t);
    // The position before the commit record of the task's ending.
    await server.query(`CREATE TABLE ${schema}.ended (lsn pg_lsn);
      CREATE FUNCTION ${schema}.note() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO ${schema}.ended VALUES (pg_current_wal_insert_lsn()); RETURN NULL; END';
      CREATE TRIGGER note AFTER UPDATE ON ${schema}.kv FOR EACH ROW WHEN (NEW.key LIKE '%//t/%') EXECUTE FUNCTION ${schema}.note();
      ALTER FUNCTION ${schema}.header RENAME TO fast_header;
      CREATE FUNCTION ${schema}.header(bigint, bigint, bigint) RETURNS bytea LANGUAGE sql
        AS 'SELECT pg_sleep(0.2) WHERE $2 > $3; SELECT ${schema}.fast_header($1, $2, $3)'`);
    const admin = await session(t, "quorate");
    for (let n = 0; n < 3; n++) {
      await run(type);
      const { rows } = await admin.query(
        `SELECT pg_current_wal_flush_lsn() > max(lsn) AS is_flushed FROM ${schema}.ended`,
      );
      assert.deepEqual(rows, [{ is_flushed: true }]);
    }
  });

  test("a result waits for a synchronous standby, also if the writer's wait is cancelled", async (t) => {
    const [seen, setup] = [traffic(t), await pair(t)];
    const doneId = await finishedId(setup, "real");
    const { kvs } = await setup.caller.store.range(rangeRequest(`task/job//t/${doneId}`));
    // A worker's ending could be stuck behind its other writes, so this client takes its place.
    const writer = await connect(t, setup.schema);
    await setup.running.drain();
    const handle = await setup.type.submit(null);
    let isSettled = false;
    const result = handle.result(LIMIT).finally(() => (isSettled = true));
    await using stack = new AsyncDisposableStack();
    stack.defer(() => server.configure("synchronous_standby_names", ""));
    await server.configure("synchronous_standby_names", "absent");
    const cancel = `SELECT count(pg_cancel_backend(pid))::int FROM pg_stat_activity
      WHERE wait_event = 'SyncRep' AND query ~ '${setup.schema}".write_(flat|routed)'`;
    // The setting takes effect once the checkpointer has read it.
    await server.query("CHECKPOINT");
    seen.notifications.length = 0;
    const ending = write(writer, putOp(`task/job//t/${handle.id}`, kvs[0].value)).catch(({ code }) => code);
    const isNotified = async () => {
      await valueOf(cancel);
      assert.ok(seen.notifications.some(({ payload }) => Buffer.from(payload.slice(1), "base64").includes("real")));
    };
    await eventually("the caller is notified", isNotified, WITHIN);
    assert.ok(seen.notifications.every(({ payload }) => !payload.startsWith("=")));
    const reading = `SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ '${setup.schema}".(read|changes)'`;
    await until(async () => assert.notDeepEqual(await server.query(reading), []));
    assert.deepEqual([await ending, isSettled], ["OUTCOME_UNKNOWN", false]);
    await server.configure("synchronous_standby_names", "");
    assert.equal(await result, "real");
  });

  test("a result comes with its whole stream and its published values, whatever its size", async (t) => {
    const [seen, setup] = [traffic(t), await pair(t)];
    setup.handler = async (size, task) => {
      for (const n of [1, 2, 3]) await task.append("log", n);
      await task.publish("state", "last");
      return "x".repeat(size);
    };
    for (const size of [1, 3_000, 7_900, 200_000]) {
      const handle = await setup.type.submit(size);
      const [result, streamed] = [handle.result(LIMIT), Array.fromAsync(handle.stream("log"))];
      assert.equal((await result).length, size);
      assert.equal(await handle.published("state", { timeoutMs: 0 }), "last");
      for (const chunks of [await streamed, await Array.fromAsync(handle.stream("log"))])
        assert.equal(chunks.length, 3);
    }
    assert.ok(seen.notifications.every(({ payload }) => payload.length < 7_000));
  });

  test("lost, repeated and reordered notifications lose and repeat nothing", async (t) => {
    const [seen, setup, runs] = [traffic(t), await pair(t), []];
    setup.handler = (n) => (runs.push(n), n);
    let count = 0;
    seen.drops = ({ channel, payload }) => {
      if (!channel.startsWith("quorate_secret_") || count++ % 3 > 0) return false;
      // Every second one of these is lost, and the others arrive late and twice.
      const resend = () => server.query("SELECT pg_notify($1, $2)", [channel, payload]).catch(() => undefined);
      if (count % 2 === 0 && count < 40) void resend().then(resend);
      return true;
    };
    const inputs = Array.from({ length: 24 }, (_, n) => n);
    const call = async (lane) => {
      for (const n of inputs.filter((each) => each % 6 === lane)) assert.equal(await run(setup.type, n), n);
    };
    await Promise.all([0, 1, 2, 3, 4, 5].map(call));
    assert.deepEqual(
      runs.toSorted((a, b) => a - b),
      inputs,
    );
  });

  test("a watch of any width is notified, and no other client", async (t) => {
    const [seen, schema] = [traffic(t), newSchema()];
    const [writer, bystander] = [await connect(t, schema), await connect(t, schema)];
    await Promise.all(
      ["task/job//t/2", "task/job//p/", "task/other//t/"].map((key) => watchPrefix(bystander, key).ready),
    );
    await untilRegistered(bystander);
    const many = Array.from({ length: 100 }, (_, n) => `task/job//t/1${n === 99 ? "" : `/${n}`}`);
    for (const prefixes of [["task/job//t/1"], ["task/job//t"], ["task/job/"], ["task/"], ["t"], many]) {
      await using watcher = await open(server.connectionString, { schema, ...NO_POLLS });
      const watches = prefixes.map((prefix) => watchPrefix(watcher, prefix));
      await Promise.all([untilRegistered(watcher), ...watches.map(({ ready }) => ready)]);
      await write(writer, putOp("task/job//t/1", "x".repeat(100)));
      await write(writer, putOp("task/job//t/1", "x".repeat(20_000)));
      await write(writer, deleteOp("task/job//t/1", "task/job//t/10"));
      assert.deepEqual(
        (await take(watches.at(-1), 3)).map(({ type }) => type),
        ["put", "put", "delete"],
      );
    }
    const own = await valueOf(`SELECT min(channel) FROM ${schema}.interest WHERE listener = $1`, [
      bystander.store.routing.listener,
    ]);
    assert.deepEqual(
      seen.notifications.filter(({ channel }) => channel === own || channel === schemaNamed(schema).channel),
      [],
    );
  });

  test("the registrations of ended sessions disappear, and a listener that was killed registers again", async (t) => {
    const schema = newSchema();
    const [writer, watcher, leaver] = [
      await connect(t, schema),
      await connect(t, schema, NO_POLLS),
      await connect(t, schema),
    ];
    const watch = watchPrefix(watcher, "task/job//t/");
    watchPrefix(leaver, "task/job//t/");
    await Promise.all([watcher, leaver].map(untilRegistered));
    const first = watcher.store.routing.listener;
    await leaver.close();
    await server.query(`SELECT pg_terminate_backend(pid, 10000) FROM pg_locks
      WHERE locktype = 'advisory' AND (classid::bigint << 32 | objid::bigint) = ${first}`);
    await write(writer, putOp("task/job//t/1", ""));
    await until(async () => {
      await writer.store.routing.check(newContext(writer));
      const rows = await server.query(`SELECT listener FROM ${schema}.interest`);
      assert.deepEqual(rows, [{ listener: String(watcher.store.routing.listener) }]);
      assert.notEqual(watcher.store.routing.listener, first);
    });
    await write(writer, putOp("task/job//t/2", ""));
    assert.equal((await take(watch, 2)).length, 2);
  });

  test("a listenUrl whose role has no access makes all writers broadcast", async (t) => {
    using warnings = warningsWith("QUORATE_POSTGRES");
    const schema = newSchema();
    const [writer, watcher] = [
      await connect(t, schema),
      await connect(t, schema, { ...NO_POLLS, listenUrl: urlOf("outsider") }),
    ];
    const watch = watchPrefix(watcher, "task/job//t/");
    await until(async () => assert.ok(await valueOf(`SELECT is_called FROM ${schema}.broadcast_until`)));
    await write(writer, putOp("task/job//t/1", ""));
    await take(watch, 1);
    assert.match(warnings.messages.join(), /cannot register its watches.*migrate --grant/);
  });

  test("a client that may not migrate runs on version 5, and follows an upgrade and a restore of version 5", async (t) => {
    using warnings = warningsWith("QUORATE_POSTGRES");
    const schema = newSchema();
    const install = `CREATE SCHEMA ${schema}; ${releasedSql(schemaNamed(schema), 0, 5)}
      GRANT USAGE ON SCHEMA ${schema} TO app; GRANT ALL ON ALL TABLES IN SCHEMA ${schema} TO app;`;
    await server.query(install);
    const [caller, worker] = [await connect(t, schema, {}, urlOf("app")), await connect(t, schema, {}, urlOf("app"))];
    assert.match(warnings.messages[0], /stays at version 5, which works but notifies every client.*quorate migrate/);
    const type = caller.tasks.type("job");
    worker.tasks.define("job", (input) => input).start();
    assert.deepEqual([await run(type, 1), caller.store.routing.isOn], [1, false]);

    await server.query(migrationScript(schemaNamed(schema)));
    assert.equal(await run(type, 2), 2);
    await endBroadcasts(server, [caller, worker]);
    await untilSubscribed(server, caller, type);

    const restore = () => server.query(`DROP SCHEMA ${schema} CASCADE; ${install}`);
    await eventually("no deadlock has stopped the restore", restore, WITHIN);
    await write(caller, putOp("task/other//t/1", ""));
    assert.deepEqual([await run(type, 3), caller.store.routing.isOn], [3, false]);
  });

  test("running clients are notified again after a dump has been restored", async (t) => {
    const setup = await pair(t);
    const { schema, caller } = setup;
    const dump = await output(server.program("pg_dump"), [`--schema=${schema}`, server.connectionString]);
    const watcher = await connect(t, schema, NO_POLLS);
    const earlier = watchPrefix(watcher, "task/other//t/");
    await untilRegistered(watcher);
    const first = watcher.store.routing.listener;
    const args = ["--no-psqlrc", "--set=ON_ERROR_STOP=1", "--single-transaction", server.connectionString];
    const restore = () => output(server.program("psql"), args, { input: `DROP SCHEMA ${schema} CASCADE;\n${dump}` });
    await eventually("no deadlock has stopped the restore", restore, WITHIN);
    await assert.rejects(take(earlier, 1), { code: "COMPACTED" });
    const watch = watchPrefix(watcher, "task/other//t/");
    await Promise.all([watch.ready, untilRegistered(watcher)]);
    assert.notEqual(watcher.store.routing.listener, first);
    await write(caller, putOp("task/other//t/1", ""));
    await take(watch, 1);
  });

  for (const name of ["header", "find_recipients", "notify_recipients"]) {
    test(`a failure of ${name} is an unknown outcome, and the write is not repeated`, async (t) => {
      const schema = newSchema();
      const [writer, watcher] = [await connect(t, schema), await connect(t, schema, NO_POLLS)];
      await watchPrefix(watcher, "task/").ready;
      await untilRegistered(watcher);
      const sql = await valueOf(`SELECT pg_get_functiondef('${schema}.${name}'::regproc)`);
      for (const fault of [sql.replace("BEGIN", "BEGIN PERFORM 1 / 0;"), `DROP FUNCTION ${schema}.${name}`]) {
        await server.query(fault);
        for (const others of [[], [deleteOp("task/job//m/", "task/job//m0")]]) {
          const key = `task/job//t/${randomUUID()}`;
          await assert.rejects(write(writer, putOp(key, ""), ...others), { code: "OUTCOME_UNKNOWN" });
          assert.equal(await valueOf(`SELECT version::int FROM ${schema}.kv WHERE key = $1`, [key]), 1);
        }
      }
    });
  }
});
