/** Tests the PostgreSQL participant behind a real PgBouncer that it shares with other applications. */
import assert from "node:assert/strict";
import { on } from "node:events";
import { after, afterEach, before, beforeEach, describe, type TestContext, test } from "node:test";
import type pg from "pg";
import { type PostgresClient, type PostgresParticipant, postgres, sqlBarrier } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { PGBOUNCER, Pgbouncer } from "../../support/pgbouncer.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { outcomeOf, q, run } from "./outcomes.ts";

const POOLS = {
  transaction: { mode: "transaction" },
  session: { mode: "session" },
  statement: { mode: "statement" },
  one: { mode: "transaction", size: 1 },
  two: { mode: "transaction", size: 2 },
} as const;
type PoolName = keyof typeof POOLS;

const ADD = "update counter set n = n + 1";
const CALL = { timeoutMs: 60_000 };
const WITHIN = { withinMs: 15_000 };

/**
 * Hides the driver's internals, so that the participant cannot pin the server connection. PREPARE then returns that
 * connection to the pooler.
 */
function withoutPinning(client: pg.PoolClient): PostgresClient {
  return {
    query: (text, values) => client.query(text, values),
    release: (destroy) => client.release(destroy),
    on: (event, listener) => client.on(event, listener),
    removeListener: (event, listener) => client.removeListener(event, listener),
  };
}

