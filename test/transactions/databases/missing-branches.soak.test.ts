/** A branch that a database does not list is not silently taken for committed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MariadbParticipant, mariadb, type PostgresParticipant, postgres } from "../../../src/index.ts";
import { threePhaseName } from "../../../src/transactions/names.ts";
import { MARIADB, MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const CALL = { timeoutMs: 60_000 };
const THREE_PHASE = threePhaseName("0123456789abcdef", 1n, 1);
const NOT_PRIMARY = { code: "DATABASE_SETTINGS", message: /connect to the primary/ };

async function prepare(db: MariadbParticipant | PostgresParticipant, ...names: string[]): Promise<void> {
  for (const name of names) {
    const branch = await db.begin(name, CALL);
    await branch.handle.query("insert into t values (1)");
    assert.equal(await branch.prepare(CALL), "yes");
  }
}

const namedIn = (calls: readonly { arguments: unknown[] }[]): string[] =>
  calls.flatMap((call) => /the transaction (\S+) is committed, but/.exec(String(call.arguments[0]))?.[1] ?? []);

test("PostgreSQL reports a manual rollback and a lossy failover", { skip: missing(POSTGRES) }, async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  const primary = await PostgresServer.start();
  t.after(() => primary.stop());
  await primary.query("create table t (id int)");
  const standby = await primary.startStandby("standby");
  t.after(() => standby.stop());
  const pools = [primary.pool(), standby.pool()] as const;
  let [pool] = pools;
  await using db = postgres("db", { connect: () => pool.connect() });

  await prepare(db, "ordinary", "recovered", "undone");
  await primary.query("commit prepared 'quorate:recovered:db'");
  await primary.query("rollback prepared 'quorate:undone:db'");
  for (const name of ["ordinary", "ordinary", "recovered", "undone", "undone"]) await db.commit(name, CALL);
  assert.deepEqual(namedIn(mock.calls), ["undone"]);

  await using onStandby = postgres("db", standby.connectionString);
  await assert.rejects(onStandby.commit("other", CALL), { code: "DATABASE_REFUSED" });
  await assert.rejects(onStandby.status(THREE_PHASE, CALL), NOT_PRIMARY);

  await standby.promote();
  await prepare(db, "unreplicated");
  await primary.kill();
  [, pool] = pools;
  await db.commit("unreplicated", CALL);
  assert.deepEqual(namedIn(mock.calls), ["undone", "unreplicated"]);
  await Promise.all(pools.map((each) => each.end()));
});

for (const kind of [MARIADB, MYSQL]) {
  test(`${kind.name} reports a manual rollback, and distrusts a replica`, { skip: missing(kind) }, async (t) => {
    const { mock } = t.mock.method(process, "emitWarning", () => undefined);
    const server = await MariadbServer.start({ kind });
    const pool = server.pool();
    t.after(() => pool.end());
    t.after(() => server.stop());
    await pool.query("create table t (id int)");
    await using db = mariadb("db", pool);
    await using operator = mariadb("db", pool);

    await prepare(db, "ordinary", "undone");
    await operator.abort("undone", CALL);
    for (const name of ["ordinary", "ordinary", "undone", "undone"]) await db.commit(name, CALL);
    assert.deepEqual(namedIn(mock.calls), ["undone"]);

    await pool.query("set global read_only = 1");
    await assert.rejects(db.commit("other", CALL), NOT_PRIMARY);
    await assert.rejects(db.status(THREE_PHASE, CALL), NOT_PRIMARY);
    assert.equal(await db.status("other", CALL), "unknown");
  });
}
