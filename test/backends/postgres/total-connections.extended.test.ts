/** `maxTotalConnections` on a real server. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { TASK_INDEX } from "../../../src/backends/postgres/sql/views/task-index.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { exercise, LIMIT, open, until, warningsWith } from "./clients.ts";

describe("maxTotalConnections", { skip: missingPostgres(), timeout: 600_000 }, () => {
  let server: PostgresServer;
  before(async () => {
    server = await PostgresServer.start({ settings: { max_connections: 30, superuser_reserved_connections: 0 } });
  });
  after(() => server?.stop());

  /** Counts a connection from before its login until the client closes it. */
  async function counted(options, connectionString = server.connectionString) {
    const seen = { peak: 0, refusals: 0 };
    const clients = new Set<Client>();
    class Client extends pg.Client {
      connect() {
        for (const client of clients) if (client.connection.stream.destroyed) clients.delete(client);
        seen.peak = Math.max(seen.peak, clients.add(this).size);
        return super.connect().catch((error) => {
          if (error.code === "53300") seen.refusals++;
          throw error;
        });
      }
      end() {
        clients.delete(this);
        return super.end();
      }
    }
    return { q: await open(new pg.Pool({ connectionString, Client }), options), seen };
  }

  test("twelve instances with two each run tasks and keep their locks beside an application", async (t) => {
    using warnings = warningsWith("QUORATE_POSTGRES");
    await using stack = new AsyncDisposableStack();
    const options = { schema: randomUUID(), maxTotalConnections: 2, sessionTtlMs: 10_000 };
    const [instances, holds, runs] = [[], [], [] as string[]];
    for (let n = 0; n < 12; n++) {
      const { q, seen } = await counted(options);
      stack.use(q);
      holds.push(await q.lock(`instance-${n}`).acquire(LIMIT));
      const type = q.tasks.define("mail", (id: string) => void runs.push(id));
      type.start({ concurrency: 8 });
      instances.push({ type, seen });
    }
    // The load outlasts a TTL, so each lock depends on renewals.
    const endsAt = performance.now() + 12_000;
    const submitted: string[] = [];
    const submit = async ({ type }) => {
      while (performance.now() < endsAt) {
        const id = randomUUID();
        submitted.push(id);
        await (await type.submit(id)).result({ timeoutMs: 120_000 });
      }
    };
    // Each of the application's requests needs a new connection.
    const request = async () => {
      while (performance.now() < endsAt) await server.query("SELECT pg_sleep(0.2)");
    };
    await Promise.all([
      ...instances.flatMap((each) => [submit(each), submit(each), submit(each)]),
      ...Array.from({ length: 4 }, request),
    ]);
    t.diagnostic(`${submitted.length} tasks`);
    assert.deepEqual(runs.toSorted(), submitted.toSorted());
    assert.ok(holds.every(({ signal }) => !signal.aborted));
    for (const { seen } of instances) assert.deepEqual(seen, { peak: 2, refusals: 0 });
    assert.deepEqual(warnings.messages, []);
  });

  for (const total of [2, 3, 4]) {
    test(`a busy client stays within ${total}, and ${total > 2 ? "listens" : "polls"}`, async () => {
      const { q, seen } = await counted({ maxTotalConnections: total, maxConnections: 16, eagerConnections: true });
      await using _ = q;
      q.tasks.define("idle", () => undefined).start();
      assert.deepEqual(await Promise.all(Array.from({ length: 12 }, () => exercise(q))), Array(12).fill(42));
      await until(() => assert.equal(q.store.isListening, total > 2));
      assert.equal(seen.peak, total);
    });
  }

  test("the connection to listenUrl counts too", async () => {
    using proxy = await FaultProxy.start(server.port);
    const listenUrl = `postgres://quorate@127.0.0.1:${proxy.port}/postgres`;
    for (const total of [2, 3]) {
      const { q, seen } = await counted({ maxTotalConnections: total, listenUrl, eagerConnections: true });
      await using _ = q;
      await Promise.all([exercise(q), exercise(q), exercise(q)]);
      await until(() => assert.deepEqual([seen.peak, proxy.connections], [2, total - 2]));
    }
  });

  test("a holder keeps its lock when both connections die silently", async () => {
    using proxy = await FaultProxy.start(server.port);
    const url = `postgres://quorate@127.0.0.1:${proxy.port}/postgres`;
    const { q, seen } = await counted({ maxTotalConnections: 2, sessionTtlMs: 12_000, timeoutMs: 5_000 }, url);
    await using _ = q;
    const hold = await q.lock("a").acquire(LIMIT);
    proxy.killSilently();
    const blocked = q.kv.get("a", { timeoutMs: 14_000 }).catch(() => undefined);
    await Promise.all([blocked, sleep(14_000)]);
    assert.deepEqual([hold.signal.aborted, seen.peak], [false, 2]);
    await eventually("calls work again", () => q.kv.get("a"), { withinMs: 60_000 });
  });

  test("a pending index gets a warning instead of a connection", async () => {
    using warnings = warningsWith("QUORATE_POSTGRES");
    await (await open(server.connectionString, { schema: "pending" })).close();
    await server.query(`DROP INDEX pending.${TASK_INDEX};
      COMMENT ON FUNCTION pending.task_id_of_key IS '${TASK_INDEX} is pending'`);
    const { q, seen } = await counted({ schema: "pending", maxTotalConnections: 2 });
    await using _ = q;
    await until(() => assert.match(String(warnings.messages), /maxTotalConnections does not build.*quorate migrate/));
    assert.equal(seen.peak, 2);
  });

  test("a total below two is refused", async () => {
    for (const maxTotalConnections of [1, 0, 2.5, "two"]) {
      const expected = { code: "INVALID_ARGUMENT", message: /maxTotalConnections/ };
      await assert.rejects(open(server.connectionString, { maxTotalConnections }), expected);
    }
  });
});
