/** Calls wait for a synchronous standby together, and few backends are left waiting while it is down. */
import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import { postgres } from "../../../src/transactions/databases/postgres/postgres.ts";
import { sqlBarrier } from "../../../src/transactions/tcc/sql-barrier.ts";
import { eventually } from "../../support/eventually.ts";
import { PGBOUNCER, Pgbouncer } from "../../support/pgbouncer.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const CALL = { timeoutMs: 60_000 };
const CALLS = 4;
const WAITING = "from pg_stat_activity where wait_event = 'SyncRep'";
const QUEUED = "from pg_locks where not granted";
const HIDE_WARNINGS = "-c client_min_messages=error";

/** Returns a wrapper that has only the documented members, and forwards only errors. */
function wrap(pool) {
  return {
    async connect() {
      const client = await pool.connect();
      return {
        query: (text, values) => client.query(text, values),
        release: (destroy) => client.release(destroy),
        on: (event, listener) => event === "error" && client.on(event, listener),
        removeListener: (event, listener) => client.removeListener(event, listener),
      };
    },
  };
}

describe("waits for a synchronous standby", { skip: missing(POSTGRES) || missing(PGBOUNCER), timeout: 300_000 }, () => {
  let primary, standby, pooler, admin;
  let names = 0;
  const pools = [];
  const own = (pool) => pools[pools.push(pool) - 1];
  const direct = (options = "") => own(primary.pool({ options }));
  const pooled = () => own(pooler.pool("shop"));
  const several = (call) => Array.from({ length: CALLS }, (_, index) => call(index));
  const count = async (from) => (await admin.query(`select ${from}`)).rows.length;
  const until = (what, check) => eventually(what, check, { withinMs: 20_000 });
  const stall = () => requireStandby("absent", "async");
  const expectBackends = (expected) =>
    until("the backends wait", async () =>
      assert.deepEqual({ waiting: await count(WAITING), queued: await count(QUEUED) }, expected),
    );

  async function requireStandby(name, state) {
    await admin.query(`alter system set synchronous_standby_names = '${name}'`);
    await admin.query("select pg_reload_conf()");
    await until(`the standby is ${state}`, async () =>
      assert.equal(await count(`from pg_stat_replication where sync_state = '${state}'`), 1),
    );
  }

  async function resume() {
    await requireStandby("standby", "sync");
    // The standby's response to a new commit releases the earlier ones.
    await admin.query("insert into orders values ('resumed')");
  }

  /** Cancels the current waits, and returns once they have ended. */
  async function cancelWaits() {
    const { rows } = await admin.query(`select pg_cancel_backend(pid), query_start::text as start ${WAITING}`);
    const cancelled = `${WAITING} and query_start in (${rows.map(({ start }) => `'${start}'`)})`;
    await until("the waits end", async () => assert.equal(await count(cancelled), 0));
  }

  /** Asserts that each call has a backend that waits for the standby, and that none resolves without the standby. */
  async function assertWaitTogether(calls) {
    let settled = 0;
    for (const call of calls) void Promise.allSettled([call]).then(() => settled++);
    await expectBackends({ waiting: calls.length, queued: 0 });
    assert.equal(settled, 0);
    await resume();
    return await Promise.all(calls);
  }

  async function write(db) {
    const name = `t-${++names}`;
    const branch = await db.begin(name, CALL);
    await branch.handle.query("insert into orders values ($1)", [name]);
    return { name, branch };
  }

  async function prepare(db) {
    const { name, branch } = await write(db);
    await branch.prepare(CALL);
    return name;
  }

  before(async () => {
    primary = await PostgresServer.start();
    admin = primary.pool();
    await admin.query("create table orders (name text)");
    standby = await primary.startStandby("standby");
    pooler = await Pgbouncer.start(primary, { shop: { mode: "transaction" } });
    await resume();
  });
  afterEach(async () => {
    await resume();
    await expectBackends({ waiting: 0, queued: 0 });
  });
  after(async () => {
    await Promise.all([admin, ...pools].map((pool) => pool?.end()));
    await Promise.all([pooler?.stop(), primary?.stop(), standby?.stop()]);
  });

  for (const { source, open, missesWarnings } of [
    { source: "a pool", open: direct, missesWarnings: false },
    { source: "PgBouncer", open: pooled, missesWarnings: false },
    { source: "a pool that hides warnings", open: () => direct(HIDE_WARNINGS), missesWarnings: true },
    { source: "a wrapper", open: () => wrap(direct()), missesWarnings: true },
    { source: "a wrapper and PgBouncer", open: () => wrap(pooled()), missesWarnings: true },
  ]) {
    for (const finish of ["commit", "abort"]) {
      test(`${finish}s through ${source} wait together`, async () => {
        await using db = postgres("db", open());
        const prepared = await Promise.all(several(() => prepare(db)));
        await stall();
        const calls = prepared.map((name) => db[finish](name, CALL));
        await expectBackends({ waiting: CALLS, queued: 0 });
        // The participant cannot tell this from success, so it goes on to confirm each outcome.
        if (missesWarnings) await cancelWaits();
        await assertWaitTogether(calls);
        assert.equal(
          await count(`from orders where name in ('${prepared.join("', '")}')`),
          finish === "commit" ? CALLS : 0,
        );
      });
    }
  }

  test("another process's commits wait together", async () => {
    await using first = postgres("db", direct());
    await using second = postgres("db", direct(HIDE_WARNINGS));
    const prepared = await Promise.all(several(() => prepare(first)));
    await stall();
    const calls = prepared.map((name) => second.commit(name, CALL));
    await expectBackends({ waiting: CALLS, queued: 0 });
    await cancelWaits();
    await assertWaitTogether(calls);
  });

  test("sole commits through a wrapper wait together", async () => {
    await using db = postgres("db", wrap(direct()));
    const written = await Promise.all(several(() => write(db)));
    await stall();
    await assertWaitTogether(written.map(({ branch }) => branch.commitAlone(CALL)));
  });

  test("duplicate calls of a barrier wait together", async () => {
    const pool = direct();
    const barrier = sqlBarrier({
      dialect: "postgres",
      async transaction(work) {
        const client = await pool.connect();
        await client.query("begin");
        const result = await work(client);
        await client.query("commit");
        client.release();
        return result;
      },
      async query(client, text, values) {
        const { rows, rowCount } = await client.query(text, [...values]);
        return { rows, affected: rowCount ?? 0 };
      },
    });
    await admin.query(barrier.createTable);
    await barrier.once("a/run", () => 1);
    await stall();
    await assertWaitTogether(several(() => barrier.once("a/run", () => 2)));
  });

  for (const { source, open } of [
    { source: "a pool", open: direct },
    { source: "a wrapper and PgBouncer", open: () => wrap(pooled()) },
  ]) {
    test(`reads and repeated outcomes through ${source} queue for one wait, and then wait together`, async () => {
      await using db = postgres("db", open());
      await using other = postgres("db", direct());
      await db.records.ready(CALL);
      await stall();
      const first = assert.rejects(other.status("a", CALL), { code: "UNAVAILABLE" });
      await expectBackends({ waiting: 1, queued: 0 });
      const calls = [db.status("b", CALL), db.commit("c", CALL), db.abort("d", CALL), db.records.read("e", CALL)];
      await expectBackends({ waiting: 1, queued: calls.length });
      await cancelWaits();
      await first;
      assert.deepEqual(await assertWaitTogether(calls), ["unknown", undefined, undefined, null]);
    });
  }

  test("rollbacks of branches that never voted leave one backend waiting", async () => {
    await using db = postgres("db", direct(HIDE_WARNINGS));
    await stall();
    const preparing = several((index) =>
      admin.query(`begin; insert into orders values ('x'); prepare transaction 'quorate:x${index}:db'`),
    );
    await expectBackends({ waiting: CALLS, queued: 0 });
    await cancelWaits();
    await Promise.all(preparing);
    const calls = several((index) => db.abort(`x${index}`, CALL));
    await expectBackends({ waiting: CALLS, queued: 0 });
    await cancelWaits();
    await expectBackends({ waiting: 1, queued: CALLS - 1 });
    await resume();
    await Promise.all(calls);
  });

  test("retries of an abandoned commit add one waiting backend", async () => {
    await using db = postgres("db", wrap(direct()));
    const name = await prepare(db);
    await stall();
    const abandon = new AbortController();
    const commit = assert.rejects(db.commit(name, { ...CALL, signal: abandon.signal }));
    await expectBackends({ waiting: 1, queued: 0 });
    await cancelWaits();
    await expectBackends({ waiting: 1, queued: 0 });
    abandon.abort();
    await commit;
    const retry = db.commit(name, CALL);
    await expectBackends({ waiting: 2, queued: 0 });
    for (let attempt = 0; attempt < CALLS; attempt++) {
      await assert.rejects(db.commit(name, { timeoutMs: 100 }), { code: "TIMEOUT" });
    }
    await expectBackends({ waiting: 2, queued: 0 });
    await resume();
    await retry;
  });

  test("a user who may call only pg_advisory_xact_lock still waits for the standby", async (t) => {
    const functions = "function pg_try_advisory_xact_lock(int, int), pg_advisory_xact_lock_shared(int, int)";
    await admin.query(`create role limited; revoke execute on ${functions} from public`);
    t.after(() => admin.query(`grant execute on ${functions} to public`));
    await using db = postgres("db", direct("-c role=limited"));
    await stall();
    const calls = several((index) => db.status(`y${index}`, CALL));
    await expectBackends({ waiting: 1, queued: CALLS - 1 });
    await resume();
    assert.deepEqual(
      await Promise.all(calls),
      several(() => "unknown"),
    );
  });
});
