/** Conflicts that reach Quorate inside the application's own error, with real ORMs and databases. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, before, beforeEach, describe, test } from "node:test";
import { callbackify } from "node:util";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { GrpcStatus, hasCode, httpParticipant, participantHandler, Quorate, QuorateError } from "../../../src/index.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";
import { fromNpm } from "../../support/install.ts";
import { missing } from "../../support/programs.ts";
import { KINDS } from "../participants/accounts.ts";

const ORMS = fromNpm("Drizzle and Kysely", ["drizzle-orm@0.45.4", "kysely@0.29.10", "pg@8.23.1", "mysql2@3.27.0"]);
const load = createRequire(join(ORMS.directory, "package.json"));
const secret = "correct horse battery staple";
const CALL = { timeoutMs: 120_000 };
const add = (id, amount) => `UPDATE accounts SET balance = balance + ${amount} WHERE id = ${id}`;
const wrap = (cause) => new Error("the account is busy", { cause });

/** The manual's adapters. Each returns a function that runs a statement. */
const ADAPTERS = {
  Drizzle(handle, isPostgres) {
    const db = load(`drizzle-orm/${isPostgres ? "node-postgres" : "mysql2"}`).drizzle(handle);
    return async (text) => await db.execute(text);
  },
  Kysely({ query }, isPostgres) {
    const { Kysely, MysqlDialect, PostgresDialect, sql } = load("kysely");
    const release = () => undefined;
    const withCallback = callbackify(async (text, values) => (await query(text, values))[0]);
    const dialect = isPostgres
      ? new PostgresDialect({ pool: { connect: async () => ({ query, release }) } })
      : new MysqlDialect({ pool: { getConnection: (use) => use(null, { query: withCallback, release }) } });
    const db = new Kysely({ dialect });
    return (text) => sql.raw(text).execute(db);
  },
};

for (const kind of KINDS) {
  describe(kind.name, { skip: missing(kind.program) || missing(ORMS), timeout: 900_000 }, () => {
    const isPostgres = kind.name === "PostgreSQL";
    let database, participant, q;

    before(async () => {
      database = await kind.start();
      participant = database.participant();
      const store = new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() });
      q = new Quorate(store, { sessionTtlMs: 120_000 });
    });
    beforeEach(() => database.query("UPDATE accounts SET balance = 100"));
    after(async () => {
      await q?.close();
      await participant?.close();
      await database?.stop();
    });

    const balances = async () =>
      (await database.query("SELECT balance FROM accounts WHERE id < 3 ORDER BY id")).map((row) => row.balance);

    /** Returns a function that runs `work` on the database's handle in a transaction, directly or in a service. */
    function access(t, way, work) {
      if (way === "directly") return (tx, input) => work(tx.on(participant), input);
      const handler = participantHandler(participant, {
        secret,
        work: (handle, { body }) => work(handle, body),
      });
      t.after(() => handler.close());
      const fetch = (url, init) => handler(new Request(url, init));
      const service = httpParticipant("accounts", "http://a", { secret, fetch, ...CALL, attemptTimeoutMs: 120_000 });
      return (tx, input) => tx.on(service).call("run", input);
    }

    /** Runs two transactions that lock two rows in opposite orders, and returns the error of the one that failed. */
    async function deadlock(t, way, connect, attempts) {
      const bothLocked = Promise.withResolvers();
      let runs = 0;
      const run = access(t, way, async (handle, first) => {
        const execute = connect(handle);
        await execute(add(first, 1));
        if (++runs === 2) bothLocked.resolve();
        await bothLocked.promise;
        await execute(add(3 - first, 10));
      });
      const ends = await Promise.allSettled(
        [1, 2].map((first) => q.transaction((tx) => run(tx, first), { ...CALL, attempts })),
      );
      return { runs, error: ends.find(({ status }) => status === "rejected")?.reason };
    }

    for (const [orm, adapter] of Object.entries(ADAPTERS)) {
      for (const way of ["directly", "in a service"]) {
        test(`a deadlock in ${orm} is retried, ${way}`, async (t) => {
          const { runs, error } = await deadlock(t, way, (handle) => adapter(handle, isPostgres), 9);
          assert.ifError(error);
          assert.ok(runs >= 3);
          assert.deepEqual(await balances(), [111, 111]);
        });
      }
    }

    test("after the last attempt, the cause is the ORM's error", async (t) => {
      const { error } = await deadlock(t, "directly", (handle) => ADAPTERS.Drizzle(handle, isPostgres), 1);
      assert.deepEqual([error.code, error.retryable], ["TRANSACTION_ABORTED", true]);
      assert.ok(error.cause instanceof load("drizzle-orm").DrizzleQueryError);
    });

    for (const way of ["directly", "in a service"]) {
      const plain = way === "directly" ? undefined : "REFUSED";
      for (const [title, convert, code] of [
        ["a QuorateError", (cause) => new QuorateError("BUSY", GrpcStatus.aborted, "busy", { cause }), "BUSY"],
        ["an error without the cause", () => new Error("busy"), plain],
      ] as const) {
        test(`a deadlock that is turned into ${title} is not retried, ${way}`, async (t) => {
          const connect = (handle) => (text) => handle.query(text).catch((cause) => Promise.reject(convert(cause)));
          const { runs, error } = await deadlock(t, way, connect, 9);
          assert.deepEqual([runs, error.retryable, error.cause.code], [2, false, code]);
        });
      }

      test(`a refused lock that is wrapped is not retried, ${way}`, async (t) => {
        const holder = await participant.begin(`holder-${way.length}`, CALL);
        t.after(() => holder.rollback(CALL));
        await holder.handle.query(add(1, 1));
        const causes = [];
        const run = access(t, way, (handle) =>
          handle.query("SELECT * FROM accounts WHERE id = 1 FOR UPDATE NOWAIT").catch((cause) => {
            causes.push(cause.code);
            throw wrap(cause);
          }),
        );
        const error = await q.transaction(run, { ...CALL, attempts: 9 }).catch((thrown) => thrown);
        assert.deepEqual([causes, error.retryable, error.cause.code], [["CONFLICT"], false, plain]);
      });

      test(`another transaction's deadlock is not retried, ${way}`, async (t) => {
        const { cause } = (await deadlock(t, "directly", (handle) => (text) => handle.query(text), 1)).error;
        assert.ok(hasCode(cause, "CONFLICT"));
        const run = access(t, way, (handle) => handle.query("SELECT 1").then(() => Promise.reject(wrap(cause))));
        const error = await q.transaction(run, CALL).catch((thrown) => thrown);
        assert.deepEqual([error.retryable, error.cause.code], [false, plain]);
      });

      // MySQL locks rows instead.
      if (kind.name === "MySQL") continue;
      test(`a serialization failure that is wrapped twice is retried, ${way}`, async (t) => {
        let runs = 0;
        const run = access(t, way, async (handle) => {
          const execute = ADAPTERS.Drizzle(handle, isPostgres);
          await execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ");
          if (!isPostgres) await execute("SET innodb_snapshot_isolation = ON");
          await execute("SELECT * FROM accounts");
          if (++runs === 1) await database.query(add(1, 1));
          await execute(add(1, 10)).catch((cause) => Promise.reject(wrap(cause)));
        });
        await q.transaction(run, { ...CALL, attempts: 2 });
        assert.deepEqual([runs, await balances()], [2, [111, 100]]);
      });
    }
  });
}
