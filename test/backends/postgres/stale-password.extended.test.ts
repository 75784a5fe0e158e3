/** Counts the logins that a real server rejects after a password was changed. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { LIMIT, open, until } from "./clients.ts";

const SOON = { timeoutMs: 15_000 };

describe("a stale password", { skip: missingPostgres(), timeout: 300_000, concurrency: true }, () => {
  let server: PostgresServer;
  let roles = 0;
  before(async () => {
    const hba = ["host all quorate 127.0.0.1/32 trust", "host all all 127.0.0.1/32 scram-sha-256"];
    server = await PostgresServer.start({ hba, settings: { fsync: "off" } });
  });
  after(() => server?.stop());

  /** Starts a worker under a new role, whose password is "old". */
  async function worker(stack: AsyncDisposableStack, password, options = {}) {
    const user = `app${roles++}`;
    await server.query(`CREATE ROLE ${user} LOGIN SUPERUSER PASSWORD 'old'`);
    const proxy = stack.use(await FaultProxy.start(server.port));
    const seen = { rejections: 0 };
    const inFlight = new Set<{ since: number }>();
    let acceptedAt = 0;
    class Client extends pg.Client {
      async connect() {
        const attempt = { since: performance.now() };
        // Logins wait only a second for a slow one, as on a loaded machine. Those that then start share its round.
        const isOverdue = inFlight.values().some(({ since }) => attempt.since - since > 900);
        inFlight.add(attempt);
        try {
          await super.connect();
          acceptedAt = performance.now();
        } catch (error) {
          if (error.code === "28P01" && !isOverdue) seen.rejections++;
          throw error;
        } finally {
          inFlight.delete(attempt);
        }
      }
    }
    const login = { host: "127.0.0.1", port: proxy.port, database: "postgres", user, password, Client };
    const q = stack.use(await open(new pg.Pool(login), options));
    const type = q.tasks.define("double", (n: number) => 2 * n);
    type.start();
    const run = async (limit = LIMIT) => assert.equal(await (await type.submit(21, limit)).result(limit), 42);
    await run();
    await until(() => assert.ok(q.store.isListening));
    // Logins run concurrently for a second after an accepted one.
    await until(() => assert.ok(inFlight.size === 0 && performance.now() - acceptedAt > 2_000));
    const rotate = (to: string) => server.query(`ALTER ROLE ${user} PASSWORD '${to}'`);
    // The reads let the client notice that its connections have closed, so that no write is lost on one.
    const recovers = async (limit) => (await q.kv.get("a", limit), await run(limit));
    return { q, proxy, seen, run, rotate, recovers };
  }

  test("is tried once in 30 s by all connections, and calls name the cause", async () => {
    await using stack = new AsyncDisposableStack();
    const { q, proxy, seen, rotate, recovers } = await worker(stack, "old", { eagerConnections: true });
    await rotate("new");
    proxy.disconnect();
    const expected = { code: "TIMEOUT", message: /password authentication failed.*one login every 30000 ms/ };
    await Promise.all(Array.from({ length: 8 }, () => assert.rejects(q.kv.get("a", { timeoutMs: 15_000 }), expected)));
    assert.equal(seen.rejections, 1);
    await rotate("old");
    await recovers(LIMIT);
    await eventually("the client listens", () => assert.ok(q.store.isListening), { withinMs: 30_000 });
    assert.equal(seen.rejections, 1);
  });

  test("leaves the open connections in use, under a load and after timeouts", async () => {
    await using stack = new AsyncDisposableStack();
    const options = { eagerConnections: true, maxConnections: 16, sessionTtlMs: 10_000 };
    const { q, seen, run, rotate } = await worker(stack, "old", options);
    const hold = await q.lock("held").acquire(LIMIT);
    await rotate("new");
    for (const endsAt = performance.now() + 11_000; performance.now() < endsAt; await sleep(500)) {
      await Promise.all([run(SOON), ...Array.from({ length: 32 }, (_, n) => q.kv.put(`key ${n}`, "", SOON))]);
      await q.kv.put("hasty", "", { timeoutMs: 1 }).catch(() => undefined);
    }
    assert.deepEqual([seen.rejections, hold.signal.aborted, q.store.isListening], [1, false, true]);
  });

  test("is replaced at once when the function returns another", async () => {
    await using stack = new AsyncDisposableStack();
    let password = "old";
    const { proxy, seen, rotate, recovers } = await worker(stack, () => password);
    await rotate("new");
    proxy.disconnect();
    await until(() => assert.equal(seen.rejections, 1));
    password = "wrong";
    await until(() => assert.equal(seen.rejections, 2));
    password = "new";
    await recovers(SOON);
    assert.equal(seen.rejections, 2);
  });

  test("that changes with each call is tried three times", async () => {
    await using stack = new AsyncDisposableStack();
    let tokens: number | null = null;
    const { proxy, seen, recovers } = await worker(stack, () => (tokens === null ? "old" : `t${tokens++}`));
    tokens = 0;
    proxy.disconnect();
    await sleep(15_000);
    assert.equal(seen.rejections, 3);
    tokens = null;
    await recovers(LIMIT);
  });

  test("in listenUrl does not hold back the other connections", async () => {
    await using stack = new AsyncDisposableStack();
    await server.query("CREATE ROLE listener LOGIN SUPERUSER PASSWORD 'old'");
    const pooler = stack.use(await FaultProxy.start(server.port));
    const listenUrl = `postgres://listener:old@127.0.0.1:${pooler.port}/postgres`;
    const { proxy, recovers } = await worker(stack, "old", { listenUrl });
    await server.query("ALTER ROLE listener PASSWORD 'new'");
    pooler.disconnect();
    await sleep(5_000);
    const { responseBytes } = pooler;
    proxy.disconnect();
    await recovers(SOON);
    await sleep(3_000);
    assert.equal(pooler.responseBytes, responseBytes);
  });

  test("is not assumed while one host of a list is down and another rejects the client", async (t) => {
    const rejecting = await PostgresServer.start({ hba: ["host all listed 127.0.0.1/32 reject"] });
    t.after(() => rejecting.stop());
    await server.query("CREATE ROLE listed LOGIN SUPERUSER PASSWORD 'old'");
    using primary = await FaultProxy.start(server.port);
    await using q = await open(`postgres://listed:old@127.0.0.1:${primary.port},127.0.0.1:${rejecting.port}/postgres`);
    const fails = (message: RegExp) => assert.rejects(q.kv.get("a", { timeoutMs: 3_000 }), { message });
    await q.kv.get("a");
    primary.refuse(() => "");
    await fails(/pg_hba.conf requires TLS\)$/);
    primary.heal();
    assert.equal(await q.kv.get("a", SOON), null);

    primary.serverPort = rejecting.port;
    primary.disconnect();
    await fails(/pg_hba.conf rejects.*one login every 1000 ms/);
  });

  test("is not assumed in an outage, whose retries stay fast", async () => {
    await using stack = new AsyncDisposableStack();
    const { proxy, seen, recovers } = await worker(stack, "old");
    let attempts = 0;
    proxy.refuse(() => (attempts++, ""));
    await until(() => assert.ok(attempts > 20));
    proxy.heal();
    await recovers(SOON);
    assert.equal(seen.rejections, 0);
  });
});
