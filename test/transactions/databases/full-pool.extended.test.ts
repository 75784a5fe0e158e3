/** Tests that a prepared branch is finished while every connection of the application's pool waits for its lock. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { mariadb } from "../../../src/transactions/databases/mariadb/mariadb.ts";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import { MARIADB, MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { type AnyParticipant, participantAt } from "../participants/participant-at.ts";

const CALL = { timeoutMs: 30_000 };
const SELL = "UPDATE stock SET sold = sold + 1";
const PROGRAMS = { PostgreSQL: POSTGRES, MariaDB: MARIADB, MySQL: MYSQL };

interface Application {
  readonly pool: { query(text: string): Promise<unknown>; end(): Promise<void> };
  readonly stock: AnyParticipant;
}

function applicationOf(server: PostgresServer | MariadbServer, user?: string): Application {
  if (server instanceof PostgresServer) {
    const pool = server.pool({
      max: 2,
      connectionString: server.connectionString.replace("quorate", user ?? "quorate"),
    });
    return { pool, stock: postgres("stock", pool) };
  }
  const pool = server.pool({ connectionLimit: 2, user: user ?? "root" });
  return { pool, stock: mariadb("stock", pool) };
}

for (const kind of ["PostgreSQL", "MariaDB", "MySQL"] as const) {
  describe(kind, { skip: missing(PROGRAMS[kind]), timeout: 300_000 }, () => {
    let server: PostgresServer | MariadbServer;
    let app: Application;

    before(async () => {
      server = await (kind === "PostgreSQL" ? PostgresServer.start() : MariadbServer.start({ kind: PROGRAMS[kind] }));
      app = applicationOf(server);
      await app.pool.query("CREATE TABLE stock (id INT PRIMARY KEY, sold INT)");
      await app.pool.query("INSERT INTO stock VALUES (1, 0)");
    });
    after(async () => {
      await app?.stock.close();
      await app?.pool.end();
      await server?.stop();
    });

    for (const outcome of ["commit", "abort"] as const) {
      test(`${outcome} does not wait behind the application's queries and transactions`, async () => {
        const crashed = participantAt(kind, "stock", server.port, 1);
        const prepared = await crashed.begin("a-1", CALL);
        await prepared.handle.query(SELL);
        await prepared.prepare(CALL);
        await crashed.close();
        const { pool, stock } = app;
        const query = pool.query(SELL);
        const transactions = Array.from({ length: 6 }, async (_, n) => {
          const branch = await stock.begin(`b-${n}`, CALL);
          await branch.handle.query(SELL);
          await branch.commitAlone(CALL);
        });
        assert.deepEqual(await stock.inDoubt(CALL), ["a-1"]);
        assert.equal(await stock.status("a-1", CALL), "prepared");
        await stock[outcome]("a-1", CALL);
        await Promise.all([query, ...transactions]);
      });
    }

    test("the application's pool is used if the server allows no further connection", async (t) => {
      const isPostgres = kind === "PostgreSQL";
      await app.pool.query(`CREATE USER limited WITH ${isPostgres ? "CONNECTION LIMIT" : "MAX_USER_CONNECTIONS"} 2`);
      if (!isPostgres) await app.pool.query("GRANT SELECT ON bank.* TO limited");
      if (kind === "MySQL") await app.pool.query("GRANT XA_RECOVER_ADMIN ON *.* TO limited");
      const { pool, stock } = applicationOf(server, "limited");
      t.after(() => stock.close().then(() => pool.end()));
      await Promise.all([1, 2].map(() => pool.query("SELECT 1")));
      const busy = [1, 2].map(() => pool.query(`SELECT ${isPostgres ? "pg_sleep" : "sleep"}(0.3)`));
      assert.deepEqual(await stock.inDoubt(CALL), []);
      await Promise.all(busy);
    });
  });
}
