/** Prepared branches survive a crash of MySQL, whatever other XIDs its binary log holds, and beside release 0.10. */
import assert from "node:assert/strict";
import { after, before, beforeEach, describe, type TestContext, test } from "node:test";
import type { Pool, PoolOptions, RowDataPacket } from "mysql2/promise";
import * as current from "../../../src/index.ts";
import { DATABASE_CHECKSUM } from "../../../src/transactions/databases/mariadb/xid.ts";
import { threePhaseName, transactionName } from "../../../src/transactions/names.ts";
import { eventually } from "../../support/eventually.ts";
import { MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { missing } from "../../support/programs.ts";
import { checkOut, importEntryPoint, missingHistory, temporaryDirectory, V0_10 } from "../../upgrades/releases.ts";

const CALL = { timeoutMs: 60_000 };
const WITHIN = { withinMs: 60_000 };
const REALM = "0123456789abcdef";

/** Odd numbers are three-phase transactions. Either kind has names that are longer and shorter than the other's. */
function nameOf(id: number): string {
  const client = id % 4 < 2 ? 1n : 2n ** 62n;
  if (id % 2 === 1) return threePhaseName(REALM, client, id);
  return transactionName({ realm: REALM, slot: `${client.toString(16)}-0`, epoch: id });
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, n) => from + n);
const HAS_RELEASE = { skip: missingHistory(V0_10[0]) };

async function prepare(db: current.MariadbParticipant, id: number): Promise<void> {
  const branch = await db.begin(nameOf(id), CALL);
  await branch.handle.query("insert into bank.ledger values (?)", [id]);
  assert.equal(await branch.prepare(CALL), "yes");
}

function warnings(t: TestContext, code: string): () => string[] {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  return () => mock.calls.filter((call) => call.arguments[1]?.code === code).map((call) => String(call.arguments[0]));
}

