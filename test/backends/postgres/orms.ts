/** Runs the manual's recipes for ORMs in child processes. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { connect } from "../../../src/backends/postgres/index.ts";
import { codeOn } from "../../manual/page.ts";
import { createProject } from "../../manual/project.ts";
import { fromNpm } from "../../support/install.ts";
import { Pgbouncer } from "../../support/pgbouncer.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { until } from "./inbox-fixture.ts";

export const QUERY_BUILDERS = fromNpm("Drizzle and Kysely", [
  "drizzle-orm@0.45.4",
  "kysely@0.29.10",
  "pg@8.23.1",
  "postgres@4.4.0",
]);
export const PRISMA = fromNpm("Prisma", ["prisma@7.10.1", "@prisma/client@7.10.1", "@prisma/adapter-pg@7.10.1"]);

/** Returns the code block of the page that contains `text`. */
export function recipe(page, text) {
  return codeOn(`docs/postgres/${page}`).find(({ source }) => source.text.includes(text)).source.text;
}

export const DRIZZLE_ON_POSTGRES_JS = recipe("orms.md", "drizzle-orm")
  .replace("drizzle-orm/node-postgres", "drizzle-orm/postgres-js")
  .replaceAll(/^db\.\$client\.on.*\n/gm, "");

/** Returns a recipe with its adapter as the function `sqlClient`. */
export function withAdapter(code) {
  return `${code}\nconst sqlClient = (trx) => ${/from\w+\(trx[^)]*\)/.exec(code)[0]};`;
}

/**
 * Returns code that continues a recipe, and tests its adapter further.
 * @param transaction the source of a function that runs its argument in the ORM's transaction
 */
export function adapterChecks(transaction) {
  return `
    const { default: assert } = await import("node:assert/strict");
    const inTransaction = (work) => (${transaction})((trx) => work(q.inTransaction(sqlClient(trx))));
    const failing = inTransaction(async (tx) => {
      await tx.submit(receipt, { invoice: 1 });
      throw new Error("rolled back");
    });
    await assert.rejects(failing, /rolled back/);
    const lost = await q.lock("lost").acquire();
    await lost.release();
    const fenced = inTransaction(async (tx) => {
      await tx.submit(receipt, { invoice: 2 });
      await tx.guard(lost);
    });
    await assert.rejects(fenced, { code: "FENCED" });
    for (const other of [db, undefined, "text"]) {
      assert.throws(() => sqlClient(other), { code: "INVALID_ARGUMENT", message: /trx is not a transaction/ });
    }
    await (${transaction})(async (trx) => assert.throws(() => q.inTransaction(trx), /fromDrizzle, fromKysely or fromPrisma/));
    // The next transaction gets the same connection, and a statement of the ended one would act in it.
    const ended = await inTransaction(async (tx) => tx);
    await inTransaction(() => assert.rejects(ended.submit(receipt, { invoice: 3 }), { code: "FAILED_PRECONDITION" }));
    const unlocked = await q.lock("unlocked").acquire();
    await inTransaction(() => assert.rejects(ended.guard(unlocked), { code: "FAILED_PRECONDITION" }));
    await q.kv.delete(unlocked.key);
    await assert.rejects(inTransaction((tx) => tx.guard(unlocked)), { code: "FENCED" });
    const paying = q.tasks.define("paying", async (_, task) => {
      const first = await task.step("pay", (step) => inTransaction((tx) => tx.complete(step, "'$1 é")));
      await inTransaction((tx) => tx.complete(task, [first]));
      throw new Error("after the commit");
    });
    paying.start();
    assert.deepEqual(await (await paying.submit(null)).result(), ["'$1 é"]);
    const many = [{ input: 1, id: "'$1 é" }, { input: 2, id: "b" }, { input: 3, id: "b" }];
    const submitAll = () => inTransaction((tx) => tx.submitAll(q.tasks.type("many"), many));
    const handles = [...(await submitAll()), ...(await submitAll())];
    assert.deepEqual(handles.map(({ duplicate }) => duplicate), [false, false, true, true, true, true]);
    assert.equal((await handles[0].status({ details: true })).input, 1);
    const waiting = q.tasks.define("waiting", async (_, task) => [await task.receive("m"), await task.receive("m")]);
    waiting.start();
    await inTransaction((tx) => Promise.all([
      tx.send(waiting.handle("w"), "m", 1n),
      tx.send(waiting.handle("w"), "m", "*/ '$1 é"),
      tx.submit(waiting, null, { id: "w" }),
    ]));
    assert.deepEqual(await waiting.handle("w").result(), [1n, "*/ '$1 é"]);
    const send = () => inTransaction((tx) => tx.send(q.queue("audit"), "'$1 é", { id: "'$1 é" }));
    assert.deepEqual([(await send()).duplicate, (await send()).duplicate], [false, true]);
    assert.equal((await q.queue("audit").consumer().receive())[0].value, "'$1 é");`;
}

/** Starts a server, PgBouncer and a project that has the packages of `installed`. */
export async function startRecipes(installed) {
  const server = await PostgresServer.start();
  const pooler = await Pgbouncer.start(server, { app: { mode: "transaction" } });
  const pool = server.pool();
  const project = createProject(join(installed.directory, "node_modules"));
  const node = (args, env = {}) =>
    promisify(execFile)(process.execPath, args, {
      cwd: project,
      env: { ...process.env, NODE_TEST_CONTEXT: undefined, ...env },
      timeout: 120_000,
      killSignal: "SIGKILL",
    });
  const reset = () =>
    pool.query(`DROP SCHEMA IF EXISTS quorate CASCADE; DROP TABLE IF EXISTS invoices;
      CREATE TABLE invoices (id int PRIMARY KEY, paid bool); INSERT INTO invoices VALUES (42, false)`);
  return {
    project,
    pool,
    node,
    reset,
    urls: { directly: server.connectionString, "through PgBouncer": pooler.url("app") },
    /** Runs `code`, and checks that it has paid the invoice and submitted exactly its receipt. */
    run: async (code, url) => {
      await reset();
      const file = join(project, `${randomUUID()}.ts`);
      // The recipes leave their pools open.
      writeFileSync(file, `${code}\nawait q.close();\nprocess.exit(0);`);
      await node([file], { DATABASE_URL: url });
      assert.deepEqual((await pool.query("SELECT paid FROM invoices")).rows, [{ paid: true }]);
      await using q = await connect(server.connectionString, { connectTimeoutMs: 60_000 });
      const type = q.tasks.type("receipt");
      await until("the inbox is empty", async () => (await pool.query("SELECT FROM quorate.inbox")).rowCount === 0);
      const tasks = await Array.fromAsync(type.list());
      const details = await Promise.all(tasks.map(({ id }) => type.handle(id).status({ details: true })));
      assert.deepEqual(
        details.map(({ input }) => input),
        [{ invoice: 42 }],
      );
    },
    stop: async () => {
      await pool.end();
      await pooler.stop();
      await server.stop();
      rmSync(project, { recursive: true });
    },
  };
}
