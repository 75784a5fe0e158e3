/** Calls that fail at the coordinator without a response, and that may still run in the service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { httpParticipant, kvParticipant, participantHandler, Quorate } from "../../../src/core.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";
import { Signatures } from "../../../src/transactions/http/signature.ts";

const secret = "correct horse battery staple";
const NOT_UNDONE = { code: "TRANSACTION_ABORTED", message: /the call "a" failed without a response/ };
const open = () =>
  new Quorate(new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() }));

function setUp(t, { savepoint = (own) => own, ...options } = {}) {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  const [q, store] = [open(), open()];
  const own = kvParticipant("wallet", store.kv);
  const begin = async (...args) => {
    const branch = await own.begin(...args);
    return { ...branch, savepoint: async () => savepoint(await branch.savepoint()) };
  };
  const ran = [];
  const link = { during: async () => undefined, intercept: null, bodies: [] };
  const handler = participantHandler(
    { ...own, begin },
    {
      secret,
      async work(keys, { path, body }) {
        ran.push(path);
        await (path.startsWith("read") ? keys.get(path) : keys.put(path, "paid"));
        await link.during(path);
        if (path === "refused") throw new Error("not enough money");
        return body;
      },
      ...options,
    },
  );
  t.after(async () => {
    await q.close();
    await handler.close();
    await store.close();
  });
  const fetch = (url, init) => {
    const { intercept } = link;
    const deliver = () => handler(new Request(url, init));
    link.bodies.push(JSON.parse(Buffer.from(init.body).toString()));
    if (intercept === null || !url.endsWith("/call")) return deliver();
    link.intercept = null;
    return intercept(deliver);
  };
  const service = httpParticipant("wallet", "http://wallet", { secret, fetch, maxBytes: options.maxBytes });
  /** Makes a call, and cancels it once `network` has finished with its request. */
  async function abandon(tx, path, network = (deliver) => deliver()) {
    const stop = new AbortController();
    link.intercept = async (deliver) => {
      await network(deliver);
      stop.abort(new Error("gave up"));
      throw stop.signal.reason;
    };
    await assert.rejects(tx.on(service).call(path, null, { signal: stop.signal }), /gave up/);
  }
  return {
    q,
    service,
    handler,
    link,
    ran,
    abandon,
    inDoubt: () => own.inDoubt({}),
    warnings: () => warn.mock.calls.map((call) => call.arguments[1].code),
    stored: async () =>
      (await Array.fromAsync(store.kv.range({}))).map(({ key }) => key).filter((key) => !key.startsWith("txn/")),
  };
}

for (const commit of ["alone", "2pc", "3pc"]) {
  test(`a call whose response is lost is undone by the next call, and by the commit (${commit})`, async (t) => {
    const { q, service, abandon, stored, warnings } = setUp(t);
    await q.transaction(
      async (tx) => {
        if (commit !== "alone") await tx.on(q.kv).put("order", "invoice");
        await tx.on(service).call("a");
        await abandon(tx, "b");
        await abandon(tx, "c");
        await assert.rejects(tx.on(service).call("refused"), { code: "REFUSED" });
        await tx.on(service).call("d");
        await abandon(tx, "refused");
        await abandon(tx, "e");
      },
      { protocol: commit === "3pc" ? "3pc" : "2pc" },
    );
    assert.deepEqual([await stored(), warnings()], [["a", "d"], []]);
  });
}

test("a call that arrives late never runs, and a late copy of a request undoes nothing else", async (t) => {
  const { q, service, abandon, stored, warnings, ran } = setUp(t);
  await q.transaction(async (tx) => {
    const held = [];
    await abandon(tx, "a", (deliver) => (held.push(deliver), deliver()));
    await abandon(tx, "b", (deliver) => held.push(deliver));
    await tx.on(service).call("c");
    assert.deepEqual([(await held[0]()).status, (await (await held[1]()).json()).code], [200, "ABORTED"]);
  });
  assert.deepEqual([ran, await stored(), warnings()], [["a", "c"], ["c"], []]);
});

test("the commit waits for an abandoned call that is still running", async (t) => {
  const { q, link, abandon, stored, warnings } = setUp(t);
  const [running, finish] = [Promise.withResolvers(), Promise.withResolvers()];
  link.during = () => (running.resolve(), finish.promise);
  await q.transaction(async (tx) => {
    await abandon(tx, "a", (deliver) => (void deliver(), running.promise));
    setTimeout(finish.resolve, 20);
  });
  assert.deepEqual([await stored(), warnings()], [[], []]);
});

for (const isAlone of [true, false]) {
  test(`a ${isAlone ? "commit" : "prepare"} fails if close() interrupts the call that it waits for`, async (t) => {
    const { q, link, handler, abandon, stored } = setUp(t);
    const running = Promise.withResolvers();
    link.during = () => (running.resolve(), new Promise(() => undefined));
    const transaction = q.transaction(async (tx) => {
      if (!isAlone) await tx.on(q.kv).put("order", "invoice");
      await abandon(tx, "a", (deliver) => (void deliver(), running.promise));
      setTimeout(() => void handler.close(), 100);
    });
    await assert.rejects(transaction, { code: "TRANSACTION_ABORTED" });
    assert.deepEqual(await stored(), []);
  });
}

