/** Runs each feature with only the grants that the manual lists, on a server where PUBLIC has no privileges. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { schemaNamed } from "../../../src/backends/postgres/sql/schema.ts";
import { grantScript, migrationScript } from "../../../src/backends/postgres/sql/script.ts";
import { APP_ROLE, POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { LIMIT, open } from "./clients.ts";

const schema = schemaNamed("quorate");
const page = (name) => readFileSync(new URL(`../../../docs/postgres/${name}.md`, import.meta.url), "utf8");

function documentedGrants(call: string): string[] {
  const lines = page("enqueueing").split("## Permissions")[1].split("\n");
  const row = lines.find((line) => line.startsWith("|") && line.includes(`\`${call}\``));
  return ["USAGE ON SCHEMA quorate", ...Array.from(row.split("|")[2].matchAll(/`(.+?)`/g), ([, grant]) => grant)];
}

describe("grants", { skip: missing(POSTGRES) }, () => {
  let server, url, q;
  before(async () => {
    server = await PostgresServer.start({ settings: { fsync: "off" } });
    url = await server.harden();
    await server.forbidLogicalMessages();
    await server.query(migrationScript(schema) + grantScript(schema, APP_ROLE));
    q = await open(url, { schema: "quorate" });
  });
  after(async () => {
    await q?.close();
    await server?.stop();
  });

  async function roleWith(grants, role = `role_${randomUUID().slice(0, 8)}`) {
    const statements = ["CONNECT ON DATABASE postgres", ...grants].map((grant) => `GRANT ${grant} TO ${role};`);
    await server.query(`CREATE ROLE ${role} LOGIN; ${statements.join("")}`);
    return role;
  }

  const transactionsOf =
    (role, level = "READ COMMITTED") =>
    async (work) => {
      const pool = server.pool({ connectionString: url.replace(APP_ROLE, role) });
      const client = await pool.connect();
      try {
        await client.query(`BEGIN ISOLATION LEVEL ${level}; SET LOCAL synchronous_commit = off`);
        await work(q.inTransaction(client), client);
        assert.equal((await client.query("COMMIT")).command, "COMMIT");
      } finally {
        client.release();
        await pool.end();
      }
    };

  async function inTask(work) {
    let running = Promise.resolve();
    const type = q.tasks.define(randomUUID(), (_, task) => (running = work(task)), { attempts: 1 });
    const worker = type.start();
    const result = await (await type.submit(null)).result(LIMIT).catch((error) => error);
    await worker.drain();
    await running;
    assert.equal(result, 42);
  }

  /** A duplicate needs more privileges, because it waits for the disk. */
  const twice = (work) => async (transact) => {
    const id = randomUUID();
    await transact((tx) => work(tx, id));
    await transact((tx) => work(tx, id));
  };

  const calls = {
    "tx.guard": (transact) => q.lock("l").run((lock) => transact((tx) => tx.guard(lock)), LIMIT),
    "tx.complete": (transact) => inTask((task) => transact((tx) => tx.complete(task, 42))),
    "tx.completeAll": (transact) => inTask((task) => transact((tx) => tx.completeAll([task], [42]))),
    "tx.submit": twice((tx, id) => tx.submit(q.tasks.type("job"), 1, { id })),
    "tx.submitAll": twice((tx, id) =>
      tx.submitAll(
        q.tasks.type("job"),
        [1, 2].map((input) => ({ input, id: id + input })),
      ),
    ),
    "tx.send": twice((tx, id) => tx.send(q.queue("queue"), "text", { id })),
    "quorate.submit": (transact) => transact((_, client) => client.query("SELECT quorate.submit('job')")),
  };

  for (const [name, call] of Object.entries(calls)) {
    test(`${name} works with the manual's grants, and with those of --grant`, async () => {
      const role = await roleWith(documentedGrants(name));
      for (const level of ["READ COMMITTED", "SERIALIZABLE"]) await call(transactionsOf(role, level));
      await call(transactionsOf(APP_ROLE));
    });
  }

  for (const [name, call] of Object.entries(calls).filter(([each]) => each.startsWith("tx."))) {
    test(`${name} needs each of the manual's grants, and its error lists them`, async () => {
      const grants = documentedGrants(name);
      for (const omitted of grants) {
        const role = await roleWith(grants.filter((grant) => grant !== omitted));
        const error = await call(transactionsOf(role)).catch((reason) => reason);
        assert.equal(error?.code, "PERMISSION_DENIED", omitted);
        assert.match(error.message, /permission denied for|needs UPDATE on the sequence/);
        assert.deepEqual(error.message.replaceAll('"', "").split("grant it ")[1].split("; "), grants);
      }
    });
  }

  test("the views work with the manual's grants", async () => {
    const grants = page("views").match(/(?<=^GRANT ).*(?= TO grafana;)/gm);
    const transact = transactionsOf(await roleWith(grants));
    await q.tasks.type("viewed").submit(1);
    await q.lock("viewed").run(async () => {
      for (const view of grants.join().match(/quorate\.\w+/g))
        await transact((_, client) => client.query(`TABLE ${view}`));
    });
  });

  test("connecting names the privilege that the store's role lacks", async () => {
    for (const [revoked, message] of Object.entries({
      "CONNECT ON DATABASE postgres": /grant this role CONNECT on the database "postgres"/,
      "USAGE ON SCHEMA quorate": /USAGE on the schema quorate.*migrate --grant/,
      "SELECT ON quorate.meta": /SELECT.* on the table meta.*migrate --grant/,
      "EXECUTE ON FUNCTION quorate.head": /EXECUTE on the function head.*migrate --grant/,
    })) {
      const role = await roleWith([]);
      await server.query(`${grantScript(schema, role)} REVOKE ${revoked} FROM ${role}`);
      await assert.rejects(open(url.replace(APP_ROLE, role), { schema: "quorate" }), {
        code: "PERMISSION_DENIED",
        message,
      });
    }
  });

  test("creating the schema names each missing privilege", async (t) => {
    const role = await roleWith([]);
    const lock = "EXECUTE ON FUNCTION pg_advisory_xact_lock(bigint)";
    await server.query(`GRANT ${lock} TO ${APP_ROLE}; REVOKE ${lock} FROM PUBLIC`);
    t.after(() => server.query(`GRANT ${lock} TO PUBLIC`));
    for (const [grant, message] of Object.entries({
      "USAGE ON LANGUAGE plpgsql, sql": /grant USAGE on the languages plpgsql and sql/,
      [lock]: /EXECUTE on pg_catalog.pg_advisory_xact_lock/,
      "CREATE ON DATABASE postgres": /grant CREATE on the database postgres/,
    })) {
      await assert.rejects(open(url.replace(APP_ROLE, role)), { code: "PERMISSION_DENIED", message });
      await server.query(`GRANT ${grant} TO ${role}`);
    }
    await (await open(url.replace(APP_ROLE, role))).close();
  });
});
