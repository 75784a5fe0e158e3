/** Tests restarts, failovers and restores. Each test has servers of its own. */
import assert from "node:assert/strict";
import { describe, type TestContext, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import pg from "pg";
import { waitsForAll } from "../../../src/backends/postgres/connection/durability.ts";
import { getOp, putRequest } from "../../../src/client/kv/requests.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, output } from "../../support/programs.ts";
import { collect } from "../conformance/policy.ts";
import { LIMIT, open, take, until, watchPrefix } from "./clients.ts";

const schema = "quorate";
const WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

async function started(t: TestContext, starting = PostgresServer.start()): Promise<PostgresServer> {
  const server = await starting;
  t.after(() => server.stop());
  return server;
}

/** Starts a worker, a leader, an observer and a cache. Returns a check that they all work, with a newer leadership. */
async function longRunningWork(q) {
  const type = q.tasks.define("double", (n: number) => 2 * n);
  type.start();
  const terms = [];
  void q.election("e").keepLeading(async (leadership) => {
    terms.push(leadership.fence);
    await new Promise((resolve) => leadership.signal.addEventListener("abort", resolve));
  }, "leader");
  const leaders = collect(q.election("e").observe());
  const cache = await q.kv.cache({ prefix: "cached/" });
  await until(() => assert.equal(terms.length, 1));
  return async (): Promise<void> => {
    assert.equal(await (await type.submit(21, LIMIT)).result(LIMIT), 42);
    await until(() => assert.ok(terms.at(-1) > terms[0] && leaders.at(-1)?.fence === terms.at(-1)));
    await q.kv.put("cached/k", "new");
    await until(() => assert.equal(cache.get("cached/k")?.value, "new"));
  };
}

/** Makes every commit wait. The checkpointer applies the setting a little later than the sessions. */
async function requireAbsentStandby(server: PostgresServer, q): Promise<void> {
  await server.configure("synchronous_standby_names", "absent");
  await until(async () => {
    const granting = q.store.grantLease(600, 0n, { timeoutMs: 2_000 });
    const isWaiting = delay(500).then(() => server.query(`SELECT ${WAITING}`));
    const [rows] = await Promise.all([isWaiting, assert.rejects(granting, { code: "OUTCOME_UNKNOWN" })]);
    assert.notDeepEqual(rows, []);
  });
}

const nextToken = (q): Promise<bigint> => q.lock("token").run(async ({ fence }) => fence, LIMIT);

describe("recovery on PostgreSQL", { skip: missing(POSTGRES), concurrency: 3, timeout: 600_000 }, () => {
  test("restarts keep locks and watches, and extend leases", async (t) => {
    const server = await started(t);
    await using q = await open(`${server.connectionString}?application_name=holder`, { schema });
    const lock = await q.lock("l").acquire(LIMIT);
    const watch = watchPrefix(q, "k");
    const { id } = await q.store.grantLease(300);
    const faults = {
      "a clean restart": () => server.shutDown(),
      "a crash": () => server.kill(),
      "a crash of one server process": async () => {
        const [{ pid }] = await server.query("SELECT pid FROM pg_stat_activity WHERE application_name = 'holder'");
        process.kill(pid, "SIGKILL");
        await until(async () =>
          assert.deepEqual(await server.query("SELECT FROM pg_stat_activity WHERE pid = $1", [pid]), []),
        );
      },
    };
    for (const [fault, inject] of Object.entries(faults)) {
      await server.query(`UPDATE quorate.lease SET expires = now() + '100s' WHERE id = $1`, [id]);
      await inject();
      await server.restart();
      await until(async () => assert.ok((await q.store.leaseState(id, false)).ttlSeconds > 200, fault));
      await q.kv.put("k", fault);
      await using other = await open(server.connectionString, { schema });
      assert.equal(await other.lock("l").tryAcquire(LIMIT), null);
      lock.assertHeld();
    }
    assert.deepEqual(
      (await take(watch, 3)).map(({ kv }) => kv.value),
      Object.keys(faults),
    );
    assert.equal(q.store.clusterGeneration, 0);
  });

  test("after a lagging standby is promoted, sessions end, tokens increase, and work continues", async (t) => {
    const primary = await started(t);
    using address = await FaultProxy.start(primary.port);
    const url = `postgres://quorate@127.0.0.1:${address.port}/postgres`;
    await using q = await open(url, { schema, sessionTtlMs: 15_000 });
    const assertWorking = await longRunningWork(q);
    const standby = await started(t, primary.startStandby("s"));
    await assert.rejects(open(standby.connectionString), { code: "UNAVAILABLE", message: /standby/ });
    await standby.configure("primary_conninfo", "");
    await until(async () => assert.deepEqual(await primary.query("SELECT FROM pg_stat_replication"), []));
    const lock = await q.lock("l").acquire(LIMIT);
    const watch = watchPrefix(q, "k");
    await watch.ready;
    assert.equal(q.capabilities.fenceSurvivesFailover, false);

    // The client reaches the standby before its promotion, and a new client is the first to use it afterwards.
    await primary.kill();
    address.serverPort = standby.port;
    await until(() => assert.rejects(q.kv.get("k", { timeoutMs: 500 }), { message: /writable primary/ }));
    address.refuse(() => "");
    await standby.promote();
    await using fresh = await open(standby.connectionString, { schema });
    assert.ok((await fresh.lock("l").acquire(LIMIT)).fence > lock.fence);
    address.heal();

    await assert.rejects(
      take(watch, 1),
      (error) => error.code === "COMPACTED" && error.cause.code === "CLUSTER_CHANGED",
    );
    assert.equal(lock.signal.reason.code, "SESSION_LOST");
    await assertWorking();
  });

  test("tokens increase after a dump is restored into the same server, with or without a connected client", async (t) => {
    const server = await started(t);
    const url = server.connectionString;
    const q = await open(url, { schema, sessionTtlMs: 15_000 });
    t.after(() => q.close());
    const assertWorking = await longRunningWork(q);
    const dump = await output(server.program("pg_dump"), ["--schema", schema, url]);
    const restore = async (): Promise<void> => {
      await until(() => server.query("DROP SCHEMA quorate CASCADE"));
      await output(server.program("psql"), ["--no-psqlrc", "--set", "ON_ERROR_STOP=1", url], { input: dump });
    };
    const first = await nextToken(q);
    await restore();
    await assertWorking();
    const second = await nextToken(q);
    await q.close();
    await restore();
    await using fresh = await open(url, { schema });
    const third = await nextToken(fresh);
    assert.ok(first < second && second < third, `${first}, ${second}, ${third}`);

    // The manual's remedy for a restored disk snapshot.
    await fresh.close();
    await server.query("UPDATE quorate.meta SET history = ''; DELETE FROM quorate.server_start");
    await using last = await open(url, { schema });
    assert.ok((await nextToken(last)) > third + 100_000n);
  });

  test("a role that cannot read the timeline treats a crash as a failover", async (t) => {
    const server = await started(t);
    await server.query(`CREATE ROLE app LOGIN; GRANT CREATE ON DATABASE postgres TO app;
      REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC`);
    await using q = await open(server.connectionString.replace("quorate@", "app@"));
    for (const [stop, generation] of [
      ["shutDown", 0],
      ["kill", 1],
    ]) {
      await server[stop]();
      await server.restart();
      await q.kv.get("k");
      assert.equal(q.store.clusterGeneration, generation);
    }
  });

  test("no client learns of a write before a synchronous standby has it, whatever the session's settings", async (t) => {
    const server = await started(t);
    const url = `${server.connectionString}?options=-csynchronous_commit%3Doff%20-cclient_min_messages%3Derror`;
    await using writer = await open(url, { schema });
    await using reader = await open(url, { schema, maxConnections: 8 });
    await writer.kv.put("k", "v");
    const watch = watchPrefix(reader, "k");
    await watch.ready;
    await requireAbsentStandby(server, writer);

    // Cancelling the wait must not acknowledge the write.
    const deleting = assert.rejects(writer.store.deleteRange({ key: "k", rangeEnd: "", prevKv: false }), {
      code: "OUTCOME_UNKNOWN",
    });
    await until(async () =>
      assert.equal((await server.query(`SELECT pg_cancel_backend(pid) ${WAITING} AND query LIKE 'CALL%'`)).length, 1),
    );
    await deleting;
    assert.deepEqual(await server.query("SELECT FROM quorate.kv WHERE key = 'k'"), []);

    const calls = [
      reader.store.range(getOp("k").request).then(({ count }) => count),
      take(watch, 1).then(([{ type }]) => type),
      reader.store.deleteRange({ key: "k", rangeEnd: "", prevKv: false }).then(({ deleted }) => deleted),
      reader.store.put({ ...putRequest("k", ""), ignoreValue: true }).catch(({ code }) => code),
      reader.store.grantLease(60).then(({ ttlSeconds }) => ttlSeconds),
    ];
    const allWait = until(async () => assert.ok((await server.query(`SELECT ${WAITING}`)).length >= calls.length));
    assert.equal(await Promise.race([...calls, allWait.then(() => delay(200, "waiting"))]), "waiting");
    await server.configure("synchronous_standby_names", "");
    assert.deepEqual(await Promise.all(calls), [0, "delete", 0, "KEY_NOT_FOUND", 60]);
  });

  test("a transaction that finds a duplicate task commits only when that task is durable", async (t) => {
    const server = await started(t);
    await using q = await open(server.connectionString, { schema });
    const client = new pg.Client(server.connectionString).on("error", () => undefined);
    await client.connect();
    await q.tasks.type("t").submit(null, { id: "a" });
    await requireAbsentStandby(server, q);
    await client.query("BEGIN");
    await q.inTransaction(client).submit(q.tasks.type("t"), null, { id: "a" });
    const committing = client.query("COMMIT");
    await until(async () => assert.equal((await server.query(`SELECT ${WAITING} AND query = 'COMMIT'`)).length, 1));
    await server.configure("synchronous_standby_names", "");
    await committing;
    await client.end();
  });

  test("writes that keep failing are reported although reads succeed, and leave no server process behind", async (t) => {
    const server = await started(t);
    await using q = await open(server.connectionString, { schema, timeoutMs: 1_000 });
    await requireAbsentStandby(server, q);
    await until(async () => {
      await assert.rejects(q.store.grantLease(60));
      assert.equal(q.store.state.is, "connecting");
    });
    await until(async () => assert.deepEqual(await server.query(`SELECT ${WAITING}`), []));
    await server.configure("synchronous_standby_names", "");
    await until(() => q.store.grantLease(60));
    await until(() => assert.equal(q.store.state.is, "connected"));
  });

  test("capabilities follow the replication settings, and a synchronous failover loses nothing", async (t) => {
    const primary = await started(t);
    await primary.query("CREATE ROLE app LOGIN; GRANT CREATE ON DATABASE postgres TO app");
    const standby = await started(t, primary.startStandby("s"));
    using address = await FaultProxy.start(primary.port);
    const url = `postgres://app@127.0.0.1:${address.port}/postgres`;
    await primary.configure("synchronous_standby_names", "s");
    await until(async () =>
      assert.equal((await primary.query("SELECT FROM pg_stat_replication WHERE sync_state = 'sync'")).length, 1),
    );
    await using q = await open(url, { schema });
    assert.deepEqual([q.capabilities.fenceSurvivesRestart, q.capabilities.fenceSurvivesFailover], [true, true]);
    await started(t, primary.startStandby("asynchronous"));
    await until(async () => {
      await using later = await open(url, { schema });
      assert.equal(later.capabilities.fenceSurvivesFailover, false);
    });
    await q.kv.put("k", "acknowledged");

    await primary.kill();
    await standby.promote();
    address.serverPort = standby.port;
    assert.equal((await q.kv.get("k")).value, "acknowledged");
    assert.deepEqual([q.store.clusterGeneration, q.capabilities.fenceSurvivesFailover], [1, false]);
    await standby.configure("fsync", "off");
    await until(() => assert.equal(q.capabilities.fenceSurvivesRestart, false));
  });

  test("a failover is safe only if commits wait for every named or connected standby", () => {
    for (const [names, connected, expected] of [
      ["a", 1, true],
      ["*", 1, true],
      ['"a, b"', 1, true],
      ["ANY 2 (a, b)", 2, true],
      ["2(*)", 2, true],
      ["a", 2, false],
      ["*", 2, false],
      ["a, b", 1, false],
      ["any 1 (a,b)", 1, false],
      ['FIRST 2 (a, "b", c)', 2, false],
    ]) {
      assert.equal(waitsForAll(names, connected), expected, `${names} with ${connected} standbys`);
    }
  });
});
