/**
 * Uses each feature once on a real etcd, for the gate. `test/backends/conformance/etcd.integration.test.ts` covers the coordination
 * primitives, `test/backends/files/directory.integration.test.ts` files, and the stage `behaviour-etcd` leader failures.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect, NonRetryableError, type Quorate, saga } from "../../src/index.ts";
import { MemoryDatabase, MemoryParticipant } from "../../src/transactions/testing/memory-participant.ts";
import { MessageSuite } from "../backends/messages/context.ts";
import { delivery } from "../backends/messages/delivery.ts";
import { LIMIT } from "../backends/messages/steps.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";
import { FaultProxy } from "../support/fault-proxy.ts";
import { missingTarget } from "../support/target.ts";

const CLIENT = { ...LIMIT, connectTimeoutMs: 60_000, sessionTtlMs: 120_000 };
const addressOf = (port: number) => ({ url: `http://127.0.0.1:${port}`, options: CLIENT });

describe("the client on etcd", { skip: missingTarget("etcd"), timeout: 600_000 }, () => {
  const cleanup = new AsyncDisposableStack();
  let port: number;
  let q: Quorate;
  before(async () => {
    const cluster = cleanup.adopt(await ClusterUnderTest.start({ target: "etcd", size: 1 }), (one) => one.stop());
    port = Number(new URL(cluster.member(0).settings.listenClientUrl).port);
    q = cleanup.use(await connect(cluster.endpoints, CLIENT));
  });
  after(() => cleanup.disposeAsync());

  test("a watch delivers each change once and in order across cut connections", async () => {
    using proxy = await FaultProxy.start(port);
    await using watcher = await connect(addressOf(proxy.port).url, CLIENT);
    const { revision } = await q.kv.put("watched/0", "");
    const keys: string[] = [];
    const signal = AbortSignal.timeout(LIMIT.timeoutMs);
    for await (const { key } of watcher.kv.watch({ prefix: "watched/" }, { from: revision, signal })) {
      if (keys.push(key) === 3) break;
      proxy.freeze();
      await q.kv.put(`watched/${keys.length}`, "");
      proxy.disconnect();
      proxy.heal();
    }
    assert.deepEqual(keys, ["watched/0", "watched/1", "watched/2"]);
  });

  test("a task is retried without repeating its finished step", async () => {
    const type = q.tasks.type("double", { retry: { baseMs: 20 } });
    const runs = { handler: 0, step: 0 };
    await using _worker = type.work(async (input, task) => {
      const doubled = await task.step("double", () => {
        runs.step++;
        return 2 * input;
      });
      if (++runs.handler === 1) throw new Error("the first attempt fails");
      return doubled;
    });
    assert.equal(await (await type.submit(21)).result(LIMIT), 42);
    assert.deepEqual(runs, { handler: 2, step: 1 });
  });

  test("a failed saga compensates its finished step", async () => {
    const events: string[] = [];
    const plan = saga()
      .step("reserve", { run: () => events.push("reserved"), compensate: () => void events.push("released") })
      .step("pay", { run: () => Promise.reject(new NonRetryableError("declined")) });
    const order = await q.sagas.define("order", plan).start({});
    await assert.rejects(order.result(LIMIT), { code: "SAGA_COMPENSATED" });
    assert.deepEqual(events, ["reserved", "released"]);
  });

  test("a service instance is listed until its client closes", async () => {
    const ids = async () => (await q.services.instances("shop")).map(({ id }) => id);
    await using owner = await connect(addressOf(port).url, CLIENT);
    await owner.services.register({ service: "shop", id: "a", address: "127.0.0.1", port: 80 });
    assert.deepEqual(await ids(), ["a"]);
    await owner.close(LIMIT);
    await eventually("the instance is gone", async () => assert.deepEqual(await ids(), []), { withinMs: 15_000 });
  });

  for (const protocol of ["2pc", "3pc"] as const) {
    test(`a ${protocol} transaction commits in etcd and in another participant`, async () => {
      const database = new MemoryDatabase(`ledger-${protocol}`);
      const ledger = new MemoryParticipant(database, q.store.clock);
      const write = async (tx) => {
        await tx.on(q.kv).put(protocol, "paid");
        await tx.on(ledger).set(protocol, "paid");
      };
      await q.transaction(write, { ...LIMIT, protocol });
      const isApplied = async () =>
        assert.deepEqual([(await q.kv.get(protocol))?.value, database.values.get(protocol)], ["paid", "paid"]);
      await eventually("both have committed", isApplied, { withinMs: 15_000 });
    });
  }

  for (const kind of ["queue", "topic"] as const) {
    describe(`a ${kind}`, () => {
      const suite = new MessageSuite(kind, {
        name: "etcd",
        module: new URL("../../src/api/connect.ts", import.meta.url),
        start: async () => ({ port, address: addressOf, restart: assert.fail, stop: async () => undefined }),
      });
      delivery(suite);
    });
  }
});
