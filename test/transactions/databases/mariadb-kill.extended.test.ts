/**
 * Tests that the participant kills only the session that owns its branch, even if connection IDs are wrong or reused.
 */
import assert from "node:assert/strict";
import { after, before, describe, type TestContext, test } from "node:test";
import { type Connection, createConnection, type Pool, type RowDataPacket } from "mysql2/promise";
import { type MariadbPool, mariadb } from "../../../src/index.ts";
import { ownerLock } from "../../../src/transactions/databases/mariadb/owner-lock.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { MARIADB, MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { missing } from "../../support/programs.ts";

const INSERT = "insert into t values (1)";
const CALL = { timeoutMs: 60_000 };
const WITHIN = { withinMs: 15_000 };

for (const kind of [MARIADB, MYSQL]) {
  describe(kind.name, { skip: missing(kind), timeout: 600_000 }, () => {
    let server: MariadbServer;
    let pool: Pool;
    const count = async (from: string): Promise<number> =>
      (await pool.query<RowDataPacket[]>(`select 1 from ${from}`))[0].length;

    async function bystander(t: TestContext): Promise<Connection> {
      const connection = await createConnection(server.address);
      t.after(() => connection.destroy());
      return connection.on("error", () => undefined);
    }

    /**
     * Returns a pool whose connections report a connection ID that differs from the server's, as happens behind a
     * proxy.
     */
    const announcing = (threadId: number): MariadbPool => ({
      async getConnection() {
        const real = await pool.getConnection();
        const query = (sql: string, values?: unknown[]) => real.query(sql, values);
        return { threadId, query, release: () => real.release(), destroy: () => real.destroy() };
      },
    });

    before(async () => {
      server = await MariadbServer.start({ kind });
      pool = server.pool();
      await pool.query("create table t (id int)");
    });
    after(async () => {
      await pool?.end();
      await server?.stop();
    });

    test("behind a proxy that reports a wrong connection ID, cancelling a statement kills the statement's session, not the session with that ID", async (t) => {
      const other = await bystander(t);
      await other.query("do get_lock('busy', 0)");
      const branch = await mariadb("db", announcing(other.threadId)).begin("cancelled", { timeoutMs: 600_000 });
      const cancel = new AbortController();
      const waiting = branch.handle.query("do get_lock('busy', 600)", [], { signal: cancel.signal });
      const waiters = "information_schema.processlist where state = 'User lock'";
      await eventually(
        "the statement is waiting for the lock",
        async () => assert.equal(await count(waiters), 1),
        WITHIN,
      );
      cancel.abort();
      await assert.rejects(waiting, { code: "ABORTED" });
      await branch.rollback(CALL);
      await eventually(
        "the cancelled statement is no longer waiting for the lock",
        async () => assert.equal(await count(waiters), 0),
        WITHIN,
      );
      await other.ping();
    });

    test("recovery commits a branch that was prepared behind a proxy, without killing the session whose ID the proxy reported", async (t) => {
      const other = await bystander(t);
      await using owner = mariadb("db", announcing(other.threadId));
      const branch = await owner.begin("held", CALL);
      await branch.handle.query(INSERT);
      await branch.prepare(CALL);
      await mariadb("db", pool).commit("held", CALL);
      assert.equal(await count("t"), 1);
      await other.ping();
    });

    test("recovery commits a branch prepared by an earlier Quorate version, whose session holds no named lock", async (t) => {
      const owner = await bystander(t);
      const xid = `'old','db#${owner.threadId}',1364348244`;
      const statements = [`xa start ${xid}`, "insert into t values (2)", `xa end ${xid}`, `xa prepare ${xid}`];
      // MariaDB keeps a prepared branch attached to its session, so an idle timeout must end that session. MySQL
      // detaches the branch by itself.
      if (kind === MARIADB) statements.push("set idle_transaction_timeout = 1");
      for (const sql of statements) await owner.query(sql);
      await mariadb("db", pool).commit("old", CALL);
      assert.equal(await count("t where id = 2"), 1);
    });

    test("a branch releases its named lock before its connection is reused, and the connection is discarded if a KILL may be in flight", async (t) => {
      const single = server.pool({ connectionLimit: 1 });
      t.after(() => single.end());
      const id = async (): Promise<number> =>
        (await single.query<RowDataPacket[]>("select connection_id() as id"))[0][0]?.["id"];
      const [db, killer, thread] = [mariadb("db", single), await bystander(t), await id()];
      const lock = ownerLock({ transaction: "raced", participant: "db", thread, isPadded: kind === MYSQL });
      await (await db.begin("raced", CALL)).rollback(CALL);
      assert.equal(await id(), thread);
      assert.deepEqual((await killer.query(lock.isHeld))[0], []);

      // This KILL finds no session, but `killer` keeps the named lock that marks a KILL as in flight.
      await assert.rejects(killer.query(lock.kill), { code: "ER_NO_SUCH_THREAD" });
      await (await db.begin("raced", CALL)).rollback(CALL);
      assert.notEqual(await id(), thread);
    });

    test("after an unnoticed server restart, a session that reuses the connection ID is not killed", async (t) => {
      using proxy = await FaultProxy.start(server.port);
      const [stale, fresh] = [server.pool({ port: proxy.port }), server.pool()];
      t.after(() => Promise.all([stale.end(), fresh.end()]));
      const first = [stale];
      const branch = await mariadb("db", { getConnection: () => (first.pop() ?? fresh).getConnection() }).begin(
        "stale",
        { timeoutMs: 600_000 },
      );
      const id = Number((await branch.handle.query("select connection_id() as id")).rows[0]?.["id"]);
      proxy.freeze();
      await server.kill();
      await server.restart();
      let other = await bystander(t);
      while (other.threadId < id) other = await bystander(t);
      assert.equal(other.threadId, id);
      await assert.rejects(branch.handle.query(INSERT, [], { timeoutMs: 50 }), { code: "TIMEOUT" });
      await branch.rollback(CALL);
      await other.ping();
    });
  });
}
