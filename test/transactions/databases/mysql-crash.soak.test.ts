/** Prepared branches survive a crash of MySQL, whatever other XIDs its binary log holds, and beside earlier releases. */
import assert from "node:assert/strict";
import { after, before, beforeEach, describe, type TestContext, test } from "node:test";
import type { Pool, PoolOptions, RowDataPacket } from "mysql2/promise";
import { threePhaseName, transactionName } from "../../../src/client/transactions/names.ts";
import { StoreParticipant } from "../../../src/client/transactions/store/store-participant.ts";
import * as current from "../../../src/index.ts";
import {
  checkOut,
  importEntryPoint,
  missingHistory,
  releasesSince,
  temporaryDirectory,
  V0_3,
} from "../../release/releases.ts";
import { eventually } from "../../support/eventually.ts";
import { MariadbServer, MYSQL } from "../../support/mariadb-server.ts";
import { missing } from "../../support/programs.ts";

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
const load = (release: string) => importEntryPoint<typeof current>(checkOut(release, ["src", "package.json"]), ".");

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

  test("padded branches survive a crash beside foreign XIDs of any length and format", async () => {
    await using db = current.mysql("db", source(), { padXids: true });
    await commitThroughCrash(db, foreignXids);
    assert.deepEqual(await ledger(), range(0, 32));
  });

  test("without padding, each branch that a crash loses is named in a warning", async (t) => {
    const unconfirmed = warnings(t, "QUORATE_COMMIT_UNCONFIRMED");
    await using db = current.mysql("db", source());
    await commitThroughCrash(db, foreignXids);
    const kept = await ledger();
    const lost = range(0, 32).filter((id) => !kept.includes(id));
    assert.notDeepEqual(lost, [], "this MySQL version lost no branch: update the manual");
    assert.deepEqual(
      unconfirmed().map((message) => /quorate-\S+/.exec(message)?.[0]),
      lost.map(nameOf),
    );
  });

  test("a client's defaults pad XIDs, and either kind of process finishes the other's branches after a crash", async () => {
    await using q = await current.start({ dataDir: temporaryDirectory(), defaults: "0.6" });
    await using padded = current.mysql("db", source());
    await using plain = current.mysql("db", source(), { padXids: false });
    q.transactions.use(plain, padded);
    await q.close();
    await prepare(padded, 0);
    await prepare(plain, 2);
    assert.equal((await rows("xa recover")).filter(({ formatID }) => Number(formatID) === 0x7fffffff).length, 1);
    await server.kill();
    await server.restart();
    await eventually("the commit", () => plain.commit(nameOf(0), CALL), WITHIN);
    await eventually("the commit", () => padded.commit(nameOf(2), CALL), WITHIN);
    assert.deepEqual(await ledger(), [0, 2]);
  });

  test("a foreign XID is reported before a crash, unless XIDs are padded", async (t) => {
    const reported = warnings(t, "QUORATE_FOREIGN_XA");
    await using plain = current.mysql("plain", source());
    await using padded = current.mysql("padded", source(), { padXids: true });
    await prepare(padded, 0);
    await plain.inDoubt(CALL);
    await padded.abort(nameOf(0), CALL);
    await prepareForeign("'a','b',7");
    for (const db of [padded, plain, plain]) assert.deepEqual(await db.inDoubt(CALL), []);
    await admin.query("xa commit 'a','b',7");
    assert.match(reported().join("\n"), /^plain: .* format ID 7,.*padXids.*$/);
  });

  for (const padXids of [false, true]) {
    test(`with padXids ${padXids}, transactions stay atomic through crashes under load`, async (t) => {
      t.mock.method(process, "emitWarning", () => undefined);
      await using db = current.mysql("db", source({ user: "root" }), { padXids });
      await using q = await current.start({ dataDir: temporaryDirectory() });
      q.transactions.use(db);
      const resolved: number[] = [];
      const stop = new AbortController();
      let nextId = 0;
      const book = async (id: number): Promise<void> => {
        for (const xid of padXids ? foreignXids(id) : []) {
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

    test(`with padXids ${padXids}, any pool finds the branches, but three-phase ones only in their database`, async () => {
      const name = "n".repeat(53);
      await using db = current.mysql(name, source(), { padXids });
      for (const id of [0, 1]) await prepare(db, id);
      for (const options of [
        {},
        { charset: "latin1" },
        { charset: "utf8" },
        { charset: "gbk" },
        { rowsAsArray: true },
      ]) {
        await using other = current.mysql(name, source(options));
        assert.deepEqual((await other.inDoubt(CALL)).toSorted(), [0, 1].map(nameOf));
      }
      await using elsewhere = current.mysql(name, source({ database: "shop" }));
      assert.deepEqual(await elsewhere.inDoubt(CALL), [nameOf(0)]);
      for (const id of [0, 1]) await elsewhere.commit(nameOf(id), CALL);
      assert.deepEqual(await ledger(), [0, 1]);
    });
  }

  for (const release of releasesSince("597440a")) {
    test(`${release} and this version finish each other's branches`, { skip: missingHistory(release) }, async () => {
      await using old = (await load(release)).mysql("db", source());
      await using db = current.mysql("db", source());
      for (const id of [0, 1]) await prepare(old, id);
      assert.deepEqual((await db.inDoubt(CALL)).toSorted(), [0, 1].map(nameOf));
      for (const id of [0, 1]) await db.commit(nameOf(id), CALL);
      for (const id of [2, 3]) {
        await prepare(db, id);
        assert.equal(await old.status(nameOf(id), CALL), "prepared");
        await old.commit(nameOf(id), CALL);
      }
      assert.deepEqual(await ledger(), [0, 1, 2, 3]);
    });
  }

  for (const isStoreCommitted of [false, true]) {
    const title = `0.3's recovery ${isStoreCommitted ? "leaves" : "commits"} a three-phase branch that it ${isStoreCommitted ? "cannot find" : "finds"} through another participant`;
    test(title, { skip: missingHistory(V0_3[0]) }, async (t) => {
      const old = await load(V0_3[0]);
      await using db = current.mysql("db", server.address);
      await using oldDb = old.mysql("db", server.address);
      await using oldElsewhere = old.mysql("db", { ...server.address, database: "shop" });
      await using q = await current.start({ dataDir: temporaryDirectory() });
      const resume = Promise.withResolvers<void>();
      const { mock } = t.mock.method(db, "commit", () => resume.promise);
      if (!isStoreCommitted) t.mock.method(StoreParticipant.prototype, "commit", () => resume.promise);
      const running = q.transaction(
        async (tx) => {
          await tx.on(db).query("insert into ledger values (1)");
          await tx.on(q.kv).put("ledger/1", "booked");
        },
        { protocol: "3pc", ...CALL },
      );
      await eventually(
        "the decision",
        async () => {
          assert.ok(mock.callCount() > 0);
          assert.equal(await q.kv.count({ prefix: "ledger/" }), Number(isStoreCommitted));
        },
        WITHIN,
      );
      assert.deepEqual(await oldElsewhere.inDoubt(CALL), []);

      const released = new old.Quorate(q.kv.store);
      released.transactions.use(oldDb);
      await released.transactions.recover();
      if (isStoreCommitted) {
        assert.equal((await rows("xa recover")).length, 1);
        await using newDb = current.mysql("db", server.address);
        const upgraded = new current.Quorate(q.kv.store);
        upgraded.transactions.use(newDb);
        await upgraded.transactions.recover();
      }
      assert.deepEqual(await ledger(), [1]);
      assert.equal(await q.kv.count({ prefix: "ledger/" }), 1);
      resume.resolve();
      await running;
    });
  }
});
