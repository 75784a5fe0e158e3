/** Tests transactions in which two participants keep their data in one store, which holds only one branch of each. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { httpParticipant, kvParticipant, participantHandler, Quorate } from "../../../src/core.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";

const secret = "correct horse battery staple";
const REMEDY = /even in different namespaces; give each its own cluster/;

function setUp(t, options = {}) {
  const server = new MemoryServer(nodeClock);
  const open = () => {
    const client = new Quorate(new MemoryStore(server, { clock: nodeClock, random: nodeRandom() }));
    t.after(() => client.close());
    return client;
  };
  const service = (name) => {
    const kv = open().kv.namespace(`data/${name}/`);
    const local = kvParticipant(name, kv, options);
    const work = async (keys, { path }) => {
      await (path === "range" ? keys.range({ prefix: "" }) : keys.put("k", "v"));
    };
    const start = () => {
      const started = participantHandler(local, { secret, work });
      t.after(() => started.close());
      return started;
    };
    let handler = start();
    const fetch = (url, init) => handler(new Request(url, init));
    const restart = () => {
      handler = start();
    };
    return { store: kv.store, local, restart, remote: httpParticipant(name, "http://service", { secret, fetch }) };
  };
  const q = open();
  const keys = (prefix) => Array.fromAsync(q.kv.namespace(prefix).range({ prefix: "" }), ({ key }) => key);
  return { q, keys, stock: service("stock"), orders: service("orders") };
}

function refusal(...patterns) {
  return (error) => {
    assert.deepEqual(
      [error.code, error.cause.code, error.retryable],
      ["TRANSACTION_ABORTED", "INVALID_ARGUMENT", false],
    );
    for (const pattern of [REMEDY, ...patterns]) assert.match(error.message, pattern);
    return true;
  };
}

for (const protocol of ["2pc", "3pc"]) {
  describe(protocol, () => {
    test("the error names both services and the remedy, and nothing is written or stays locked", async (t) => {
      const { q, keys, stock, orders } = setUp(t);
      const both = (tx) => Promise.all([stock, orders].map(({ remote }) => tx.on(remote).call("put")));
      await assert.rejects(
        q.transaction(both, { protocol }),
        refusal(/of stock .* name, orders|of orders .* name, stock/),
      );
      assert.deepEqual(await keys("data/"), []);
      // The reads wait until the abort has released the locks.
      const read = (tx) => Promise.all(["stock", "orders"].map((name) => tx.on(q.kv).get(`data/${name}/k`)));
      assert.deepEqual(await q.transaction(read), [null, null]);
    });

    test("a service in the coordinator's store commits unless the transaction uses that store too", async (t) => {
      const { q, keys, stock } = setUp(t);
      for (const use of [(tx) => tx.on(q.kv).put("own", "v"), (tx) => tx.on(q.queue("mail")).send("hello")]) {
        const work = (tx) => Promise.all([tx.on(stock.remote).call("put"), use(tx)]);
        await assert.rejects(q.transaction(work, { protocol }), refusal(/stock/, /kv is the coordinator's own/));
        await q.transaction((tx) => tx.on(q.kv).get("data/stock/k"));
      }
      await q.transaction((tx) => tx.on(stock.remote).call("put"), { protocol });
      assert.deepEqual(await keys("data/"), ["stock/k"]);
    });

    test("pessimistic range reads get the same error, and not a retryable conflict", async (t) => {
      const { q, stock, orders } = setUp(t, { locking: "pessimistic" });
      await q.transaction((tx) =>
        tx
          .on(stock.remote)
          .call("range")
          .then(() => tx.on(stock.remote).call("range")),
      );
      const work = async (tx) => {
        tx.on(orders.local);
        await tx.on(stock.local).range({ prefix: "" });
        await tx.on(orders.local).range({ prefix: "" });
      };
      await assert.rejects(q.transaction(work, { protocol }), refusal());
    });
  });
}

async function begin({ local }) {
  const branch = await local.begin("quorate-1", {});
  await branch.handle.put("k", "v");
  return branch;
}

test("after a lost response, only the branch's own record counts as a yes vote", async (t) => {
  const { stock, orders } = setUp(t);
  for (const { store } of [stock, orders]) {
    const txn = store.txn.bind(store);
    const lost = new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, "lost");
    store.txn = (request, call) => txn(request, call).then(() => Promise.reject(lost));
  }
  assert.equal(await (await begin(stock)).prepare({}), "yes");
  await assert.rejects((await begin(orders)).prepare({}), REMEDY);
});

test("a participant has prepared only if the record has its name, or is from a release that stores none", async (t) => {
  const { q, stock, orders } = setUp(t);
  const prepared = () => Promise.all([stock, orders].map(({ local }) => local.hasPrepared("quorate-1", {})));
  assert.deepEqual(await prepared(), [false, false]);
  await (await begin(stock)).prepare({});
  assert.deepEqual(await prepared(), [true, false]);
  await q.kv.put("txn/branch/quorate-1", '{"writes":[],"reads":[],"hasRanges":false}');
  assert.deepEqual(await prepared(), [true, true]);
});

test("a service that has lost its branch does not take another participant's record for its vote", async (t) => {
  const { stock, orders } = setUp(t);
  const branch = await orders.remote.begin("quorate-1", {});
  await branch.handle.call("put");
  orders.restart();
  await (await begin(stock)).prepare({});
  await assert.rejects(branch.prepare({}), { code: "BRANCH_OVER" });
});
