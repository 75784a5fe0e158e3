/** Nothing is acknowledged that a synchronous standby lacks, also if the wait for that standby is interrupted. */
import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import type pg from "pg";
import { type PostgresParticipant, postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import { sqlBarrier } from "../../../src/transactions/tcc/sql-barrier.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const CALL = { timeoutMs: 60_000 };
const WAITING = "from pg_stat_activity where wait_event = 'SyncRep'";

describe("PostgreSQL with a synchronous standby", { skip: missing(POSTGRES), timeout: 300_000 }, () => {
  let primary: PostgresServer;
  let standby: PostgresServer;
  let admin: pg.Pool;
  let names = 0;
  const stall = () => requireStandby("absent", "async");
  const resume = () => requireStandby("standby", "sync");
  const count = async (from: string) => (await admin.query(`select ${from}`)).rows.length;
  const until = (what: string, check: () => Promise<boolean>) =>
    eventually(what, async () => assert.ok(await check()), { withinMs: 60_000 });
  const open = (options = "", more = {}) =>
    postgres("db", {
      host: "127.0.0.1",
      port: primary.port,
      user: "shop",
      database: "postgres",
      options,
      ...more,
    } as object);

  async function requireStandby(name: string, state: string) {
    await admin.query(`alter system set synchronous_standby_names = '${name}'`);
    await admin.query("select pg_reload_conf()");
    await until(
      `the standby is ${state}`,
      async () => (await count(`from pg_stat_replication where sync_state = '${state}'`)) === 1,
    );
  }

  async function write(db: PostgresParticipant) {
    const name = `t-${++names}`;
    const branch = await db.begin(name, CALL);
    await branch.handle.query("insert into orders values ($1)", [name]);
    return { name, branch };
  }

  /** Asserts that a call waits for the standby. Returns an SQL clause that matches this wait. */
  async function assertWaits(call: Promise<unknown>): Promise<string> {
    let hasSettled = false;
    void Promise.allSettled([call]).then(() => (hasSettled = true));
    await until("the call waits or settles", async () => hasSettled || (await count(WAITING)) > 0);
    assert.equal(hasSettled, false, "the call did not wait for the standby");
    const { rows } = await admin.query(`select query_start::text ${WAITING}`);
    return `${WAITING} and query_start = '${rows[0].query_start}'`;
  }

  async function interrupt(call: Promise<unknown>, how = "cancel") {
    const wait = await assertWaits(call);
    await admin.query(`select pg_${how}_backend(pid) ${wait}`);
    await until("the wait ends", async () => (await count(wait)) === 0);
  }

  async function afterResuming<T>(call: Promise<T>): Promise<T> {
    await assertWaits(call);
    await resume();
    return await call;
  }

  before(async () => {
    primary = await PostgresServer.start();
    admin = primary.pool();
    await admin.query(`create role shop login; grant all on schema public to shop;
      create table orders (name text); grant all on orders to shop`);
    standby = await primary.startStandby("standby");
    // The standby's regular reports release the waiting commits after `resume`.
    await standby.configure("wal_receiver_status_interval", "1s");
    await resume();
  });
  after(async () => {
    await admin?.end();
    await Promise.all([primary?.stop(), standby?.stop()]);
  });

  describe("before a failover", () => {
    afterEach(async () => {
      await resume();
      await until("no backend waits", async () => (await count(WAITING)) === 0);
    });

    for (const [how, level] of [
      ["cancel", "notice"],
      ["cancel", "error"],
      ["terminate", "notice"],
    ]) {
      const options = `-c client_min_messages=${level}`;
      const when = `after pg_${how}_backend, with client_min_messages=${level}`;

      test(`a branch votes only once it is replicated ${when}`, async () => {
        await using db = open(options);
        const { branch } = await write(db);
        await stall();
        const vote = branch.prepare(CALL);
        await interrupt(vote, how);
        assert.equal(await afterResuming(vote), "yes");
      });

      test(`a commit resolves only once it is replicated ${when}`, async () => {
        await using db = open(options);
        const { name, branch } = await write(db);
        await branch.prepare(CALL);
        await stall();
        const commit = db.commit(name, CALL);
        await interrupt(commit, how);
        await interrupt(commit, how);
        await afterResuming(commit);
        assert.equal(await count(`from orders where name = '${name}'`), 1);
      });

      test(`a sole commit has an unknown outcome ${when}`, async () => {
        await using db = open(options);
        const { branch } = await write(db);
        await stall();
        const commit = branch.commitAlone(CALL);
        await interrupt(commit, how);
        await assert.rejects(commit, { code: "OUTCOME_UNKNOWN" });
      });

      test(`a three-phase record counts only once it is replicated ${when}`, async () => {
        await using db = open(`${options} -c synchronous_commit=off`);
        const { records } = db;
        assert.ok(records);
        const name = `t-${++names}`;
        await records.ready(CALL);
        await stall();
        const replace = records.replace(name, null, "record", CALL);
        await interrupt(replace, how);
        await assert.rejects(replace, { code: "UNAVAILABLE" });
        assert.equal(await afterResuming(records.read(name, CALL)), "record");
      });
    }

    test("another process waits too, and its retries leave only one backend waiting", async () => {
      await using db = open();
      await stall();
      await interrupt(admin.query("begin; insert into orders values ('x'); prepare transaction 'quorate:x:db'"));
      const status = db.status("x", CALL);
      await assertWaits(status);
      await assert.rejects(db.commit("finished", { timeoutMs: 300 }), { code: "TIMEOUT" });
      await assert.rejects(db.abort("finished", { timeoutMs: 300 }), { code: "TIMEOUT" });
      await until("the retries have ended", async () => (await count("from pg_locks where not granted")) === 0);
      assert.equal(await count(WAITING), 1);
      assert.equal(await afterResuming(status), "prepared");
      assert.equal(await count("from pg_largeobject_metadata"), 0);
    });

    test("a user with synchronous_commit=local does not wait", async () => {
      await using db = open("-c synchronous_commit=local");
      await stall();
      const { name, branch } = await write(db);
      await branch.prepare(CALL);
      await db.commit(name, CALL);
      assert.equal(await db.status(name, CALL), "unknown");
    });

    test("a user who may not confirm a commit is warned, and finishes it", async (t) => {
      await admin.query("revoke execute on function lo_create from public");
      t.after(() => admin.query("grant execute on function lo_create to public"));
      const { mock } = t.mock.method(process, "emitWarning", () => undefined);
      await using db = open();
      await db.commit("finished", CALL);
      assert.match(String(mock.calls[0]?.arguments[0]), /grant EXECUTE on lo_create/);
    });

    test("a barrier reports a duplicate only once the first call is replicated", async (t) => {
      const client = await admin.connect();
      t.after(() => client.release(true));
      const barrier = sqlBarrier<pg.PoolClient>({
        dialect: "postgres",
        async transaction(work) {
          await client.query("begin");
          const result = await work(client);
          await client.query("commit");
          return result;
        },
        async query(tx, text, values) {
          const { rows, rowCount } = await tx.query(text, [...values]);
          return { rows, affected: rowCount ?? 0 };
        },
      });
      await admin.query(barrier.createTable);
      for (const [key, did] of [
        ["a/run", "duplicate"],
        ["b/compensate", "empty"],
      ] as const) {
        await stall();
        const first = barrier.once(key, () => 1);
        await interrupt(first);
        await first;
        assert.equal((await afterResuming(barrier.once(key, () => 2))).did, did);
      }
    });
  });

  test("a commit whose wait was cancelled is repeated on the promoted standby", async () => {
    using address = await FaultProxy.start(primary.port);
    await using db = open("", { port: address.port });
    const { name, branch } = await write(db);
    await branch.prepare(CALL);
    await standby.shutDown();
    const commit = db.commit(name, CALL);
    await interrupt(commit);
    await assertWaits(commit);
    address.freeze();
    await primary.kill();
    await standby.restart();
    await standby.promote();
    address.serverPort = standby.port;
    address.disconnect();
    address.heal();
    // Like a coordinator, repeat a commit that has failed.
    await commit.catch(() => db.commit(name, CALL));
    assert.deepEqual(await standby.query("select name from orders where name = $1", [name]), [{ name }]);
  });
});
