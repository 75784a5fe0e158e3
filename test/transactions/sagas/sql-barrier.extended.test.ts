/** Tests the SQL barrier on real PostgreSQL, MariaDB and MySQL servers. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Pool, RowDataPacket } from "mysql2/promise";
import type pg from "pg";
import { type SqlBarrier, type SqlOutcome, sqlBarrier } from "../../../src/transactions/tcc/sql-barrier.ts";
import { MARIADB, MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { checkEveryOrder } from "./barriers/orders.ts";

/** A service with one account that a barrier protects. */
interface Bank {
  barrier(now?: () => number): SqlBarrier<Session>;
  /** Runs the statements in a separate transaction. */
  run(statements: readonly string[]): Promise<void>;
  stop(): Promise<void>;
}

/** A connection with an open transaction. */
interface Session {
  query(text: string, values?: readonly (string | number | null)[]): Promise<SqlOutcome>;
}

const SUITE_MS = 600_000;

async function runAll(
  transaction: <T>(work: (session: Session) => Promise<T>) => Promise<T>,
  statements: readonly string[],
): Promise<void> {
  await transaction(async (session) => {
    for (const statement of statements) await session.query(statement);
  });
}

async function postgresBank(): Promise<Bank> {
  const server = await PostgresServer.start();
  const pool = server.pool({ max: 4 });
  const sessionOf = (client: pg.PoolClient): Session => ({
    query: async (text, values = []) => {
      const { rows, rowCount } = await client.query<object>(text, [...values]);
      return { rows, affected: rowCount ?? 0 };
    },
  });
  const transaction = async <T>(work: (session: Session) => Promise<T>): Promise<T> => {
    const client = await pool.connect();
    try {
      await client.query("BEGIN");
      const result = await work(sessionOf(client));
      await client.query("COMMIT");
      return result;
    } catch (error) {
      await client.query("ROLLBACK");
      throw error;
    } finally {
      client.release();
    }
  };
  return {
    barrier: (now = Date.now) =>
      sqlBarrier({
        dialect: "postgres",
        transaction,
        query: (session, text, values) => session.query(text, values),
        now,
      }),
    run: (statements) => runAll(transaction, statements),
    stop: async () => {
      await pool.end();
      await server.stop();
    },
  };
}

async function mariadbBank(kind: typeof MARIADB): Promise<Bank> {
  const server = await MariadbServer.start({ kind });
  const pool: Pool = server.pool({ connectionLimit: 4 });
  const transaction = async <T>(work: (session: Session) => Promise<T>): Promise<T> => {
    const connection = await pool.getConnection();
    try {
      await connection.beginTransaction();
      const result = await work({
        query: async (text, values = []) => {
          const [found] = await connection.query<RowDataPacket[]>(text, [...values]);
          if (Array.isArray(found)) return { rows: found, affected: 0 };
          return { rows: [], affected: (found as { readonly affectedRows: number }).affectedRows };
        },
      });
      await connection.commit();
      return result;
    } catch (error) {
      await connection.rollback();
      throw error;
    } finally {
      connection.release();
    }
  };
  return {
    barrier: (now = Date.now) =>
      sqlBarrier({
        dialect: "mariadb",
        transaction,
        query: (session, text, values) => session.query(text, values),
        now,
      }),
    run: (statements) => runAll(transaction, statements),
    stop: async () => {
      await pool.end();
      await server.stop();
    },
  };
}

const KINDS = [
  { name: "PostgreSQL", program: POSTGRES, start: postgresBank },
  { name: "MariaDB", program: MARIADB, start: () => mariadbBank(MARIADB) },
  { name: "MySQL", program: MYSQL, start: () => mariadbBank(MYSQL) },
] as const;

