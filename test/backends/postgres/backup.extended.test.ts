/** `quorate backup` and `quorate restore` between PostgreSQL, an embedded store and a cluster. */
import assert from "node:assert/strict";
import { randomBytes, randomInt } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { BackupWriter } from "../../../src/cli/backup/format.ts";
import { withPostgresSource } from "../../../src/cli/postgres/backup.ts";
import { bytes, start } from "../../../src/index.ts";
import { PGBOUNCER, Pgbouncer } from "../../support/pgbouncer.ts";
import { freeUrl } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { cli, fails, succeeds } from "./run-cli.ts";

const PATIENT = { timeoutMs: 60_000, sessionTtlMs: 600_000 };
const BINARY = Uint8Array.from({ length: 256 }, (_, at) => at);

describe("backups on PostgreSQL", { skip: missing(POSTGRES, PGBOUNCER), timeout: 400_000, concurrency: 4 }, () => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-postgres-backup-"));
  let server;
  let pooler;
  let pool;
  const inSchema = (schema) => ({ QUORATE_ENDPOINTS: pooler.url("pooled"), QUORATE_SCHEMA: schema });
  const open = (schema) => connect(server.connectionString, { ...PATIENT, connectTimeoutMs: 60_000, schema });
  before(async () => {
    server = await PostgresServer.start();
    pool = server.pool();
    await pool.query("ALTER DATABASE postgres SET default_transaction_isolation = serializable");
    pooler = await Pgbouncer.start(server, { pooled: { mode: "transaction" } });
  });
  after(async () => {
    await pool?.end();
    await pooler?.stop();
    await server?.stop();
    rmSync(folder, { recursive: true, force: true });
  });

  function backupFile(name, keys, users = []) {
    const writer = new BackupWriter();
    const head = writer.head(9, { bootstrapId: null, authEnabled: false, users, roles: [] }, { savedAt: Date.now() });
    const lines = keys.map((key) => writer.key({ value: "saved", version: 1, createRevision: 2, lease: 0n, ...key }));
    writeFileSync(join(folder, name), head + lines.join("") + writer.lease(7n, 600) + writer.end());
    return join(folder, name);
  }

  async function fenceOf(q) {
    await using lock = await q.lock("tokens").acquire();
    return lock.fence;
  }

  test("data moves in every direction, and fencing tokens exceed those issued after the backup", async () => {
    await using stack = new AsyncDisposableStack();
    const postgres = async (schema) => ({ q: stack.use(await open(schema)), flags: [], env: inSchema(schema) });
    const embedded = async (name) => {
      const dataDir = join(folder, name);
      return { q: stack.use(await start({ ...PATIENT, dataDir, shared: true })), flags: ["--data-dir", dataDir] };
    };
    const cluster = async (name) => {
      const url = await freeUrl();
      const q = stack.use(await start({ ...PATIENT, dataDir: join(folder, name), listenClientUrls: [url] }));
      return { q, flags: ["--endpoints", url] };
    };
    let from = await embedded("first");
    await from.q.kv.of(bytes).put("binary", BINARY);
    await from.q.kv.put("expiring", "soon", { lease: (await from.q.store.grantLease(600)).id });
    await from.q.tasks.type("double").submit(21, { id: "waiting" });
    await from.q.queue("mail").sendAll(["one", "two"]);
    await from.q.lock("held", { label: "the holder" }).acquire();
    const latch = from.q.latch("ready");
    await latch.set(3);
    await latch.countDown();

    for (const [index, next] of [postgres, postgres, cluster, postgres, embedded].entries()) {
      const file = join(folder, `hop-${index}.jsonl`);
      await succeeds(["backup", file, ...from.flags], from.env);
      const issued = await fenceOf(from.q);
      const to = await next(`hop_${index}`);
      await succeeds(["restore", file, ...to.flags], to.env);
      const { q } = to;
      assert.deepEqual(Uint8Array.from((await q.kv.of(bytes).get("binary")).value), BINARY);
      const { ttlSeconds } = await q.store.leaseState((await q.kv.get("expiring")).lease, false);
      assert.ok(ttlSeconds > 200 && ttlSeconds < 1_000, `TTL ${ttlSeconds}`);
      assert.equal((await q.lock("held").status()).holder.label, "the holder");
      assert.equal(await q.latch("ready").count(), 2);
      assert.ok((await fenceOf(q)) > issued);
      from = to;
    }
    for (const q of [from.q, stack.use(await open("hop_3"))]) {
      const double = q.tasks.define("double", async (n) => 2 * n);
      stack.use(double.start());
      assert.equal(await double.handle("waiting").result({ timeoutMs: 120_000 }), 42);
      assert.equal((await q.queue("mail").length()).ready, 2);
    }
  });

  test("a restore exceeds the tokens that the source issued after a later failover", async () => {
    const file = join(folder, "before-failover.jsonl");
    await succeeds("put a 1", inSchema("promoted"));
    await succeeds(`backup ${file}`, inSchema("promoted"));
    await pool.query("UPDATE promoted.meta SET history = 'another timeline'; DELETE FROM promoted.server_start");
    await using promoted = await open("promoted");
    const issued = await fenceOf(promoted);
    await succeeds(`restore ${file}`, inSchema("after_failover"));
    await using restored = await open("after_failover");
    assert.ok(issued > 10n ** 12n && (await fenceOf(restored)) > issued, String(issued));
  });

  test("tokens increase after failovers in quick succession, also if one loses the previous one", async () => {
    const fenceAfterFailover = async (schema, revision) => {
      await (await open(schema)).close();
      await pool.query(`SELECT ${schema}.start_history($1, 1)`, [revision]);
      await pool.query(`UPDATE ${schema}.meta SET history = 'another timeline'; DELETE FROM ${schema}.server_start`);
      await using q = await open(schema);
      return await fenceOf(q);
    };
    const first = await fenceAfterFailover("quick_1", 2);
    const second = await fenceAfterFailover("quick_2", first);
    const third = await fenceAfterFailover("quick_3", 2);
    assert.ok(first < second && second < third, String([first, second, third]));
  });

  test("copies of a store that is ahead of the clock issue different tokens", async () => {
    const written = new Date();
    const fences = [];
    for (const schema of ["copy_1", "copy_2"]) {
      await (await open(schema)).close();
      await pool.query(`UPDATE ${schema}.log SET revision = 90000000000000, written = $1`, [written]);
      await pool.query(`UPDATE ${schema}.meta SET history = 'another timeline'; DELETE FROM ${schema}.server_start`);
      await using q = await open(schema);
      fences.push(await fenceOf(q));
    }
    assert.ok(fences[0] > 90_001_000_000_000n && fences[1] > fences[0], String(fences));
  });

  test("a restore keeps versions and the order of revisions, and invalidates old tokens and leases", async () => {
    const file = backupFile("order.jsonl", [
      { key: "a", createRevision: 5, modRevision: 6, version: 2 },
      { key: "b", createRevision: 3, modRevision: 9, version: 7 },
      { key: "c", createRevision: 6, lease: 7n },
      { key: "expired", lease: 8n },
    ]);
    const { stdout, stderr } = await cli(`restore ${file} --revision 1000`, inSchema("ordered"));
    assert.equal(stdout, "restored 3 keys\n");
    assert.match(stderr, /skipped 1 leased key/);
    await using q = await open("ordered");
    const [a, b, c] = await Array.fromAsync(q.kv.range({ prefix: "" }));
    assert.deepEqual([a.version, b.version, a.revision, c.revision], [2, 7, c.createRevision, c.createRevision]);
    const revisions = [
      1_000,
      b.createRevision,
      a.createRevision,
      a.revision,
      b.revision,
      Number(await fenceOf(q)),
      2_000,
    ];
    assert.ok(
      revisions.slice(1).every((revision, at) => revision > revisions[at]),
      String(revisions),
    );
    assert.equal((await q.store.keepLeaseAlive(7n)).ttlSeconds, 0);
  });

  test("only --merge overwrites, it keeps held locks, and it starts above the target's revision", async () => {
    const env = inSchema("merged");
    const file = backupFile("merge.jsonl", [{ key: "a" }, { key: "b", lease: 7n }]);
    await succeeds(`restore ${backupFile("empty.jsonl", [])} --revision 90000000000000`, env);
    await using q = await open("merged");
    for (const key of ["a", "b", "c"]) await q.kv.put(key, "live");
    const values = async () => (await Array.fromAsync(q.kv.range({ prefix: "" }))).map(({ value }) => value);
    await fails(2, /the schema "merged" has 3 keys.*--merge/, `restore ${file}`, env);
    assert.deepEqual(await values(), ["live", "live", "live"]);

    const { revision } = await q.kv.get("c");
    const watch = q.store.watch({
      key: "a",
      rangeEnd: "",
      startRevision: 0,
      prevKv: false,
      without: [],
      progress: false,
    });
    await watch.ready;
    await succeeds(`restore ${file} --merge`, env);
    await assert.rejects(Array.fromAsync(watch), { code: "COMPACTED" });
    assert.deepEqual(await values(), ["saved", "live", "live"]);
    assert.ok((await q.kv.get("a")).revision > revision);
  });

  test("a restore that fails in the middle leaves nothing", async () => {
    await using q = await open("atomic");
    const { revision } = await q.kv.if().commit();
    await pool.query("ALTER TABLE atomic.kv ADD CHECK (key <> 'k9999')");
    const keys = Array.from({ length: 5_000 }, (_, at) => ({ key: `k${5_000 + at}`, lease: 7n }));
    await fails(1, /nothing was restored/, `restore ${backupFile("atomic.jsonl", keys)}`, inSchema("atomic"));
    assert.equal(await q.kv.count({ prefix: "" }), 0);
    assert.equal((await q.kv.if().commit()).revision, revision);
    assert.equal(await succeeds("lease list", inSchema("atomic")), "found 0 leases\n");
  });

  test("a restore accepts the long keys that the store accepts, and names one that it does not", async () => {
    const id = String.fromCharCode(...Array.from({ length: 512 }, () => randomInt(0x4e00, 0x9fff)));
    await using source = await open("long_ids");
    await source.tasks.type("double").submit(21, { id });
    const file = join(folder, "long-ids.jsonl");
    await succeeds(`backup ${file}`, inSchema("long_ids"));

    const env = inSchema("long_keys");
    for (const key of [`x${randomBytes(3_000).toString("hex")}`, "\xff".repeat(6_001)]) {
      const tooLong = backupFile("long.jsonl", [{ key: "a" }, { key: "k".repeat(7_000) }, { key }]);
      await fails(
        2,
        /key of 6001 bytes that starts with .* 2600 bytes.*nothing was restored/,
        `restore ${tooLong}`,
        env,
      );
    }
    await succeeds(`restore ${file}`, env);
    await using q = await open("long_keys");
    const double = q.tasks.define("double", async (n) => 2 * n);
    await using _worker = double.start();
    assert.equal(await double.handle(id).result({ timeoutMs: 120_000 }), 42);
  });

  test("a restore reports the users that it leaves out", async () => {
    const env = inSchema("limits");
    const file = backupFile("users.jsonl", [{ key: "k".repeat(2_600) }], [{ user: "u", passwordHash: "", roles: [] }]);
    await fails(2, /--users is not supported on PostgreSQL/, `restore ${file} --users`, env);
    assert.equal((await pool.query("SELECT FROM pg_namespace WHERE nspname = 'limits'")).rowCount, 0);
    assert.match((await cli(`restore ${file}`, env)).stderr, /1 user and 0 roles were not restored/);
    assert.equal((await cli(`restore ${file} --merge --no-users`, env)).stderr, "");
  });

  test("tasks and messages that wait in the inbox are restored once each, and in order", async () => {
    const client = await pool.connect();
    {
      await using q = await open("inboxed");
      await q.tasks.type("double").submit(1, { id: "stored" });
      await q.queue("mail").send("first", { key: "ann" });
      await client.query("BEGIN");
      const tx = q.inTransaction(client);
      await tx.submit(q.tasks.type("double"), 2, { id: "from client" });
      await tx.send(q.queue("mail"), "second", { key: "ann", id: "once" });
      await tx.send(q.queue("mail"), "third", { key: "ann" });
    }
    await client.query(`SELECT inboxed.submit('double', '3', 'from SQL', key => 'a'),
      inboxed.submit('double', '-1', 'from SQL'), inboxed.submit('double', '-1', 'stored')`);
    await client.query("SELECT inboxed.submit('bulk', to_jsonb(n), (n % 1100)::text) FROM generate_series(1, 1200) n");
    await client.query("INSERT INTO inboxed.inbox (name, writes) VALUES ('broken', 'not writes')");
    await client.query("COMMIT");
    client.release();
    const file = join(folder, "inbox.jsonl");
    assert.match((await cli(`backup ${file}`, inSchema("inboxed"))).stderr, /saved 1 invalid row of "inboxed".inbox/);

    const dataDir = join(folder, "from-inbox");
    await using embedded = await start({ ...PATIENT, dataDir, shared: true });
    await succeeds(`restore ${file} --data-dir ${dataDir}`);
    await succeeds(`restore ${file}`, inSchema("from_inbox"));
    await using postgres = await open("from_inbox");
    for (const q of [embedded, postgres]) {
      const double = q.tasks.define("double", async (n) => 2 * n);
      await using _worker = double.start();
      const results = ["stored", "from client", "from SQL"].map((id) =>
        double.handle(id).result({ timeoutMs: 120_000 }),
      );
      assert.deepEqual(await Promise.all(results), [2, 4, 6]);
      assert.equal((await q.tasks.type("bulk").counts()).waiting, 1_100);
      assert.equal((await q.queue("mail").send("again", { id: "once" })).duplicate, true);
      await using consumer = q.queue("mail").consumer();
      for (const expected of ["first", "second", "third"]) {
        const [message] = await consumer.receive({ timeoutMs: 120_000 });
        assert.equal(message.value, expected);
        await message.ack();
      }
      const [invalid] = await Array.fromAsync(q.kv.range({ prefix: "inbox/invalid//" }));
      assert.match(invalid.value, /"name":"broken".*\nnot writes$/);
    }
  });

  test("a backup of a schema that does not exist leaves the previous file", async () => {
    const file = backupFile("previous.jsonl", [{ key: "a" }]);
    const previous = readFileSync(file, "utf8");
    await fails(2, /has no Quorate schema "typo"/, `backup ${file}`, inSchema("typo"));
    assert.equal(readFileSync(file, "utf8"), previous);
  });

  test("a backup reads one snapshot, while clients write and compact", async () => {
    await using q = await open("busy");
    const names = ["a", "b", "c", "d", "e"];
    for (const name of names) await q.kv.put(name, name.repeat(1_100_000));
    const lease = await q.store.grantLease(600);
    await q.kv.put("f", "f", { lease: lease.id });
    const options = { schema: "busy", connectTimeoutMs: 60_000, timeoutMs: 60_000 };
    await withPostgresSource({ url: pooler.url("pooled"), text: "", options }, assert.fail, async (source) => {
      const found = [];
      for await (const { key, value } of source.keys()) {
        if (found.push(key + value[0]) > 1) continue;
        await q.store.revokeLease(lease.id);
        await q.kv.delete("d");
        await q.kv.put("e", "changed");
        await q.kv.put("g", "new");
        await q.store.compact((await q.kv.get("g")).revision);
      }
      assert.deepEqual(found, ["aa", "bb", "cc", "dd", "ee", "ff"]);
      const [ttl, absent] = await source.ttlsOf([lease.id, 5n]);
      assert.ok(ttl > 200 && absent === null);
    });
  });
});
