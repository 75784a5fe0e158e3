/** The client commands, `quorate migrate` and the dashboard on PostgreSQL. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { SCHEMA_VERSION } from "../../../src/backends/postgres/sql/migrations.ts";
import { createDashboard } from "../../../src/dashboard/server/index.ts";
import { connect as connectCluster } from "../../../src/index.ts";
import { quorate, RunningCommand } from "../../cli/command.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { cli, fails, succeeds } from "./run-cli.ts";

const PATIENT = { timeoutMs: 60_000, connectTimeoutMs: 60_000 };

describe("the CLI on PostgreSQL", { skip: missing(POSTGRES), timeout: 400_000, concurrency: 4 }, () => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-postgres-cli-"));
  let server;
  let pool;
  const inSchema = (schema) => ({ QUORATE_ENDPOINTS: server.connectionString, QUORATE_SCHEMA: schema });
  const urlOf = (user, database = "postgres") => `postgres://${user}@127.0.0.1:${server.port}/${database}`;
  const hasSchema = async (name) =>
    (await pool.query("SELECT FROM pg_namespace WHERE nspname = $1", [name])).rowCount === 1;
  before(async () => {
    server = await PostgresServer.start();
    pool = server.pool();
  });
  after(async () => {
    RunningCommand.killAll();
    await pool?.end();
    await server?.stop();
    rmSync(folder, { recursive: true, force: true });
  });

  test("the key, lease and endpoint commands print what they print on a cluster", async () => {
    const run = (line, input) => succeeds(line, inSchema("keys"), input);
    assert.equal(await run("put a 1"), "OK\n");
    assert.equal(await run("put a 2 --prev-kv"), "OK\na\n1\n");
    assert.equal(await run("get a --rev 2"), "a\n1\n");
    assert.equal(JSON.parse(await run("get a -w json")).kvs[0].mod_revision, 3);
    assert.equal(await run("txn", 'value("a") = "2"\n\nput b 3\nget a\n\n'), "SUCCESS\n\nOK\n\na\n2\n");
    assert.equal(await run("del b"), "1\n");
    assert.equal(await run("compaction 3"), "compacted revision 3\n");
    await fails(1, /compacted/, "get a --rev 2", inSchema("keys"));

    const id = "ffffffffffffff01";
    assert.equal(await run(`lease grant 600 --id ${id}`), `lease ${id} granted with TTL(600s)\n`);
    await run(`put c 4 --lease ${id}`);
    assert.equal(await run("lease list"), `found 1 leases\n${id}\n`);
    assert.match(await run(`lease timetolive ${id} --keys`), /TTL\(600s\), remaining\(\d+s\), attached keys\(\[c\]\)/);
    assert.equal(await run(`lease keep-alive ${id} --once`), `lease ${id} keepalived with TTL(600)\n`);
    assert.equal(await run(`lease revoke ${id} -w json`), "{}\n");
    assert.equal(await run(`lease timetolive ${id}`), `lease ${id} already expired\n`);
    assert.equal(await run("get c"), "");

    assert.match(await run("endpoint health"), /^postgres:\/\/\*\*\*@127.0.0.1:\d+\/postgres is healthy/);
    assert.match(await run("endpoint status"), /, PostgreSQL \d+\.\d+, \d+ kB, true, false, 1, 7, 7, $/m);
    assert.match(await run("version"), /postgres PostgreSQL \d+\.\d+\n$/);
  });

  test("the commands for counters, queues, tasks, schedules, files and transactions work", async () => {
    const run = (line) => succeeds(line, inSchema("work"));
    assert.equal(await run("counter add hits 2"), "2\n");
    await run("queue send mail hello");
    assert.match(await run("queue list"), /mail/);
    await run("queue pause mail");
    await run("queue resume mail");
    assert.match(await run("queue receive mail"), /hello/);
    await run("task submit report 1 --id one");
    assert.match(await run("task list report"), /one/);
    await run("task cancel report one");
    assert.match(await run("task status report one"), /cancel/);
    await run("schedule add nightly --every 24h --task report");
    assert.match(await run("schedule list"), /nightly/);
    const [source, copy] = [join(folder, "source"), join(folder, "copy")];
    writeFileSync(source, "contents");
    await run(`files put docs a.txt ${source} --storage ${folder}`);
    await run(`files get docs a.txt ${copy} --storage ${folder}`);
    assert.equal(readFileSync(copy, "utf8"), "contents");
    for (const line of ["workers", "services list", "txn list", "saga list"]) await run(line);
  });

  test("lock, worker and watch run as processes, which exit when they are done", async () => {
    const env = { ...inSchema("processes"), QUORATE_COMMAND_TIMEOUT: "1m" };
    await using q = await connect(server.connectionString, { ...PATIENT, schema: "processes" });
    const handlers = join(folder, "handlers.mjs");
    writeFileSync(handlers, "export default { double: async (n) => 2 * n };");
    const worker = new RunningCommand(["worker", handlers, "--ttl", "2m"], { env });
    await q.kv.put("seen", "yes");
    const watch = new RunningCommand(["watch", "seen", "--rev", "1"], { env });
    const locked = await quorate(["lock", "a", "--ttl", "2m", "--", "sh", "-c", "echo $QUORATE_FENCE; exit 7"], {
      env,
    });
    assert.equal(locked.code, 7, locked.stderr);
    assert.ok(BigInt(locked.stdout) > 1n);
    assert.equal(await (await q.tasks.type("double").submit(21)).result({ timeoutMs: 120_000 }), 42);
    await watch.waitForOutput(/PUT\nseen\nyes/);
    for (const command of [worker, watch]) command.signal("SIGTERM");
    assert.equal((await worker.ended()).code, 0);
  });

  test("the schema comes from --schema, then the URL or QUORATE_SCHEMA, and connect() reads the URL too", async () => {
    const url = `${server.connectionString.replace("postgres:", "postgresql:")}?schema=From%20URL`;
    await succeeds(["put", "k", "url", "--endpoints", url], { QUORATE_SCHEMA: "unused" });
    await succeeds(["--schema", "from_flag", "put", "k", "flag", "--endpoints", url]);
    const configured = server.pool({ connectionString: url });
    for (const [target, options, value] of [
      [url, {}, "url"],
      [configured, {}, "url"],
      [url, { schema: "from_flag" }, "flag"],
    ]) {
      await using q = await connect(target, { ...PATIENT, ...options });
      assert.equal((await q.kv.get("k")).value, value);
    }
    await configured.end();
    assert.equal(await hasSchema("unused"), false);
    await fails(2, /--schema is "pg_x"/, "get k --schema pg_x", inSchema("a"));
    await fails(2, /schema is ""/, `get k --endpoints ${server.connectionString}?schema=`);
    await fails(2, /--schema applies only to PostgreSQL/, `get k --schema a --endpoints 127.0.0.1:${server.port}`);
  });

  test("a command that needs a cluster says why, before it connects", async () => {
    for (const [line, reason] of [
      ["member list", /"member list" is not supported on PostgreSQL: it has no members/],
      ["move-leader 1", /no members/],
      ["endpoint hashkv", /no members/],
      ["endpoint status --cluster", /--cluster is not supported on PostgreSQL/],
      ["user add a:b", /PostgreSQL's own roles/],
      ["role list", /PostgreSQL's own roles/],
      ["auth enable", /PostgreSQL's own roles/],
      ["alarm list", /no alarms/],
      [`snapshot save ${folder}/snapshot`, /use quorate backup/],
    ]) {
      await fails(2, reason, line, inSchema("untouched"));
    }
    assert.equal(await hasSchema("untouched"), false);
  });

  test("no error shows the password", async () => {
    const closed = `127.0.0.1:${await freePort()}`;
    const url = `postgres://app:s3cret@${closed}/shop?password=s3cret`;
    for (const [code, pattern, line] of [
      [1, /ECONNREFUSED/, `get k --endpoints ${url}`],
      [1, /is unhealthy.*ECONNREFUSED/, `endpoint health --endpoints ${url}`],
      [1, /ECONNREFUSED/, `version --endpoints ${url}`],
      [1, /ECONNREFUSED/, `backup ${folder}/none --endpoints ${url}`],
      [1, /ECONNREFUSED/, `migrate --endpoints ${url}`],
      [69, /ECONNREFUSED/, `lock a --endpoints ${url}`],
      [1, /role "nobody" does not exist/, `get k --endpoints ${urlOf("nobody:s3cret")}`],
      [2, /percent-encode/, `get k --endpoints postgres://127.0.0.1:${server.port}/s3cret@${closed}/shop`],
      [2, /percent-encode/, `get k --endpoints postgres://app:s3#cret@${closed}/shop`],
      [2, /too many arguments/, `lease list ${url}`],
    ]) {
      assert.doesNotMatch(await fails(code, pattern, line), /s3|cret/);
    }
    const namesTheImport = ({ message }) => message.includes('"quorate/postgres"') && !message.includes("s3cret");
    await assert.rejects(connectCluster(url), namesTheImport);
    assert.throws(() => createDashboard({ endpoints: url }), namesTheImport);
  });

  test("--user, QUORATE_PASSWORD and the TLS flags are applied", async () => {
    const password = "p@ss w/rd&#+%:ü";
    await pool.query(`CREATE ROLE careful LOGIN SUPERUSER PASSWORD '${password}'`);
    const { hba_file: rules } = (await pool.query("SHOW hba_file")).rows[0];
    writeFileSync(rules, `host all careful 127.0.0.1/32 scram-sha-256\n${readFileSync(rules, "utf8")}`);
    await pool.query("SELECT pg_reload_conf()");
    const env = { QUORATE_ENDPOINTS: `${urlOf("careful:wrong")}?schema=login` };
    await eventually(
      "the password is checked",
      async () => assert.match((await cli("get k", env)).stderr, /password/),
      { withinMs: 60_000 },
    );
    await succeeds("get k", { ...env, QUORATE_PASSWORD: password });
    await succeeds(["get", "k", "--user", `careful:${password}`], inSchema("login"));
    await fails(1, /password/, "get k --user careful --password wrong", inSchema("login"));
    await fails(1, /does not support SSL/, "get k --insecure-skip-tls-verify", inSchema("login"));
  });

  test("a failed login names whitespace in PGPASSWORD, unless another password is used", async () => {
    await pool.query("CREATE ROLE spaced LOGIN SUPERUSER PASSWORD 'right'");
    const { hba_file: rules } = (await pool.query("SHOW hba_file")).rows[0];
    writeFileSync(rules, `host all spaced 127.0.0.1/32 scram-sha-256\n${readFileSync(rules, "utf8")}`);
    await pool.query("SELECT pg_reload_conf()");
    const env = { PGPASSWORD: "right\r" };
    const login = async (user) =>
      (await quorate(["get", "k", "--endpoints", `${urlOf(user)}?schema=spaced`], { env })).stderr;
    const isNamed = async () => assert.match(await login("spaced"), /ends with a carriage return/);
    await eventually("the CR is named", isNamed, { withinMs: 60_000 });
    assert.match(await login("spaced:wrong"), /^(?!.*carriage return).*password/);
  });

  test("migrate creates the schema once", async () => {
    const env = inSchema("migrated");
    await fails(2, /the role "absent" does not exist/, "migrate --grant absent", env);
    assert.equal(await succeeds("migrate", env), `schema "migrated" is at version ${SCHEMA_VERSION} (created)\n`);
    assert.equal(await succeeds("migrate", env), `schema "migrated" is at version ${SCHEMA_VERSION} (up to date)\n`);
    await pool.query("CREATE ROLE latecomer LOGIN");
    assert.match(await succeeds("migrate --grant latecomer", env), /granted access to "latecomer"/);
    await succeeds("put a 1 --user latecomer", env);
    await fails(2, /migrate needs PostgreSQL/, "migrate");
  });

  test("migrate --print needs neither a server nor pg", async () => {
    const hook = `import { registerHooks } from "node:module";
      registerHooks({ resolve: (name, context, next) => next(name === "pg" ? "not-installed" : name, context) });`;
    writeFileSync(join(folder, "without-pg.mjs"), hook);
    const env = { NODE_OPTIONS: `--import=${join(folder, "without-pg.mjs")}` };
    const printed = await quorate(["migrate", "--print"], { env, cwd: folder });
    assert.match(printed.stdout, /CREATE SCHEMA "quorate"/);
    const unreachable = `postgres://app:s3cret@127.0.0.1:${await freePort()}/shop?schema=jobs`;
    assert.match(await succeeds(`migrate --print --endpoints ${unreachable}`), /CREATE SCHEMA "jobs"/);
  });

  test("the printed SQL can be repeated, and its grants are enough and cover no other table", async () => {
    const [schema, role] = [`it's "odd"\\`, 'App "1"'];
    const quoted = (name) => `"${name.replaceAll('"', '""')}"`;
    await pool.query(`CREATE ROLE ${quoted(role)} LOGIN; CREATE ROLE migrator LOGIN`);
    await pool.query("CREATE DATABASE locked_down OWNER migrator");
    const admin = server.pool({ connectionString: urlOf("migrator", "locked_down") });
    await admin.query("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC");
    await admin.query("REVOKE TEMPORARY ON DATABASE locked_down FROM PUBLIC");
    const url = urlOf(encodeURIComponent(role), "locked_down");
    const env = { QUORATE_ENDPOINTS: url, QUORATE_SCHEMA: schema };
    await fails(1, /quorate migrate --print/, "put a 1", env);

    await admin.query(await succeeds(["migrate", "--print", "--schema", schema]));
    await fails(1, /permission denied.*migrate --grant/, "put a 1", env);
    await admin.query(`CREATE TABLE ${quoted(schema)}.salaries (amount int)`);
    const script = await succeeds(["migrate", "--print", "--schema", schema, "--grant", role]);
    await admin.query(script);
    await succeeds("put a 1", env);
    await admin.query(script);
    assert.equal(await succeeds("get a", env), "a\n1\n");
    const { rows: withheld } = await admin.query(
      `SELECT relname AS name FROM pg_class WHERE relnamespace = $2::text::regnamespace AND relkind IN ('r', 'v')
         AND NOT has_table_privilege($1, oid, 'SELECT')
       UNION ALL SELECT proname FROM pg_proc WHERE pronamespace = $2::text::regnamespace
         AND NOT has_function_privilege($1, oid, 'EXECUTE')`,
      [role, quoted(schema)],
    );
    // A trigger runs without a privilege on its function, which the submission with `unique` below shows.
    assert.deepEqual(withheld, [{ name: "salaries" }, { name: "stamp_relay" }]);
    await admin.end();

    await using q = await connect(url, { ...PATIENT, schema, sessionTtlMs: 120_000 });
    const double = q.tasks.define("double", async (n) => 2 * n);
    await using _worker = double.start();
    assert.equal(await (await double.submit(4)).result({ timeoutMs: 120_000 }), 8);
    const own = server.pool({ connectionString: url });
    const client = await own.connect();
    const submitted = await q.lock("a").run(async (lock) => {
      await client.query("BEGIN");
      const tx = q.inTransaction(client);
      await tx.guard(lock);
      await client.query(`SELECT ${quoted(schema)}.submit('double', '6', 'from SQL')`);
      const task = await tx.submit(double, 5);
      const relay = await tx.submit(double, 7, { unique: { key: "seven", until: "finished" } });
      await client.query("COMMIT");
      return [task, double.handle("from SQL"), relay];
    });
    client.release();
    await own.end();
    const [plain, fromSql, { id }] = await Promise.all(submitted.map((task) => task.result({ timeoutMs: 120_000 })));
    assert.deepEqual([plain, fromSql, await double.handle(id).result({ timeoutMs: 120_000 })], [10, 12, 14]);
    await pool.query("CREATE ROLE bystander");
    await fails(1, /cannot grant access to "bystander": connect as the owner/, "migrate --grant bystander", env);
    const file = join(folder, "granted.jsonl");
    for (const line of ["endpoint status", "lease list", "compaction 3", `backup ${file}`, `restore ${file} --merge`])
      await succeeds(line, env);
  });
});
