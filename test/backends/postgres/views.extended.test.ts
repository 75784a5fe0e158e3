/** The views of tasks, locks and workers. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { structured } from "../../../src/client/codec/index.ts";
import { STATE_OF } from "../../../src/work/tasks/format/stage.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { until } from "./clients.ts";
import { openSchema, WAIT } from "./inbox-fixture.ts";
import { assertAgrees } from "./views-support.ts";

const HOUR = 3_600_000;
const ODD = "/é 😀%41'\"\\u0000\\é/t/\n~";
const VIEWS = ["tasks", "locks", "workers"];

describe("the views", { skip: missing(POSTGRES) }, () => {
  let server;
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server?.stop());
  const open = async (t, url = server.connectionString) => {
    const opened = await openSchema(t, url);
    const read = async (view, rest = "") =>
      (await opened.pool.query(`SELECT * FROM ${opened.schema}.inspect_${view} ${rest}`)).rows;
    return { ...opened, read };
  };

  test("agree with status() in every stage, and with workers()", async (t) => {
    const { q, read } = await open(t);
    const type = q.tasks.type(ODD, { retry: () => HOUR, perKey: { concurrency: 1 } });
    const release = Promise.withResolvers();
    using _ = { [Symbol.dispose]: release.resolve };
    const handler = async (input, task) => {
      if (input.action === "fail") throw new Error(ODD);
      if (input.action === "run") await release.promise;
      if (input.action === "sleep") await task.sleep("nap", HOUR);
      if (input.action === "call") await task.call(ODD, q.tasks.type("child"), 1);
      if (input.action === "receive") await task.receive(ODD);
      if (input.action === "many") await Promise.all(Array.from({ length: 17 }, (_, n) => task.receive(`m${n}`)));
      return input;
    };
    const worker = type.work(handler, { concurrency: 4 });
    const reach = async (stage, action, options = {}, data = ODD) => {
      const handle = await type.submit({ action, data }, options);
      await until(async () => assert.equal((await handle.status()).stage, stage));
      return handle;
    };
    const compare = async () => {
      const rows = await read("tasks");
      for (const row of rows) await assertAgrees(q, row);
      return rows;
    };
    const key = `${ODD}\0`;
    const running = await reach("running", "run", { key, id: ODD });
    for (const priority of [1, 5, 9]) await reach("blockedByKey", "", { key, priority });
    await reach("blockedByDependencies", "", { after: [running] });
    await reach("delayed", "", { delayMs: HOUR, key });
    await (await reach("delayed", "", { delayMs: HOUR })).cancel();
    await reach("backingOff", "fail");
    for (const data of [ODD, "é".repeat(1_000), "é".repeat(700_000)]) {
      await reach("done", "", {}, data);
      await reach("failed", "fail", { attempts: 1 }, data);
      await reach("delayed", "", { delayMs: HOUR }, data);
    }
    const [one, other, many] = await Promise.all(
      ["receive", "receive", "many", "sleep", "call"].map((action) => reach("suspended", action)),
    );
    await until(async () => assert.ok((await running.status({ details: true })).worker.startedAt));
    const rows = await compare();
    assert.equal(rows.length, 23);
    assert.deepEqual(new Set(rows.map(({ stage }) => stage)), new Set(Object.keys(STATE_OF)));
    const [{ lastSeenAt, startedAt, ...info }] = await q.workers();
    const [{ last_seen_at, started_at, ...shown }, ...others] = await read("workers");
    assert.deepEqual([shown, others], [{ ...info, pid: String(info.pid), concurrency: "4", running: "1" }, []]);
    assert.ok(Math.abs(started_at - startedAt) <= 1 && Math.abs(last_seen_at - lastSeenAt) < 60_000);

    release.resolve();
    await worker.drain();
    await Promise.all([one.send(ODD, 1), other.send("unawaited", 1), many.send("m16", 1)]);
    await q.tasks.type("child").cancelAll();
    assert.equal((await compare()).filter(({ stage }) => stage === "suspended").length, 2);
  });

  test("show the holders and waiters of locks", async (t) => {
    const { q, read } = await open(t);
    const [lock, both] = [q.lock(ODD, { label: ODD }), q.readWriteLock(ODD)];
    const held = await lock.acquire();
    for (const [at, side] of [lock, both.read, both.read, both.write, both.read].entries()) {
      side.acquire().catch(() => undefined);
      await until(async () => assert.equal((await read("locks")).length, at + 2));
    }
    const rows = await read("locks", "ORDER BY fence");
    assert.deepEqual(
      rows.map(({ mode, holds }) => `${mode} ${holds}`),
      ["exclusive true", "exclusive false", "read true", "read true", "write false", "read false"],
    );
    assert.deepEqual([rows[0].name, rows[0].label, BigInt(rows[0].fence)], [ODD, ODD, held.fence]);
  });

  test("tolerate values that PostgreSQL cannot hold, missing chunks and foreign keys", async (t) => {
    const { q, read, pool, schema } = await open(t);
    const type = q.tasks.define("t", (input) => input);
    const worker = type.start();
    await (await type.submit("\0\ud800\\u0000😀", { id: "a\0" })).result(WAIT);
    await worker.drain();
    await type.submit("x".repeat(600_000), { id: "b" });
    await q.tasks.type("u", { codec: structured() }).submit(1n);
    await pool.query(`DELETE FROM ${schema}.kv WHERE key LIKE 'task/t//b/%/0001'`);
    const [odd, partial, encoded] = await read("tasks", "ORDER BY store_key");
    assert.deepEqual([odd.id, odd.input, odd.result], ["a\\000", "\ufffd\ufffd\\u0000😀", odd.input]);
    assert.deepEqual([partial.stage, partial.input, Object.keys(encoded.input)], ["ready", null, ["$quorate.text"]]);

    const fields =
      "lane priority token dueMs waits reason errors key hidden attempts apart history input chunks submittedAt pid host".split(
        " ",
      );
    const records = [
      "1e999",
      "-1",
      "null",
      '["\\n"]',
      '{"count":1e15,"token":"a"}',
      '"\\u005c"',
      '"\\\xff"',
      "9007199254740991",
    ].flatMap((value) =>
      fields.flatMap((field) => ["open", "done"].map((state) => `{"state":"${state}","${field}":${value}}`)),
    );
    const values = ["", "\xff\0", "1", "[".repeat(100_000), ...records].map((value) => Buffer.from(value, "latin1"));
    const prefixes = [
      "task/",
      "task///t/",
      "lock/\xff//",
      "rw/",
      ...["t/", "t/%\xff%00", "n/done/", "r/", "j/", "u/", "worker/"].map((path) => `task/\xff//${path}`),
    ];
    await pool.query(
      `INSERT INTO ${schema}.kv SELECT prefix || n::text::bytea, 1, 1, 1, (SELECT max(id) FROM ${schema}.lease), value
       FROM unnest($1::bytea[]) prefix, unnest($2::bytea[]) WITH ORDINALITY v (value, n)`,
      [prefixes.map((prefix) => Buffer.from(prefix, "latin1")), values],
    );
    for (const view of VIEWS) assert.ok((await read(view)).length >= values.length);
  });

  test("show every task in a LATIN1 database", async (t) => {
    await server.query("CREATE DATABASE latin TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'");
    await server.query("ALTER DATABASE latin SET standard_conforming_strings = off");
    const { q, read } = await open(t, server.connectionString.replace(/postgres$/, "latin"));
    await q.tasks.type("é").submit("€", { id: "€", key: "€" });
    const [{ type, id, stage, input }] = await read("tasks");
    assert.deepEqual([type, id, stage, input], ["é", "\\342\\202\\254", "blockedByKey", null]);
  });

  test("visit a bounded number of rows per task, whatever the statistics", async (t) => {
    const { q, pool, schema } = await open(t);
    await pool.query(`VACUUM ANALYZE ${schema}.kv`);
    await q.tasks.type("t").submitAll(Array.from({ length: 2_000 }, (_, input) => ({ input, key: `k${input}` })));
    const visited = (node) =>
      (node.Plans ?? []).reduce(
        (sum, child) => sum + visited(child),
        node["Relation Name"]
          ? node["Actual Loops"] * (node["Actual Rows"] + (node["Rows Removed by Filter"] ?? 0))
          : 0,
      );
    for (let round = 0; round < 2; round++) {
      for (const [filter, limit] of [
        ["true", 20_000],
        ["store_key = 'task/t//t/1'", 10],
      ]) {
        const { rows } = await pool.query(
          `EXPLAIN (ANALYZE, FORMAT JSON) SELECT * FROM ${schema}.inspect_tasks WHERE ${filter}`,
        );
        const count = visited(rows[0]["QUERY PLAN"][0].Plan);
        assert.ok(count < limit, `${count} rows`);
      }
      await pool.query(`ANALYZE ${schema}.kv`);
    }
  });

  test("refuse writes, and need only SELECT, also on a standby", async (t) => {
    await server.query("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC");
    const { q, schema } = await open(t);
    const type = q.tasks.define("t", () => 1);
    type.start();
    await type.submit(1, { id: ODD, key: ODD, delayMs: HOUR });
    await q.lock("l").acquire();
    await until(async () => assert.equal(await type.workerCount(), 1));
    const names = VIEWS.map((view) => `${schema}.inspect_${view}`);
    for (const name of names) await assert.rejects(server.query(`DELETE FROM ${name}`), { code: "55000" });
    await server.query(
      `CREATE ROLE reader LOGIN; GRANT USAGE ON SCHEMA ${schema} TO reader; GRANT SELECT ON ${names.join()} TO reader`,
    );
    await using stack = new AsyncDisposableStack();
    const standby = stack.adopt(await server.startStandby("standby"), (started) => started.stop());
    const connectionString = standby.connectionString.replace(/\/\/\w+@/, "//reader@");
    const reader = stack.adopt(
      new pg.Pool({ connectionString }).on("error", () => undefined),
      (pool) => pool.end(),
    );
    for (const name of names) await until(async () => assert.equal((await reader.query(`TABLE ${name}`)).rowCount, 1));
    await assert.rejects(reader.query(`TABLE ${schema}.kv`), { code: "42501" });
  });
});