describe("MySQL", { skip: missing(MYSQL), timeout: 900_000 }, () => {
  let server: MariadbServer;
  let admin: Pool;
  const rows = async (sql: string) => (await admin.query<RowDataPacket[]>(sql))[0];
  const ledger = async () => (await rows("select id from ledger order by id")).map(({ id }) => Number(id));
  const source = (options: PoolOptions = {}) => ({ ...server.address, user: "app", connectionLimit: 30, ...options });

  /** Returns a participant of release 0.10, which does not pad its XIDs. */
  async function unpadded(): Promise<current.MariadbParticipant> {
    const old = await importEntryPoint<typeof current>(checkOut(V0_10[0], ["src", "package.json"]), ".");
    return old.mysql("db", source());
  }

  async function prepareForeign(xid: string): Promise<void> {
    await admin.query(`xa start ${xid}; insert into other values (); xa end ${xid}; xa prepare ${xid}`);
  }

  /** Commits 12 branches, prepares 20, crashes the server, and commits those. Foreign transactions run in between. */
  async function commitThroughCrash(db: current.MariadbParticipant, foreign: (id: number) => string[]): Promise<void> {
    for (const id of range(0, 32)) {
      await prepare(db, id);
      if (id < 12) await db.commit(nameOf(id), CALL);
      for (const xid of foreign(id)) {
        await prepareForeign(xid);
        await admin.query(`xa commit ${xid}`);
      }
    }
    await server.kill();
    await server.restart();
    for (const id of range(12, 32)) await eventually("the commit", () => db.commit(nameOf(id), CALL), WITHIN);
  }

  before(async () => {
    server = await MariadbServer.start({ kind: MYSQL });
    admin = server.pool({ multipleStatements: true });
    await admin.query(`create table ledger (id int primary key); create table other (id serial); create database shop;
      create user app; grant insert on ledger to app; grant select on shop.* to app; grant xa_recover_admin on *.* to app`);
  });
  beforeEach(() => admin.query("delete from ledger; flush binary logs"));
  after(async () => {
    await admin?.end();
    await server?.stop();
  });

  test("two-phase and three-phase branches survive a crash together", async (t) => {
    const unconfirmed = warnings(t, "QUORATE_COMMIT_UNCONFIRMED");
    await using db = current.mysql("db", source());
    await commitThroughCrash(db, () => []);
    assert.deepEqual(await ledger(), range(0, 32));
    assert.deepEqual(unconfirmed(), []);
  });

  const foreignXids = (id: number): string[] => [
    `'${String(id).padStart(50, "o")}','b',1`,
    `X'${String(id).padStart(128, "fe")}','${"z".repeat(64)}',0`,
    `'${id}','',2147483647`,
    `'${String(id).padStart(36, "u")}','b',131077`,
  ];

  test("branches survive a crash beside foreign XIDs of any length and format", async () => {
    await using db = current.mysql("db", source());
    await commitThroughCrash(db, foreignXids);
    assert.deepEqual(await ledger(), range(0, 32));
  });

  test("transactions stay atomic through crashes under load", async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    await using db = current.mysql("db", source({ user: "root" }));
    await using q = await current.start({ dataDir: temporaryDirectory() });
    q.transactions.use(db);
    const resolved: number[] = [];
    const stop = new AbortController();
    let nextId = 0;
    const book = async (id: number): Promise<void> => {
      for (const xid of foreignXids(id)) {
        await admin.query(`xa start ${xid}; insert into other values (); xa end ${xid}; xa commit ${xid} one phase`);
      }
      await q.transaction(
        async (tx) => {
          await tx.on(db).query("insert into ledger values (?)", [id]);
          await tx.on(q.kv).put(`ledger/${id}`, "booked");
        },
        { protocol: id % 2 === 0 ? "2pc" : "3pc", ...CALL },
      );
      resolved.push(id);
    };
    const workers = range(0, 12).map(async () => {
      while (!stop.signal.aborted) await eventually("a booking", () => book(nextId++), { withinMs: 180_000 });
    });
    try {
      for (let crash = 0; crash < 3; crash++) {
        const goal = resolved.length + 50;
        await eventually("progress", () => assert.ok(resolved.length >= goal), WITHIN);
        await server.kill();
        await server.restart();
      }
    } finally {
      stop.abort();
      await Promise.all(workers);
    }
    await eventually(
      "both ledgers agree",
      async () => {
        assert.deepEqual(await db.inDoubt(CALL), []);
        const kept = await ledger();
        assert.deepEqual(
          resolved.filter((id) => !kept.includes(id)),
          [],
        );
        assert.equal(await q.kv.count({ prefix: "ledger/" }), kept.length);
      },
      WITHIN,
    );
  });

  test("any pool finds the branches, but three-phase ones only in their database", async () => {
    const name = "n".repeat(53);
    await using db = current.mysql(name, source());
    for (const id of [0, 1]) await prepare(db, id);
    for (const options of [{}, { charset: "latin1" }, { charset: "utf8" }, { charset: "gbk" }, { rowsAsArray: true }]) {
      await using other = current.mysql(name, source(options));
      assert.deepEqual((await other.inDoubt(CALL)).toSorted(), [0, 1].map(nameOf));
    }
    await using elsewhere = current.mysql(name, source({ database: "shop" }));
    assert.deepEqual(await elsewhere.inDoubt(CALL), [nameOf(0)]);
    for (const id of [0, 1]) await elsewhere.commit(nameOf(id), CALL);
    assert.deepEqual(await ledger(), [0, 1]);
  });

  test("this version, and 0.10 without padding, finish each other's branches after a crash", HAS_RELEASE, async () => {
    await using old = await unpadded();
    await using db = current.mysql("db", source());
    for (const id of range(0, 8)) await prepare(id < 4 ? old : db, id);
    assert.equal((await rows("xa recover")).filter(({ formatID }) => Number(formatID) === 0x7fffffff).length, 4);
    await server.kill();
    await server.restart();
    for (const each of [db, old]) {
      const found = await eventually("the list", () => each.inDoubt(CALL), WITHIN);
      assert.deepEqual(found.toSorted(), range(0, 8).map(nameOf).sort());
    }
    for (const id of range(0, 8)) await (id < 4 ? db : old)[id % 4 < 2 ? "commit" : "abort"](nameOf(id), CALL);
    assert.deepEqual([await ledger(), await rows("xa recover")], [[0, 1, 4, 5], []]);
  });

  test("a three-phase branch whose format ID is the checksum, as up to 0.3, is finished", async () => {
    const [{ id }] = await rows(DATABASE_CHECKSUM);
    const xid = `'${nameOf(1)}','db#7',${id}`;
    await admin.query(`xa start ${xid}; insert into ledger values (1); xa end ${xid}; xa prepare ${xid}`);
    await using db = current.mysql("db", source());
    assert.deepEqual(await db.inDoubt(CALL), [nameOf(1)]);
    await db.commit(nameOf(1), CALL);
    assert.deepEqual(await ledger(), [1]);
  });
});
