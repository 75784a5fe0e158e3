/** `outageTimeoutMs` on PostgreSQL behind PgBouncer, which stays reachable while the server is down. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/backends/postgres/index.ts";
import { clusterContext } from "../../../src/client/session/cluster-context.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { missingPostgres, startPostgres } from "../../support/postgres-service.ts";

async function setUp(t) {
  const { server, port, address, stop } = await startPostgres("pgbouncer");
  const proxy = await FaultProxy.start(port);
  const open = () => connect(address(proxy.port).url, { outageTimeoutMs: 1_000 });
  const clients = [await open(), await open()];
  t.after(async () => {
    await Promise.all(clients.map((q) => q.close({ timeoutMs: 100 })));
    proxy[Symbol.dispose]();
    await stop();
  });
  await submit(clients[0]);
  return { server, proxy, clients };
}

const submit = (q) => q.tasks.type("mail").submit(1);
const namesOption = (error) => /outageTimeoutMs/.test(error.code === "OUTCOME_UNKNOWN" ? error.cause : error);
const timeOut = (clients) => Promise.all(clients.map((q) => assert.rejects(submit(q), namesOption)));

describe("outageTimeoutMs", { skip: missingPostgres("pgbouncer"), concurrency: true, timeout: 120_000 }, () => {
  test("ends calls that a proxy holds, but not slow ones", async (t) => {
    const { proxy, clients } = await setUp(t);
    proxy.delayResponses(2_000);
    await submit(clients[0]);
    proxy.delayResponses(0);
    proxy.freeze();
    await timeOut(clients);
  });

  test("ends calls when the server is down, but not while its disk is full", async (t) => {
    const { server, clients } = await setUp(t);
    const [q] = clients;
    await server.query(`CREATE FUNCTION quorate.fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
      CREATE TRIGGER fail BEFORE INSERT ON quorate.kv FOR EACH ROW EXECUTE FUNCTION quorate.fail()`);
    using longCall = clusterContext(q.store);
    for (let whileStalled = 0; whileStalled < 10; whileStalled += Number(q.store.state.is === "connecting")) {
      await assert.rejects(q.kv.put("a", "1"), { code: "NO_SPACE" });
      await sleep(250);
    }
    assert.equal(longCall.reason, null);
    await server.kill();
    await timeOut(clients);
  });
});
