/** The seals that `quorate move` leaves on a schema and on a data directory. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { readDirectorySeal, readPostgresSeal, sealDirectory, sealPostgres } from "../../../src/cli/seal/index.ts";
import { hasCode, QuorateError, start } from "../../../src/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { cli, fails, succeeds } from "./run-cli.ts";

const SEAL = { moveId: "1", target: "/néw/'$$%s\\", isFinished: false };
const FINISHED = { ...SEAL, isFinished: true };
const PATIENT = { timeoutMs: 60_000, connectTimeoutMs: 60_000 };
const folder = mkdtempSync(join(tmpdir(), "quorate-seal-"));
after(() => rmSync(folder, { recursive: true, force: true }));

const refused = (code, call) =>
  assert.rejects(call, (error) => {
    assert.ok(error.message.includes(SEAL.target), error.message);
    if (error instanceof QuorateError) assert.ok(hasCode(error.cause, "SEALED"), String(error.cause));
    return error.code === code;
  });

for (const shared of [false, true]) {
  test(`a sealed directory can only be backed up and unsealed (shared: ${shared})`, async () => {
    const dataDir = join(folder, `data-${shared}`);
    const open = () => start({ dataDir, shared, timeoutMs: 60_000 });
    {
      await using q = await open();
      await assert.rejects(sealDirectory(dataDir, SEAL), /stop every process/);
      await q.kv.put("a", "1");
    }
    const identity = readFileSync(join(dataDir, "identity"));
    // What a kill before the rename leaves.
    writeFileSync(join(dataDir, "identity.new"), "x".repeat(1_000));
    await assert.rejects(sealDirectory(dataDir, FINISHED), /unsealed during the move/);
    await assert.rejects(sealDirectory(dataDir, { ...SEAL, target: "x".repeat(5_000) }), /shorter target/);
    await sealDirectory(dataDir, SEAL);
    await assert.rejects(sealDirectory(dataDir, { ...SEAL, moveId: "2" }), /is sealed/);
    await sealDirectory(dataDir, FINISHED);
    assert.deepEqual(await readDirectorySeal(dataDir), FINISHED);
    await refused("DATA_DIR", open());
    assert.match(await succeeds(["backup", "--data-dir", dataDir, `${dataDir}.jsonl`]), /saved 1 key/);
    assert.match((await cli(["unseal", "--data-dir", dataDir])).stderr, /will repeat/);
    assert.match(await succeeds(["unseal", "--data-dir", dataDir]), /not sealed/);
    assert.deepEqual(readFileSync(join(dataDir, "identity")), identity);
    await using q = await open();
    assert.equal((await q.kv.get("a")).value, "1");
  });
}

test("unseal needs a store that can have a seal", async () => {
  await fails(2, /needs --data-dir/, "unseal");
  await fails(1, /no member data/, ["unseal", "--data-dir", join(folder, "absent")]);
});

describe("a sealed schema", { skip: missing(POSTGRES), timeout: 300_000 }, () => {
  let server;
  const open = (schema, options) => connect(server.connectionString, { ...PATIENT, schema, ...options });
  const target = (schema) => ({ url: server.connectionString, text: "server", options: { ...PATIENT, schema } });
  const env = (schema) => ({ QUORATE_ENDPOINTS: server.connectionString, QUORATE_SCHEMA: schema });
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server?.stop());

  async function session() {
    const pool = server.pool();
    const client = await pool.connect();
    return Object.assign(client, {
      async [Symbol.asyncDispose]() {
        client.release();
        await pool.end();
      },
    });
  }

  async function copy(schema) {
    await succeeds(["backup", join(folder, schema)], env(schema));
    await succeeds(["restore", join(folder, schema)], env(`${schema}_copy`));
    return await open(`${schema}_copy`);
  }

  test("refuses every write, also from an older snapshot, until it is unsealed", async () => {
    await using q = await open("writes");
    await using sql = await session();
    await q.kv.put("a", "1");
    const lease = await q.store.grantLease(600);
    await sql.query("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
    await sealPostgres(target("writes"), SEAL);
    await refused("42Q01", sql.query("SELECT writes.submit('t')"));
    await sql.query("ROLLBACK; BEGIN");
    await refused("42Q01", q.inTransaction(sql).submit(q.tasks.type("t"), 1));
    await sql.query("ROLLBACK");
    await refused("42Q01", sql.query("TRUNCATE writes.kv"));
    await refused("FAILED_PRECONDITION", q.kv.put("a", "2"));
    await refused("FAILED_PRECONDITION", q.kv.delete("a"));
    await refused("FAILED_PRECONDITION", q.lock("l").acquire());
    await refused("FAILED_PRECONDITION", q.tasks.type("t").submit(1));
    await refused("FAILED_PRECONDITION", q.queue("q").send("m"));
    await refused("FAILED_PRECONDITION", q.topic("t").publish("m"));
    await refused("FAILED_PRECONDITION", q.counter("c").add(1));
    await refused("FAILED_PRECONDITION", q.store.keepLeaseAlive(lease.id));
    await refused("FAILED_PRECONDITION", q.store.revokeLease(lease.id));
    await assert.rejects(sealPostgres(target("writes"), { ...SEAL, moveId: "2" }), /is sealed/);
    await sealPostgres(target("writes"), FINISHED);
    assert.deepEqual(await readPostgresSeal(target("writes")), FINISHED);
    assert.equal((await q.kv.get("a")).value, "1");
    assert.match((await cli("unseal", env("writes"))).stderr, /will repeat/);
    await q.kv.put("a", "2");
  });

  test("keeps the rows of open and prepared transactions, and is readable after a restart", async () => {
    await succeeds("migrate", env("waits"));
    await server.query("INSERT INTO waits.lease VALUES (1, 10, now() - interval '1s')");
    await server.query("BEGIN; SELECT waits.submit('t', '1', 'prepared'); PREPARE TRANSACTION 'order'");
    await assert.rejects(sealPostgres(target("waits"), SEAL, { waitMs: 0 }), /prepared transaction 'order'/);
    assert.equal(await readPostgresSeal(target("waits")), null);
    await server.query("COMMIT PREPARED 'order'");
    {
      await using sql = await session();
      await sql.query("BEGIN; SELECT waits.submit('t', '2', 'open')");
      await sealPostgres(target("waits"), SEAL, { report: () => void sql.query("COMMIT") });
    }
    const leases = await server.query("TABLE waits.lease");
    await server.kill();
    await server.restart();
    await using q = await copy("waits");
    assert.deepEqual(await server.query("TABLE waits.lease"), leases);
    const type = q.tasks.type("t");
    type.work((input) => input);
    assert.deepEqual([await type.handle("prepared").result(), await type.handle("open").result()], [1, 2]);
  });

  for (const [schema, inStep, end, expected] of [
    ["task", false, "COMMIT", "first"],
    ["step", true, "COMMIT", "first"],
    ["undone", false, "ROLLBACK", "second"],
  ]) {
    test(`a copy knows the outcome of an unacknowledged completion: ${schema}`, async () => {
      const handler = (run) => (_, task) => (inStep ? task.step("s", run) : run(task));
      {
        await using q = await open(schema, { sessionTtlMs: 60_000 });
        await using sql = await session();
        const sealed = Promise.withResolvers();
        const complete = async (context) => {
          await sql.query("BEGIN");
          await q.inTransaction(sql).complete(context, "first");
          await sql.query(end);
          // The copy need not wait for the claim to expire.
          await sql.query(`UPDATE ${schema}.lease SET ttl_seconds = 2 WHERE ttl_seconds = 60`);
          await sealPostgres(target(schema), SEAL);
        };
        await q.tasks.type("t").submit(1, { id: "a" });
        q.tasks.type("t").work(handler((context) => complete(context).then(sealed.resolve, sealed.reject)));
        await sealed.promise;
      }
      await using q = await copy(schema);
      q.tasks.type("t").work(handler(() => "second"));
      assert.equal(await q.tasks.type("t").handle("a").result(), expected);
    });
  }
});
