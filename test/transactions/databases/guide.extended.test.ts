/** Runs the manual's code that needs a database against real servers, and checks what it wrote. */
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import pg from "pg";
import { start } from "../../../src/index.ts";
import { codeOn, read } from "../../manual/page.ts";
import { createProject } from "../../manual/project.ts";
import { MARIADB, MariadbServer } from "../../support/mariadb-server.ts";
import { freeUrl } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";

/** Returns the page's code snippet that needs PostgreSQL, together with the client setup that snippets assume. */
function snippetOn(page: string): string {
  const [snippet, ...others] = codeOn(`docs/transactions/${page}`).filter(({ notRun }) => notRun !== "");
  assert.ok(snippet !== undefined && others.length === 0);
  return `import { connect } from "quorate";
await using q = await connect(process.env.QUORATE_ENDPOINTS);
${snippet.source.text}`;
}

test("database examples in the guide", { skip: missing(POSTGRES), timeout: 600_000 }, async (t) => {
  await using cleanup = new AsyncDisposableStack();
  const project = cleanup.adopt(createProject(), (path) => rmSync(path, { recursive: true }));
  const endpoints = await freeUrl();
  const q = cleanup.use(await start({ dataDir: join(project, "data"), listenClientUrls: [endpoints] }));
  const { connectionString } = cleanup.adopt(await PostgresServer.start(), (server) => server.stop());
  const orders = cleanup.adopt(new pg.Client({ connectionString }), (client) => client.end());
  await orders.connect();
  await orders.query("create table orders (id int, article int)");

  const run = (code: string, env: Record<string, string> = {}): Promise<string> => {
    const file = join(project, "main.ts");
    writeFileSync(file, code);
    return output(process.execPath, [file], {
      env: { QUORATE_ENDPOINTS: endpoints, POSTGRES_URL: connectionString, FORCE_COLOR: "0", ...env },
    });
  };
  const assertOneOrder = async (): Promise<void> =>
    assert.deepEqual((await orders.query("select id from orders")).rows, [{ id: 42 }]);
  t.beforeEach(async () => {
    await orders.query("delete from orders");
    await q.kv.delete("order/42");
  });

  for (const page of ["two-phase-commit.md", "http-participants.md"]) {
    await t.test(`the snippet in ${page} writes the order to both PostgreSQL and the key-value store`, async () => {
      await run(snippetOn(page), { ORDERS_SECRET: "a secret for this test only", PORT: new URL(await freeUrl()).port });
      await assertOneOrder();
      assert.equal((await q.kv.get("order/42"))?.value, "placed");
    });
  }

  await t.test("the sql-barrier.ts example ignores a repeated call", async () => {
    const program = read("examples/frameworks/sql-barrier.ts");
    await run(program);
    await run(program);
    await assertOneOrder();
  });

  await t.test(
    "the databases.ts example sells only the last item in stock, and the snippet in databases.md writes to both",
    { skip: missing(MARIADB) },
    async () => {
      const mariadb = cleanup.adopt(await MariadbServer.start(), (server) => server.stop());
      const stock = cleanup.adopt(mariadb.pool(), (pool) => pool.end());
      await stock.query("create table stock (article int primary key, pieces int)");
      await stock.query("insert into stock values (7, 1)");
      const { user, host, port, database } = mariadb.address;
      const env = { MARIADB_URL: `mysql://${user}@${host}:${port}/${database}` };
      const program = read("examples/frameworks/databases.ts");
      assert.equal(await run(program, env), "true\n");
      assert.equal(await run(program, env), "false\n");
      await assertOneOrder();
      assert.equal((await q.kv.get("order/42"))?.value, "placed");

      await orders.query("delete from orders");
      await stock.query("update stock set pieces = 5");
      await run(snippetOn("databases.md"), env);
      await assertOneOrder();
      assert.deepEqual((await stock.query("select pieces from stock"))[0], [{ pieces: 4 }]);
    },
  );
});
