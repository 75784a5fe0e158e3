/** The manual's advice on copies of a production database, and on resetting the store between tests. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { read } from "../../manual/page.ts";
import { eventually } from "../../support/eventually.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { exercise, LIMIT, open } from "./clients.ts";
import { PAGE, projectOfPage } from "./hosted-page.ts";

const DUMP = `pg_dump ${/A dump with `(.+?)`/.exec(read(PAGE))[1]} "$DATABASE_URL"`;
const project = projectOfPage();
const load = (file, query = "") => import(`${pathToFileURL(join(project, file)).href}?${query}`);

describe("copies and resets", { skip: missingPostgres("postgres") }, () => {
  let server;
  const urlOf = (database) => server.connectionString.replace(/postgres$/, database);
  before(async () => {
    server = await PostgresServer.start();
    await server.query("CREATE DATABASE production");
    await using q = await open(urlOf("production"), { schema: "quorate" });
    await q.tasks.type("mail").submit("submitted");
    await q.schedules.put("digest", { everyMs: 1_000, task: "mail", input: "scheduled", bounds: { maxRuns: 1 } });
  });
  after(() => server?.stop());

  /** A copy of the files, as a provider's branch is. */
  const branch = (name) => server.query(`CREATE DATABASE ${name} TEMPLATE production`);
  const restoreOf = (command) => async (name) => {
    await server.query(`CREATE DATABASE ${name}`);
    const env = {
      PATH: `${dirname(server.program("psql"))}:${process.env["PATH"]}`,
      DATABASE_URL: urlOf("production"),
    };
    const input = execFileSync("sh", ["-c", command], { env });
    execFileSync("psql", ["-q", "-v", "ON_ERROR_STOP=1", urlOf(name)], { env, input });
  };
  const restore = restoreOf('pg_dump "$DATABASE_URL"');
  const COPIED = ["scheduled", "submitted"];

  for (const [at, [title, copy, appEnv, copied]] of (
    [
      ["a branch runs production's work under its schema", branch, "production", COPIED],
      ["a dump runs production's work under its schema", restore, "production", COPIED],
      ["a branch runs only its own work in a preview", branch, "preview", []],
      ["a dump runs only its own work without APP_ENV", restore, "", []],
      ["a dump without the store's rows runs only its own work", restoreOf(DUMP), "production", []],
    ] as const
  ).entries()) {
    test(title, async () => {
      await copy(`copy${at}`);
      Object.assign(process.env, { DATABASE_URL: urlOf(`copy${at}`), APP_ENV: appEnv, NODE_ENV: "production" });
      await using q = (await load("quorate.ts", at)).q;
      const inputs: string[] = [];
      const mail = q.tasks.define("mail", (input: string) => void inputs.push(input));
      await using _worker = mail.start();
      const stop = new AbortController();
      const scheduler = q.schedules.run({ signal: stop.signal });
      // It becomes due after production's task and schedule.
      await q.schedules.put("own", { everyMs: 1_000, task: mail, input: "own", bounds: { maxRuns: 1 } });
      const check = () => assert.deepEqual(inputs.toSorted(), ["own", ...copied]);
      await eventually("the tasks have run", check, { withinMs: LIMIT.timeoutMs });
      stop.abort();
      await scheduler;
      assert.equal((await Array.fromAsync(mail.list())).length, inputs.length);
    });
  }

  test("tests with their own schemas see nothing of each other, and leave nothing", {
    concurrency: true,
  }, async (t) => {
    const { testClient } = await load("test-client.ts");
    const pool = server.pool();
    t.after(() => pool.end());
    const run = (name) =>
      t.test(name, async (inner) => {
        const q = await testClient(inner, pool);
        await q.lock("same").acquire(LIMIT);
        const echo = q.tasks.define("echo", (input) => input);
        echo.start();
        assert.equal(await (await echo.submit(name, { id: "same" })).result(LIMIT), name);
      });
    await Promise.all([run("first"), run("beside it")]);
    await run("afterwards");
    assert.deepEqual(await server.query("SELECT nspname FROM pg_namespace WHERE nspname LIKE 'test%'"), []);
  });

  test("tables that were truncated without a client are an empty store for the next", async () => {
    {
      await using q = await open(server.connectionString, { schema: "truncated" });
      await q.kv.put("left", "over");
      await exercise(q);
    }
    const tables = await server.query("SELECT tablename FROM pg_tables WHERE schemaname = 'truncated'");
    await server.query(`TRUNCATE ${tables.map(({ tablename }) => `truncated.${tablename}`).join()} RESTART IDENTITY`);
    await using q = await open(server.connectionString, { schema: "truncated" });
    assert.deepEqual([await q.kv.get("left"), await exercise(q)], [null, 42]);
  });
});