for (const commit of ["alone", "2pc", "alone in 3pc", "3pc"]) {
  const transact = (q, work) =>
    q.transaction(
      async (tx) => {
        if (!commit.startsWith("alone")) await tx.on(q.kv).put("order", "invoice");
        await work(tx);
      },
      { protocol: commit.endsWith("3pc") ? "3pc" : "2pc" },
    );

  test(`a call that another has followed aborts the transaction, unless both only read (${commit})`, async (t) => {
    const { q, service, abandon, stored, inDoubt } = setUp(t);
    const overlap = (tx, first, second) =>
      abandon(tx, first, (deliver) => deliver().then(() => tx.on(service).call(second)));
    await assert.rejects(
      transact(q, (tx) => overlap(tx, "a", "b")),
      NOT_UNDONE,
    );
    await assert.rejects(
      transact(q, (tx) => overlap(tx, "a", "read").then(() => tx.on(service).call("read"))),
      NOT_UNDONE,
    );
    assert.equal(await q.kv.get("order"), null);
    await transact(q, (tx) => overlap(tx, "read 1", "read 2"));
    await q.close();
    assert.deepEqual([await stored(), await inDoubt()], [[], []]);
  });

  for (const [title, undo] of Object.entries({ "is missing": undefined, declines: async () => false })) {
    test(`if undo ${title}, an abandoned write aborts the transaction, and a read does not (${commit})`, async (t) => {
      const { q, abandon, stored } = setUp(t, { savepoint: (own) => ({ ...own, undo }) });
      await transact(q, (tx) => abandon(tx, "read"));
      await assert.rejects(
        transact(q, (tx) => abandon(tx, "a")),
        NOT_UNDONE,
      );
      assert.deepEqual(await stored(), []);
    });
  }
}

test("a branch with an unconfirmed call refuses to commit in one phase", async (t) => {
  const { service, abandon, stored } = setUp(t);
  const branch = await service.begin("quorate-1", {});
  await abandon({ on: () => branch.handle }, "a");
  await assert.rejects(branch.commitAlone({}), { code: "BRANCH_OVER" });
  assert.deepEqual(await stored(), []);
});

test("a call that was refused or never sent is not abandoned", async (t) => {
  const { q, service, link, stored } = setUp(t);
  await q.transaction(async (tx) => {
    await tx.on(service).call("c");
    await assert.rejects(tx.on(service).call("refused"));
    await assert.rejects(tx.on(service).call("a", null, { signal: AbortSignal.abort() }));
    await assert.rejects(tx.on(service).call("b", "x".repeat(2 ** 20)));
  });
  assert.deepEqual([await stored(), link.bodies.some((body) => "abandonedCalls" in body)], [["c"], false]);
});

test("after an undo that fails, the branch can only abort", async (t) => {
  const undo = () => Promise.reject(new Error("disk failure"));
  const { q, abandon, stored, warnings } = setUp(t, { savepoint: (own) => ({ ...own, undo }) });
  const running = q.transaction((tx) => abandon(tx, "a"));
  await assert.rejects(running, { code: "TRANSACTION_ABORTED", message: /could not be undone \(disk failure\)/ });
  assert.deepEqual([await stored(), warnings()], [[], []]);
});

test("a request names at most 100 calls, which count toward no size limit", async (t) => {
  const { q, service, link, abandon } = setUp(t, { maxBytes: 100 });
  const running = q.transaction(async (tx) => {
    for (let n = 0; n < 101; n++) await abandon(tx, "a", () => undefined);
    const fitting = "x".repeat(100 - '{"path":"b","body":""}'.length);
    assert.equal(await tx.on(service).call("b", fitting), fitting);
    assert.equal(link.bodies.at(-1).abandonedCalls.length, 100);
  });
  await assert.rejects(running, NOT_UNDONE);
});

test("a service rejects an invalid list, and gives other fields none of its space", async (t) => {
  const { handler } = setUp(t, { maxBytes: 1_000 });
  async function send(fields) {
    const [path, idempotencyKey, timestamp] = ["/branches/t/prepare", "t/prepare", Date.now()];
    const body = Buffer.from(JSON.stringify(fields));
    const signed = { audience: "wallet", path, timestamp, idempotencyKey, body };
    const { keyId, hex } = await new Signatures(secret).signRequest(signed);
    const headers = {
      "quorate-timestamp": String(timestamp),
      "quorate-idempotency-key": idempotencyKey,
      "quorate-key": keyId,
      "quorate-signature": hex,
    };
    return (await handler(new Request(`http://wallet${path}`, { method: "POST", headers, body }))).status;
  }
  for (const abandonedCalls of [null, 1, ["1"], [0], [1.5], [1e9], Array(101).fill(1)])
    assert.equal(await send({ abandonedCalls }), 400);
  assert.equal(await send({ abandonedCalls: [1] }), 409);
  assert.equal(await send({ abandonedCalls: [1], other: "x".repeat(1_100) }), 413);
});