for (const { name, program, start } of KINDS) {
  describe(`a barrier in ${name}`, { skip: missing(program), timeout: SUITE_MS }, () => {
    let bank: Bank;
    let barrier: SqlBarrier<Session>;
    let readCount = 0;

    before(async () => {
      bank = await start();
      barrier = bank.barrier();
    });
    after(() => bank?.stop());

    const add = async (session: Session, by: number): Promise<number> => {
      await session.query(`UPDATE account SET sum = sum + ${by}`);
      const { rows } = await session.query("SELECT sum FROM account");
      return (rows[0] as { readonly sum: number }).sum;
    };

    test("filters out a cancel without a try, a try after its cancel, and duplicates, in every order", async () => {
      const tables = ["CREATE TABLE account (sum INT NOT NULL)", "INSERT INTO account VALUES (0)"];
      await bank.run([barrier.createTable, barrier.createTable, ...tables]);
      await checkEveryOrder({
        call: (key, by) => barrier.once(key, (session) => add(session, by)),
        sum: async () => {
          const outcome = await barrier.once(`saga/sums/${++readCount}/sum/run`, (session) => add(session, 0));
          assert.equal(outcome.did, "done");
          return outcome.did === "done" ? outcome.result : Number.NaN;
        },
      });
    });

    test("a duplicate call throws for the parts of the result that could not be converted to JSON", async (t) => {
      t.mock.method(process, "emitWarning", () => undefined);
      const deep = Array.from({ length: 100_000 }).reduce((inner) => [inner], null);
      const repeat = async (key, result) => {
        await barrier.once(key, () => result);
        return await barrier.once(key, assert.fail);
      };
      const { result } = await repeat("saga/deep/1/a/run", { id: 7, deep });
      assert.deepEqual([result.id, Object.keys(result)], [7, ["id", "deep"]]);
      assert.throws(() => result.deep, { code: "RESULT_NOT_STORED" });
      const duplicate = await repeat("saga/deep/2/a/run", deep);
      assert.throws(() => duplicate.result, { code: "RESULT_NOT_STORED" });
    });

    test("a failed call can be retried, a call that returns undefined is still deduplicated, and sweep() deletes old rows", async () => {
      const key = "saga/order/1/pay/run";
      await assert.rejects(
        barrier.once(key, async (session) => {
          await add(session, 1_000);
          throw new Error("no");
        }),
        { message: "no" },
      );
      assert.deepEqual(await barrier.once(key, () => undefined), { did: "done", result: undefined });
      assert.deepEqual(await barrier.once(key, () => undefined), { did: "duplicate", result: undefined });
      assert.equal(await bank.barrier(() => Date.now() - 60_000).sweep(0), 0);
      const swept = await bank.barrier(() => Date.now() + 60_000).sweep(1_000);
      assert.ok(swept > 100, `${swept}`);
      assert.deepEqual(await barrier.once(key, () => 2), { did: "done", result: 2 });
    });

    test("after a sweep, a compensation without a row is refused if its saga is older", async () => {
      const day = 86_400_000;
      const [old, young] = [Date.now() + day, Date.now() + 3 * day];
      const call = async (key: string) => (await bank.barrier(() => old).once(key, () => undefined)).did;
      assert.equal(await call(`saga/order/1@${old}/pay/run`), "done");
      await Promise.all([1, 2, 0].map((days) => bank.barrier(() => young).sweep((days + 0.5) * day)));
      await barrier.sweep(0);
      for (const key of ["saga/order/1@_/pay/compensate", "saga/order/1@_/pay/compensate", "tcc/trip/1@_/hotel/cancel"])
        await assert.rejects(call(key.replace("_", `${old}`)), { code: "STEP_REFUSED", message: /barrier's memory/ });
      assert.equal(await call(`saga/order/1@${old}/late/run`), "done");
      assert.equal(await call(`saga/order/1@${old}/late/compensate`), "done");
      assert.equal(await call(`saga/order/2@${young}/pay/compensate`), "empty");
      assert.equal(await call("saga/order/without-time/pay/compensate"), "empty");
    });
  });
}

test("sqlBarrier() rejects an unknown dialect and an invalid table name", () => {
  const transaction = <T>(work: (session: Session) => Promise<T>): Promise<T> => work({} as Session);
  const query = (): Promise<SqlOutcome> => Promise.resolve({ rows: [], affected: 0 });
  const invalid = { code: "INVALID_ARGUMENT" };
  assert.throws(() => sqlBarrier({ dialect: "oracle" as "postgres", transaction, query }), invalid);
  assert.throws(() => sqlBarrier({ dialect: "postgres", transaction, query, table: "a; drop" }), invalid);
});