describe("PgBouncer", { skip: missing(POSTGRES) || missing(PGBOUNCER), timeout: 600_000 }, () => {
  let server: PostgresServer;
  let pooler: Pgbouncer<PoolName>;
  let direct: pg.Pool;
  const count = async (from: string): Promise<number> => (await direct.query(`select from ${from}`)).rows.length;
  const counter = async (): Promise<number> => (await direct.query("select n from counter")).rows[0].n;
  const until = (from: string, rows: number): Promise<void> =>
    eventually(`${rows} in ${from}`, async () => assert.equal(await count(from), rows), WITHIN);
  const untilWaiting = (rows: number): Promise<void> => until("pg_locks where not granted", rows);

  function poolOf(t: TestContext, name: PoolName, options?: pg.PoolConfig): pg.Pool {
    const pool = pooler.pool(name, options);
    t.after(() => pool.end());
    return pool;
  }

  function participant(t: TestContext, name: PoolName, options?: pg.PoolConfig, as = "db"): PostgresParticipant {
    const db = postgres(as, { connectionString: pooler.url(name), ...options } as object);
    t.after(() => db.close());
    return db;
  }

  /**
   * Returns a participant whose first connection goes through `proxy`. Its other connections go directly to the pooler.
   */
  function withFirstConnectionProxied(
    t: TestContext,
    proxy: FaultProxy,
    name: PoolName,
    others: PoolName,
    wrap: (client: pg.PoolClient) => PostgresClient = (client) => client,
  ): PostgresParticipant {
    const first = [poolOf(t, name, { connectionString: pooler.url(name, proxy.port) })];
    const rest = poolOf(t, others);
    return postgres("db", { connect: async () => wrap(await (first.pop() ?? rest).connect()) });
  }

  /** Holds advisory lock 1 until the returned function is called. */
  async function holdLock(t: TestContext): Promise<() => Promise<unknown>> {
    const holder = await direct.connect();
    t.after(() => holder.release(true));
    await holder.query("select pg_advisory_lock(1)");
    return () => holder.query("select pg_advisory_unlock(1)");
  }

  before(async () => {
    server = await PostgresServer.start();
    pooler = await Pgbouncer.start(server, POOLS);
    direct = server.pool();
    await direct.query("create table counter (n int); insert into counter values (0)");
  });
  beforeEach(() => direct.query("update counter set n = 0"));
  afterEach(() => until("pg_prepared_xacts", 0));
  after(async () => {
    await direct?.end();
    await pooler?.stop();
    await server?.stop();
  });

  for (const mode of ["transaction", "session"] as const) {
    test(`${mode} mode: transactions can commit, abort or only read, and another participant instance can commit a prepared branch`, async (t) => {
      const db = participant(t, mode, {}, mode);
      assert.equal(await run(db, [ADD]), "committed");
      assert.equal(await run(db, ["table counter"]), "committed");
      assert.match(await run(db, [ADD], "veto"), /^TRANSACTION_ABORTED/);
      assert.match(await run(db, [ADD], "throw"), /^TRANSACTION_ABORTED/);
      assert.equal(await run(db, [ADD, "notify news"]), "TRANSACTION_ABORTED/DATABASE_REFUSED");
      await q.transaction((tx) => tx.on(db).query(ADD));
      await q.transaction((tx) => Promise.all([tx.on(db).query(ADD), tx.on(q.kv).put("a", "")]), { protocol: "3pc" });

      const [owner, recovery] = [participant(t, mode), participant(t, mode)];
      const branch = await owner.begin("orphan", CALL);
      await branch.handle.query(ADD);
      await branch.prepare(CALL);
      assert.deepEqual(await recovery.inDoubt(CALL), ["orphan"]);
      for (const one of [recovery, owner]) await one.commit("orphan", CALL);
      assert.equal(await counter(), 4);
    });

    test(`${mode} mode: a cancelled statement releases the branch's locks`, async (t) => {
      await holdLock(t);
      const branch = await participant(t, mode).begin("cancelled", { timeoutMs: 600_000 });
      await branch.handle.query(ADD);
      const cancel = new AbortController();
      const waiting = branch.handle.query("select pg_advisory_xact_lock(1)", [], { signal: cancel.signal });
      await untilWaiting(1);
      cancel.abort();
      await assert.rejects(waiting, { code: "ABORTED" });
      await until("pg_locks where relation = 'counter'::regclass", 0);
    });
  }

  test("in statement mode, beginning a branch is refused, but recovery still works", async (t) => {
    const db = participant(t, "statement");
    await assert.rejects(db.begin("refused", CALL), {
      code: "DATABASE_SETTINGS",
      message: /statement mode.*set its pool_mode to transaction or session/,
    });
    await direct.query(`begin; ${ADD}; prepare transaction 'quorate:orphan:db'`);
    assert.deepEqual(await db.inDoubt(CALL), ["orphan"]);
    await db.commit("orphan", CALL);
    assert.equal(await counter(), 1);
  });

  test("a refused login reports its cause", async (t) => {
    for (const option of ["statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout"]) {
      await assert.rejects(participant(t, "transaction", { [option]: 1_000 }).begin("refused", CALL), {
        code: "DATABASE_SETTINGS",
        message: new RegExp(`${option}.*remove that option`),
      });
    }
    const connectionString = pooler.url("transaction").replace(/\/\/\w+@/, "//stranger@");
    await assert.rejects(participant(t, "transaction", { connectionString }).inDoubt(CALL), {
      code: "UNAUTHENTICATED",
    });
  });

  for (const [end, text] of [
    ["prepare", "PREPARE TRANSACTION"],
    ["commitAlone", "COMMIT"],
    ["rollback", "ROLLBACK"],
  ] as const) {
    test(`cancelling ${end} while it is in flight does not affect the next user of the server connection`, async (t) => {
      const unlock = await holdLock(t);
      using proxy = await FaultProxy.start(pooler.port);
      const db = withFirstConnectionProxied(t, proxy, "one", "transaction", withoutPinning);
      const name = "given-up";
      const branch = await db.begin(name, CALL);
      await branch.handle.query(ADD);
      proxy.freezeAfter(text);
      const cancel = new AbortController();
      const ending = Promise.allSettled([branch[end]({ ...CALL, signal: cancel.signal })]);
      const bystander = poolOf(t, "one").query("select pg_advisory_xact_lock(1)");
      await untilWaiting(1);
      cancel.abort();
      await ending;
      await branch.rollback(CALL);
      await db.abort(name, CALL);
      await unlock();
      assert.equal((await bystander).rowCount, 1);
    });
  }

  test("if the response to PREPARE is lost, the branch still votes yes and can be committed", async (t) => {
    using proxy = await FaultProxy.start(pooler.port);
    const db = withFirstConnectionProxied(t, proxy, "one", "one");
    const branch = await db.begin("lost", CALL);
    await branch.handle.query(ADD);
    proxy.loseResponse();
    assert.equal(await branch.prepare(CALL), "yes");
    await db.commit("lost", CALL);
    assert.deepEqual([proxy.lostResponses, await counter()], [1, 1]);
  });

  for (const options of [{}, { pipeline: true }, { query_timeout: 60_000 }]) {
    test(`a commit does not queue behind clients that wait for its locks: ${JSON.stringify(options)}`, async (t) => {
      const db = participant(t, "two", options);
      const branch = await db.begin("hot", CALL);
      await branch.handle.query(ADD);
      const others = poolOf(t, "two");
      const bystanders = Array.from({ length: 4 }, () => others.query(ADD));
      await untilWaiting(1);
      assert.equal(await branch.prepare(CALL), "yes");
      await db.commit("hot", CALL);
      await Promise.all(bystanders);
      assert.equal(await counter(), 5);
    });
  }

  test("writes of the 3PC record do not queue behind clients that wait for the branch's locks", async (t) => {
    const db = participant(t, "two", { max: 6 }, "three-phase");
    const outcomes = Array.from({ length: 12 }, (_, id) =>
      outcomeOf(
        q.transaction(
          async (tx) => {
            await tx.on(db).query(ADD);
            // NOTIFY makes PREPARE fail, so that the 3PC record must be written without the branch's session.
            if (id % 4 === 0) await tx.on(db).query("notify news");
            await tx.on(q.kv).put(`three-phase/${id}`, "");
          },
          { protocol: "3pc", timeoutMs: 120_000 },
        ),
      ),
    );
    assert.deepEqual(
      await Promise.all(outcomes),
      outcomes.map((_, id) => (id % 4 === 0 ? "TRANSACTION_ABORTED/DATABASE_REFUSED" : "committed")),
    );
    assert.equal(await counter(), 9);
  });

  test("read-only and writing transactions commit under both 2PC and 3PC when PgBouncer has only one server connection", async (t) => {
    const db = participant(t, "one", {}, "single");
    for (const protocol of ["2pc", "3pc"] as const) {
      for (const sql of [ADD, "table counter"]) {
        await q.transaction((tx) => Promise.all([tx.on(db).query(sql), tx.on(q.kv).put("a", "")]), { protocol });
      }
    }
    await until("pg_prepared_xacts", 0);
    assert.equal(await counter(), 2);
  });

  test("a commit that cannot get a server connection logs a warning with the remedy", async (t) => {
    const db = participant(t, "one", {}, "starved");
    await (await db.begin("first", CALL)).rollback(CALL);
    await direct.query(`begin; ${ADD}; prepare transaction 'quorate:orphan:starved'`);
    const bystander = poolOf(t, "one").query(ADD);
    await untilWaiting(1);
    const warnings = on(process, "warning");
    await assert.rejects(db.commit("orphan", { timeoutMs: 200 }), { code: "TIMEOUT" });
    for await (const [{ message }] of warnings) if (/^starved: .*raise its pool_size/.test(message)) break;
    await postgres("starved", direct).commit("orphan", CALL);
    await bystander;
  });

  test("with more clients than server connections, other applications see no error and no changed setting", async (t) => {
    const db = participant(t, "two", { max: 8 }, "contended");
    const others = poolOf(t, "two");
    const probe = `${ADD} returning current_setting('statement_timeout') || current_setting('lock_timeout') ||
      current_setting('idle_in_transaction_session_timeout') as timeouts, now() = statement_timestamp() as "isAlone"`;
    let [isRunning, added] = [true, 0];
    const bystander = async (): Promise<void> => {
      while (isRunning) {
        assert.deepEqual((await others.query(probe)).rows, [{ timeouts: "000", isAlone: true }]);
        added++;
      }
    };
    const worker = async (id: number): Promise<void> => {
      for (let round = 0; round < 4; round++) {
        assert.equal(await run(db, [ADD]), "committed");
        added++;
        // This transaction times out, either while it waits for a connection or during pg_sleep().
        const late = await run(db, ["select pg_sleep(0.1)"], "commit", 10 + 10 * id + 5 * round);
        assert.match(late, /^TRANSACTION_ABORTED/);
      }
    };
    const workers = Promise.all([0, 1, 2, 3, 4, 5].map(worker)).finally(() => {
      isRunning = false;
    });
    await Promise.all([workers, bystander(), bystander(), bystander()]);
    assert.equal(await counter(), added);
  });

  test("concurrent SQL barrier calls with the same key run the callback only once, even on different server connections", async (t) => {
    const pool = poolOf(t, "two");
    const barrier = sqlBarrier<pg.PoolClient>({
      dialect: "postgres",
      transaction: async (work) => {
        const client = await pool.connect();
        await client.query("begin");
        const result = await work(client);
        await client.query("commit");
        client.release();
        return result;
      },
      query: async (tx, text, values) => {
        const { rows, rowCount } = await tx.query(text, [...values]);
        return { rows, affected: rowCount ?? 0 };
      },
    });
    await pool.query(barrier.createTable);
    await Promise.all(
      Array.from({ length: 8 }, () =>
        barrier.once("a/try", async (tx) => {
          await tx.query(ADD);
        }),
      ),
    );
    assert.equal(await counter(), 1);
  });
});
